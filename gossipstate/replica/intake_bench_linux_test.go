package replica

import (
	"crypto/ed25519"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// BenchmarkIntake is the CPU time that a node with a disk and no watcher spends on one changed entry of another owner: decoding,
// verifying, merging, history, storing and garbage collection. 32 owners with 256 keys each send 24 changes at a time, and the node
// does its work of one second after every 6,400 changes.
func BenchmarkIntake(b *testing.B) {
	const owners, keys, batch, perSecond, seconds = 32, 256, 24, 6400, 30
	r := writable(b).r
	type message struct {
		topic string
		data  []byte
	}
	writers := make([]func(topic string, mutations []gossipstate.Mutation) message, owners)
	for i := range writers {
		public, private, err := ed25519.GenerateKey(nil)
		require.NoError(b, err)
		me := policy.Self{}
		me.ID, me.Generation = gossipstate.ID(public), 1
		me.Publish(10 * time.Second)
		me.RenewChain([16]byte{}, 4096, time.Now(), time.Now())
		states := map[string]*gossipstate.State{}
		writers[i] = func(topic string, mutations []gossipstate.Mutation) message {
			if states[topic] == nil {
				states[topic] = gossipstate.New(gossipstate.DefaultConfig(wire.Domain{Network: r.cfg.Network, Topic: topic}))
			}
			p, err := states[topic].Prepare(me.On(topic, false), mutations, func(m []byte) []byte { return ed25519.Sign(private, m) }, time.Now(), 0)
			require.NoError(b, err)
			states[topic].Install(p)
			u := wire.Update{Signed: p.Signed(), Digest: p.Digest(), Previous: p.Digest().Version - 1, Entries: p.Changed()}
			return message{topic, wire.MarshalUpdate(&u)}
		}
	}
	take := func(m message) {
		u, err := wire.UnmarshalUpdate(m.data)
		require.NoError(b, err)
		v, err := wire.Verify(wire.Domain{Network: r.cfg.Network, Topic: m.topic}, u)
		require.NoError(b, err)
		var outcome gossipstate.Outcome
		require.NoError(b, r.do(b.Context(), func(t *loop) {
			outcome, _, _ = t.holder.Receive(t.view.Topic(m.topic), &v, holder.Arrival{From: u.Digest.Owner, Cause: holder.CauseSync, Heard: true}, time.Now())
		}))
		require.True(b, outcome == gossipstate.Applied)
	}
	for _, write := range writers {
		take(write(wire.Members, nil))
	}
	cpu := func() time.Duration {
		var usage syscall.Rusage
		require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	var used time.Duration
	now, entries := time.Now(), 0
	for b.Loop() {
		var messages []message
		for n := range seconds * perSecond / batch {
			var mutations []gossipstate.Mutation
			first := rand.IntN(keys - batch + 1)
			for k := first; k < first+batch; k++ {
				mutations = append(mutations, gossipstate.Mutation{Key: fmt.Sprintf("n%02d/%03d", n%owners, k), Value: make([]byte, 16)})
			}
			messages = append(messages, writers[n%owners]("main", mutations))
		}
		before := cpu()
		for n, m := range messages {
			take(m)
			if n%(perSecond/batch) == 0 {
				now = now.Add(time.Second)
				require.NoError(b, r.do(b.Context(), func(t *loop) { t.nextMaintenance = now.Add(time.Hour); t.holder.Disk.Flush(now) }))
				for writing := true; writing; time.Sleep(5 * time.Millisecond) {
					require.NoError(b, r.do(b.Context(), func(t *loop) { writing = t.view.Disk.MayLack("main", wire.ID{}) }))
				}
			}
		}
		used, entries = used+cpu()-before, entries+len(messages)*batch
	}
	b.ReportMetric(float64(used.Nanoseconds())/float64(entries), "cpu-ns/entry")
}
