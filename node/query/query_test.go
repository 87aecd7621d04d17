package query

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/callback"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// Members are killed at random moments of a query while a fifth of all packets is lost. The seed fixes the faults, though not the
// scheduling of goroutines.
func TestAnswersPlusReasonsEqualTargets(t *testing.T) {
	seeds := uint64(2)
	if testing.Short() {
		seeds = 1
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { faultyQueries(t, seed) })
		})
	}
}

func faultyQueries(t *testing.T, seed uint64) {
	const size, rounds, timeout = 10, 3, 20 * time.Second
	rng := rand.New(rand.NewPCG(seed, 1))
	c := newCluster(t, size, seed, Config{KeepPeers: int(seed%2) * size}) // even seeds close every new connection
	var runs [size][rounds]atomic.Int32
	var everyone []peer.ID
	for i, m := range c.nodes {
		work := after([]time.Duration{0, 50 * time.Millisecond, 3 * time.Second}[rng.IntN(3)])
		c.respond(i, "work", func(ctx context.Context, r Request) ([]byte, error) {
			runs[i][r.Payload[0]].Add(1)
			_, err := work(ctx, r)
			return fmt.Appendf(nil, "n%d/%d", i, r.Payload[0]), err
		})
		everyone = append(everyone, m.id)
	}
	c.lose(0.2)
	victims, answered := rng.Perm(size - 1)[:rounds], 0
	for round, victim := range victims {
		time.AfterFunc(time.Duration(rng.IntN(200))*time.Millisecond, func() { c.kill(c.nodes[victim+1], true) })
		start := time.Now()
		// The targets are listed, because under loss the set of live members is not known in advance.
		got := c.query("work", []byte{byte(round)}, Options{Peers: everyone, Timeout: timeout})
		require.LessOrEqual(t, time.Since(start), timeout+time.Second)
		require.Len(t, got, size)
		for i, m := range c.nodes {
			a := got[fmt.Sprint("n", i)]
			require.Equal(t, m.id, a.From)
			require.LessOrEqual(t, runs[i][round].Load(), int32(1), "a responder ran twice")
			if a.Reason == "" {
				answered++
				require.Equal(t, fmt.Sprintf("n%d/%d", i, round), string(a.Payload))
				require.NotContains(t, victims[:round], i-1, "a member answered after its death")
				continue
			}
			t.Logf("round %d, killed %v: %s: %s: %s", round, slices.Contains(victims[:round+1], i-1), a.Name, a.Reason, a.Detail)
			require.Contains(t, []Reason{Unreachable, Timeout, Failed}, a.Reason)
			require.NotEmpty(t, a.Detail)
			require.Nil(t, a.Payload)
		}
		time.Sleep(200 * time.Millisecond) // until the victim is dead
	}
	require.Greater(t, answered, size*rounds/3)
	counters, outcomes := c.nodes[0].Counters(), uint64(0)
	for _, n := range counters.Outcomes {
		outcomes += n
	}
	require.EqualValues(t, rounds, counters.Asked)
	require.EqualValues(t, size*rounds, outcomes)
	require.EqualValues(t, answered, counters.Outcomes[""])
}

func TestEveryReasonIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 10, 0, Config{KeepPeers: 10})
		returning := func(answer []byte, err error) Responder {
			return func(context.Context, Request) ([]byte, error) { return answer, err }
		}
		c.respond(0, "q", after(0))
		c.respond(1, "q", after(2*time.Second))
		c.respond(2, "q", after(time.Hour))
		c.respond(3, "q", returning(nil, ErrDenied))
		c.respond(4, "q", returning(nil, ErrBusy))
		c.respond(5, "q", returning(nil, errors.New("disk on fire")))
		c.respond(6, "q", returning(make([]byte, MaxPayload+1), nil))
		c.nodes[8].host.SetStreamHandler(c.nodes[8].protocol, func(s network.Stream) {
			_, _ = readRequest(s)
			_, _ = s.Write([]byte{9, 0, 0})
			_ = s.Close()
		})
		c.nodes[9].host.RemoveStreamHandler(c.nodes[9].protocol) // like a version without queries
		time.Sleep(time.Second)

		payload := bytes.Repeat([]byte{0xff}, MaxPayload)
		got := c.query("q", payload, Options{Timeout: 5 * time.Second})
		for i, want := range []Reason{"", "", Timeout, Denied, Busy, Failed, Failed, NoResponder, Malformed, Unsupported} {
			require.Equal(t, want, got[fmt.Sprint("n", i)].Reason, "n%d", i)
		}
		require.Equal(t, payload, got["n0"].Payload)
		require.Equal(t, payload, got["n1"].Payload)
		require.Contains(t, got["n2"].Detail, "received the query")
		require.Equal(t, "disk on fire", got["n5"].Detail)
		require.Contains(t, got["n9"].Detail, "version of p2pnode without queries")

		time.Sleep(time.Second)
		for _, m := range c.nodes {
			m.mu.Lock()
			calls := len(m.calls)
			m.mu.Unlock()
			require.Zero(t, calls, "a result was kept after the timeout")
		}
	})
}

func TestQueryDoesNotWaitNeedlessly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 6, 0, Config{KeepPeers: 6})
		slowest := func(all map[string]Answer) (d time.Duration) {
			for _, a := range all {
				require.Empty(t, a.Reason, a.Detail)
				d = max(d, a.Elapsed)
			}
			return d
		}
		require.Less(t, slowest(c.query(Ping, nil, Options{})), 6*2*latency, "with dials")
		time.Sleep(time.Second)
		require.Less(t, slowest(c.query(Ping, nil, Options{})), 2*2*latency, "one round trip over open connections")
		even := c.query(Ping, nil, Options{Tags: map[string]string{"half": "even"}})
		require.Equal(t, []string{"n0", "n2", "n4"}, slices.Sorted(maps.Keys(even)))

		c.kill(c.nodes[5], true)
		got := c.query(Ping, nil, Options{Timeout: maxTimeout})
		require.Len(t, got, 6)
		require.Equal(t, Unreachable, got["n5"].Reason)
		require.Less(t, got["n5"].Elapsed, time.Minute, "the failure detector ends the wait")
		got = c.query(Ping, nil, Options{Peers: []peer.ID{c.nodes[5].id}, Timeout: maxTimeout})
		require.Equal(t, Unreachable, got["n5"].Reason)
		require.LessOrEqual(t, got["n5"].Elapsed, reviewEvery)
	})
}

func TestDialThatTimesOutIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 0, Config{})
		asker, target := c.nodes[0], c.nodes[1]
		c.kill(target, true)
		require.NoError(t, asker.host.Network().ClosePeer(target.id))
		time.AfterFunc(2*dialTurn+time.Second, func() { c.kill(target, false) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		got, err := asker.Ask(ctx, target.id, Ping, nil)
		require.NoError(t, err)
		require.Equal(t, "pong", string(got.Payload), got.Detail)
	})
}

// libp2p lets a dial join one that is in progress, and both fail together.
func TestDialThatJoinsAFailingDialIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 0, Config{})
		asker, target := c.nodes[0], c.nodes[1]
		c.kill(target, true)
		require.NoError(t, asker.host.Network().ClosePeer(target.id))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		go func() {
			_ = asker.host.Connect(ctx, peer.AddrInfo{ID: target.id})
			c.kill(target, false)
		}()
		time.Sleep(dialTurn - time.Second)
		got, err := asker.Ask(ctx, target.id, Ping, nil)
		require.NoError(t, err)
		require.Equal(t, "pong", string(got.Payload), got.Detail)
	})
}

func TestTargetBoundsWhatAnAskerCanStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 0, Config{})
		asker, target := c.nodes[0], c.nodes[1]
		c.respond(1, "slow", after(14*time.Second))
		flood := func(name string, n int, pause time.Duration) (busy int32) {
			var wg sync.WaitGroup
			var refused atomic.Int32
			for range n {
				wg.Go(func() {
					if a, _ := asker.Ask(t.Context(), target.id, name, nil); a.Reason == Busy {
						refused.Add(1)
					}
				})
				time.Sleep(pause)
			}
			wg.Wait()
			return refused.Load()
		}
		require.EqualValues(t, 5, flood(Ping, askBurst+5, 0))
		time.Sleep(askBurst * time.Second / askRate)
		require.EqualValues(t, 3, flood("slow", maxCallsPerPeer+3, time.Second/askRate))

		stream, err := asker.host.NewStream(t.Context(), target.id, asker.protocol)
		require.NoError(t, err)
		_, err = stream.Write(make([]byte, requestHeader))
		require.NoError(t, err)
		_, err = readResponse(stream)
		require.Error(t, err)
		_ = stream.Reset()
		require.EqualValues(t, 1, target.Counters().Served[Malformed])
	})
}

func TestResultGoesOnlyToItsAsker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 0, Config{})
		c.respond(0, "slow", after(time.Second))
		ask := request{kind: kindAsk, id: 7, timeout: time.Minute, name: "slow", payload: []byte("secret")}
		collect := request{kind: kindCollect, id: 7, timeout: time.Minute}
		require.Equal(t, pending, c.nodes[0].handle(t.Context(), "alice", ask).status)
		require.Equal(t, Failed, c.nodes[0].handle(t.Context(), "bob", collect).status)
		require.Equal(t, response{body: ask.payload}, c.nodes[0].handle(t.Context(), "alice", collect))
	})
}

func TestCheckRefusesInputOverALimit(t *testing.T) {
	require.NoError(t, Check("a", make([]byte, MaxPayload), Options{Timeout: maxTimeout}))
	require.ErrorIs(t, Check("a", make([]byte, MaxPayload+1), Options{}), ErrInvalid)
	require.ErrorIs(t, Check("a", nil, Options{Timeout: maxTimeout + 1}), ErrInvalid)
	require.ErrorIs(t, Check("a", nil, Options{Timeout: -1}), ErrInvalid)
	require.ErrorAs(t, Check("A", nil, Options{}), new(*gossipstate.NameError))
}

func TestResponderThatHangsOrPanicsHarmsOnlyItsQuery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, release := newCluster(t, 1, 0, Config{}), make(chan struct{})
		defer close(release)
		n := c.nodes[0]
		c.respond(0, "stuck", func(context.Context, Request) ([]byte, error) { <-release; return nil, nil })
		c.respond(0, "panics", func(context.Context, Request) ([]byte, error) { panic("a bug") })
		ask := func(name string) Answer {
			a, _ := n.Ask(t.Context(), n.id, name, nil)
			return a
		}
		for range callback.MaxAbandoned {
			require.Equal(t, Timeout, ask("stuck").Reason)
			time.Sleep(callback.Grace + time.Second)
		}
		require.Equal(t, map[string]int{"responder stuck": callback.MaxAbandoned}, n.Abandoned())
		require.Equal(t, Busy, ask("stuck").Reason)
		require.Regexp(t, `panicked at query_test.go:\d+: a bug`, ask("panics").Detail)
		require.Equal(t, "pong", string(ask(Ping).Payload))
		n.running.Wait() // as Run does
	})
}
