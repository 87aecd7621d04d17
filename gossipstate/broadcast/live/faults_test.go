package live_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/broadcast"
	"github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/gossipstate/internal/eventlog"
	"github.com/p2pnode/p2pnode/gossipstate/internal/layer/layertest"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

var replay = live.SubscribeOptions{Replay: true}

func TestAPartitionDelaysRetainedEventsAndReportsExpiredOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := layertest.New(t, 2)
		a, b := startWith(t, c.Nodes[0], live.Config{Retention: 5 * time.Minute}), start(t, c.Nodes[1])
		send(t, a, broadcast.FIFO, nil)
		cursor := take(t, b, replay, 1)[0].Cursor()
		c.Partition(c.Nodes[0])
		send(t, a, broadcast.FIFO, nil)
		time.Sleep(6 * time.Minute)
		retained := send(t, a, broadcast.FIFO, nil)
		time.Sleep(time.Minute)
		c.Heal()
		all := take(t, b, live.SubscribeOptions{After: &cursor}, 2)
		require.Equal(t, &live.Gap{Author: c.Nodes[0].ID, From: 2, To: 2}, all[0].Gap)
		require.Equal(t, retained, all[1].Event.ID)
		require.EqualValues(t, 1, b.Stats().Gaps)
	})
}

func TestAnEventWaitsForALostCauseUntilTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := layertest.New(t, 2)
		a, b := start(t, c.Nodes[0]), start(t, c.Nodes[1])
		question := send(t, a, broadcast.Causal, nil)
		take(t, b, replay, 1)
		reply := send(t, b, broadcast.Causal, nil)
		c.Nodes[0].Stop()
		layertest.Within(t, 5*time.Minute, "the first author can be forgotten", func() bool {
			_, err := c.Nodes[1].Forget(t.Context(), c.Nodes[0].ID)
			return err == nil
		})
		began := time.Now()
		late := start(t, c.Add())
		e := take(t, late, live.SubscribeOptions{After: &live.Cursor{}}, 1)[0].Event
		require.Equal(t, reply, e.ID)
		require.Equal(t, []live.ID{question}, e.Missing)
		require.GreaterOrEqual(t, time.Since(began), eventlog.CauseTimeout)
		require.EqualValues(t, 1, late.Stats().Missing)
	})
}

func TestAnAuthorThatLostItsStoreUsesNoIDTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := layertest.New(t, 2)
		b := start(t, c.Nodes[1])
		before := send(t, start(t, c.Nodes[0]), broadcast.FIFO, nil)
		cursor := take(t, b, replay, 1)[0].Cursor()
		c.Nodes[0].Restart(true)
		after := send(t, start(t, c.Nodes[0]), broadcast.FIFO, nil)
		require.Greater(t, after.Generation, before.Generation)
		// The author may or may not have recovered its keys before it sent again.
		want := 1
		if after.Seq == 1 {
			want = 2
		}
		all := take(t, b, live.SubscribeOptions{After: &cursor}, want)
		require.Equal(t, after, all[want-1].Event.ID)
		if want == 2 {
			require.Equal(t, &live.Gap{Author: c.Nodes[0].ID}, all[0].Gap)
		}
	})
}

func TestOnlyListedAuthorsAreDeliveredAndMalformedValuesAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := layertest.New(t, 3)
		other, listed := start(t, c.Nodes[0]), start(t, c.Nodes[1])
		b := startWith(t, c.Nodes[2], live.Config{Retention: time.Hour, From: []peer.ID{c.Nodes[1].ID}})
		send(t, other, broadcast.Causal, nil)
		take(t, listed, replay, 1)
		_, err := c.Nodes[1].Main.Set(t.Context(), broadcast.Prefix+"/9", []byte("not a segment"), replica.WriteOptions{})
		require.NoError(t, err)
		reply := send(t, listed, broadcast.Causal, nil)
		e := take(t, b, replay, 1)[0].Event
		require.Equal(t, reply, e.ID)
		require.Len(t, e.Causes, 1)
		require.Empty(t, e.Missing)
		require.Equal(t, live.Stats{Delivered: 1, Malformed: 1, Retained: 1}, b.Stats())
	})
}

func TestAWriteRuleStopsAnAuthor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key, _, err := crypto.GenerateEd25519Key(rand.Reader)
		require.NoError(t, err)
		id, err := peer.IDFromPrivateKey(key)
		require.NoError(t, err)
		n := layertest.New(t, 0).AddWithKey(key, func(cfg *replica.Config) { cfg.Gate, _ = replica.NewGate(id) })
		b := start(t, n)
		send(t, b, broadcast.FIFO, nil)
		_, err = n.EditAccess(t.Context(), func(a *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
			return a.AllowWrite(gossipstate.ID{1}, broadcast.Prefix), nil
		})
		require.NoError(t, err)
		layertest.Within(t, time.Minute, "its events are hidden", func() bool { return b.Stats().Retained == 0 })
		_, err = b.Send(t.Context(), "test", nil, live.SendOptions{})
		require.ErrorIs(t, err, live.ErrNotAllowed)
	})
}

func TestEventsLeaveAQuarterOfTheMemoryToKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topics := []string{"main", "b", "c", "d"} // one topic's quota is too small to fill the memory
		n := layertest.New(t, 1, func(cfg *replica.Config) { cfg.MaxMemory, cfg.Topics = 4<<20, topics }).Nodes[0]
		b := start(t, n)
		for i := range 50 {
			topic, err := n.Topic(topics[i%len(topics)])
			require.NoError(t, err)
			_, err = topic.Set(t.Context(), fmt.Sprint(i), make([]byte, 64<<10), replica.WriteOptions{})
			require.NoError(t, err)
		}
		_, err := b.Send(t.Context(), "test", nil, live.SendOptions{})
		require.ErrorIs(t, err, live.ErrStateFull)
		keys, err := n.Main.List(t.Context(), replica.ListOptions{Prefix: broadcast.Prefix})
		require.NoError(t, err)
		require.Empty(t, keys)
	})
}

func TestASendThatIsCanceledOrStoppedHasNoEffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := layertest.New(t, 1).Nodes[0]
		b, large := start(t, n), make([]byte, broadcast.MaxPayload)
		for range 15 { // fills the window
			send(t, b, broadcast.FIFO, large)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := b.Send(ctx, "test", large, live.SendOptions{})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.EqualValues(t, 16, send(t, b, broadcast.FIFO, large).Seq)

		n.Stop()
		_, err = b.Send(t.Context(), "test", nil, live.SendOptions{})
		require.ErrorIs(t, err, replica.ErrStopped)
		var last error
		for _, last = range b.Subscribe(t.Context(), live.SubscribeOptions{}) {
		}
		require.ErrorIs(t, last, replica.ErrStopped)
	})
}

func TestConcurrentSendsGetTheirOwnNumbers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := start(t, layertest.New(t, 1).Nodes[0])
		var senders sync.WaitGroup
		ids := make([]live.ID, 200)
		for i := range ids {
			senders.Go(func() {
				var err error
				ids[i], err = b.Send(t.Context(), "test", []byte{byte(i)}, live.SendOptions{})
				assert.NoError(t, err)
			})
		}
		senders.Wait()
		for i, d := range take(t, b, replay, len(ids)) {
			require.EqualValues(t, i+1, d.At.Seq)
			require.Equal(t, ids[d.Event.Payload[0]], d.At)
		}
	})
}

func FuzzParseID(f *testing.F) {
	f.Add("12D3KooWB1bnYPCdZdifLWX3pVjKkAAjww4J7iZXdDvs4zof979C/117855393906083/1")
	f.Add("//")
	f.Fuzz(func(t *testing.T, text string) {
		id, err := live.ParseID(text)
		if err != nil {
			require.ErrorIs(t, err, live.ErrBadID)
			return
		}
		again, err := live.ParseID(id.String())
		require.NoError(t, err)
		require.Equal(t, id, again)
	})
}
