package replica

import (
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// ended waits until the node's Run returns, and returns its error.
func (n *node) ended(t *testing.T, limit time.Duration) error {
	t.Helper()
	select {
	case err := <-n.done:
		n.done = nil
		n.stop()
		return err
	case <-time.After(limit):
		t.Fatalf("Run did not return within %s", limit)
		return nil
	}
}

// identityEvents returns how often the node has detected another process with its identity.
func (n *node) identityEvents() uint64 {
	return n.count(CountIdentity, "moved") + n.count(CountIdentity, "stopped") + n.count(CountIdentity, "refused")
}

// Two running nodes sign with the same key, and the newer one starts without asking a peer that knows the older. The
// newer one must stop, the older one must continue, and the other nodes' view must stay stable.
func TestOfTwoNodesWithOneKeyTheYoungerStopsWriting(t *testing.T) {
	for _, stores := range []bool{true, false} {
		t.Run(fmt.Sprint("with stores: ", stores), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				a, b := c.start(), c.start()
				c.connect(b, a)
				var options [2][]nodeOption
				if stores {
					options[0] = []nodeOption{withStore(openStore(t, t.TempDir()))}
					options[1] = []nodeOption{withStore(openStore(t, t.TempDir()))}
				}
				elder := c.start(options[0]...)
				c.connect(elder, a)
				elder.host.Peerstore().AddAddrs(b.host.ID(), b.host.Addrs(), time.Hour) // to fetch what the younger wrote
				elder.set(t, "color", "elder")
				within(t, 5*time.Second, "the elder is known", func() bool { return c.equal(a, b, elder) })
				time.Sleep(5 * time.Second)
				before := a.count(CountTransition, "alive") + b.count(CountTransition, "alive")

				younger := c.start(append(options[1], withKey(elder.key), withFirstSync(0))...) // it publishes without a first sync
				c.connect(younger, b)
				within(t, 30*time.Second, "the younger stops writing", func() bool {
					_, err := younger.topic(t).Set(t.Context(), "by", []byte("younger"), WriteOptions{})
					if err != nil {
						require.ErrorIs(t, err, ErrIdentityConflict)
					}
					return err != nil
				})
				require.EqualValues(t, 1, younger.count(CountIdentity, "stopped"))
				require.EqualValues(t, 2, elder.count(CountIdentity, "moved"), "above the younger, and above its challenge")
				time.Sleep(10 * time.Second)
				elder.set(t, "last", "word")
				within(t, 10*time.Second, "the elder is heard", func() bool { return a.get(t, "last") == "word" && b.get(t, "last") == "word" })
				written := a.digest(t, "main", elder.self)
				time.Sleep(30 * time.Second)
				require.True(t, c.equal(a, b, elder))
				require.Equal(t, written, a.digest(t, "main", elder.self), "nobody quarrels any more")
				require.EqualValues(t, 2, elder.identityEvents())
				require.EqualValues(t, 2, younger.identityEvents())
				require.Zero(t, elder.Reverts())
				for _, third := range []*node{a, b} {
					require.Equal(t, "alive", third.status(t, elder))
					require.Zero(t, third.count(CountTransition, "dead"))
				}
				after := a.count(CountTransition, "alive") + b.count(CountTransition, "alive")
				require.LessOrEqual(t, after-before, uint64(1), "flaps")
			})
		})
	}
}

// The newer process asks peers that receive the older one's beats. It never publishes, and no other node notices it.
func TestDuplicateOfARunningNodeNeverPublishes(t *testing.T) {
	for _, stored := range []bool{true, false} {
		t.Run(fmt.Sprint("with a store: ", stored), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				a := c.start()
				elder := c.start()
				c.connect(elder, a)
				elder.set(t, "color", "elder")
				within(t, 5*time.Second, "the elder is known", func() bool { return c.equal(a, elder) })
				time.Sleep(5 * time.Second)
				before := a.digest(t, "members", elder.self)

				options := []nodeOption{withKey(elder.key), withFirstSync(5 * time.Second)}
				if stored {
					options = append(options, withStore(openStore(t, t.TempDir())))
				}
				younger := c.start(options...)
				c.connect(younger, a)
				require.ErrorIs(t, younger.ended(t, 5*time.Second), ErrIdentityConflict)
				require.EqualValues(t, 1, younger.count(CountIdentity, "refused"))
				require.Zero(t, younger.count(CountWrites, "applied"))
				select {
				case <-younger.Ready():
					t.Fatal("it was ready")
				default:
				}
				elder.set(t, "color", "still")
				within(t, 5*time.Second, "the elder is heard", func() bool { return a.get(t, "color") == "still" })
				require.Equal(t, before.Generation, a.digest(t, "members", elder.self).Generation)
				require.Zero(t, elder.identityEvents())
				require.Equal(t, "alive", a.status(t, elder))
			})
		})
	}
}

// A quiet node beats too slowly for the check at startup, so its duplicate starts and is stopped later.
func TestDuplicateOfAQuietNodeStopsAndBothLogAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		var elderLog, youngerLog strings.Builder
		others := c.mesh(2, withConfig(quietly))
		elder := c.start(withConfig(quietly), withErrorsIn(&elderLog))
		c.connect(elder, others[0])
		time.Sleep(10 * time.Second)

		younger := c.start(withConfig(quietly), withErrorsIn(&youngerLog), withKey(elder.key), withFirstSync(5*time.Second))
		c.connect(younger, others[1])
		within(t, 30*time.Second, "the younger stops", func() bool { return younger.count(CountIdentity, "stopped") == 1 })
		_, err := younger.topic(t).Set(t.Context(), "by", []byte("younger"), WriteOptions{})
		require.ErrorIs(t, err, ErrIdentityConflict)
		elder.set(t, "by", "elder")
		time.Sleep(time.Minute)
		for _, third := range others {
			require.Equal(t, "elder", third.get(t, "by"))
			require.Zero(t, third.count(CountTransition, "dead"))
		}
		elder.kill()
		younger.kill()
		require.Contains(t, elderLog.String(), "another process has signed with this identity")
		require.Contains(t, youngerLog.String(), "another process uses this identity")
	})
}

// withErrorsIn makes a node log to w, at level error only.
func withErrorsIn(w io.Writer) nodeOption {
	return withConfig(func(cfg *Config) {
		cfg.Logger = slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelError}))
	})
}

// On a busy machine a beat may be late. That does not show that the older process has ended.
func TestLateBeatDoesNotLetADuplicateStart(t *testing.T) {
	for _, interval := range []time.Duration{700 * time.Millisecond, time.Second, 1300 * time.Millisecond} {
		t.Run(interval.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				every := withConfig(func(cfg *Config) { cfg.Liveness.BeatInterval = interval })
				a, elder := c.start(every), c.start(every)
				c.connect(elder, a)
				within(t, 5*time.Second, "the elder is known", func() bool { return c.equal(a, elder) })
				time.Sleep(5 * time.Second)

				younger := c.start(every, withKey(elder.key), withFirstSync(5*time.Second))
				c.freeze(elder, interval*7/4)
				c.connect(younger, a)
				require.ErrorIs(t, younger.ended(t, 10*time.Second), ErrIdentityConflict)
				require.Zero(t, elder.identityEvents())
			})
		})
	}
}

func TestDuplicateIsDetectedDespiteAnUnresponsivePeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, elder := c.start(), c.start()
		c.connect(elder, a)
		within(t, 5*time.Second, "the elder is known", func() bool { return c.equal(a, elder) })
		silent := c.raw()
		silent.serve(a, func(s *rawStream) { io.Copy(io.Discard, s.Stream) })
		younger := c.start(withKey(elder.key), withFirstSync(5*time.Second))
		c.connect(younger, a)
		c.dial(silent.host, younger.host)
		require.ErrorIs(t, younger.ended(t, 12*time.Second), ErrIdentityConflict)
		require.Zero(t, elder.identityEvents())
	})
}

// Peers may know different beats of an ended process. Asking different peers in each round would make its beats seem to
// advance.
func TestDuplicateCheckAsksTheSamePeersInEachRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		n := c.start(withFirstSync(5 * time.Second))
		before := authorOf(t, n.key, "test") // the node's previous process
		var peers [listenPeers + 4]*server
		connected := make(chan struct{})
		for i := range peers {
			peers[i] = c.server(1, before)
			peers[i].hold = connected
			peers[i].serveTo(n)
			c.dial(peers[i].host, n.host)
		}
		synctest.Wait()
		close(connected)
		<-n.Ready()
		asked := map[int]int{} // number of peers, by how often they were asked
		for _, p := range peers {
			asked[p.asked()]++
		}
		require.Equal(t, map[int]int{0: len(peers) - listenPeers, 1 + listenQuiet: listenPeers}, asked)
	})
}

func TestBeatRequestIsAnsweredOnlyIfThePeerKnowsTheBeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		nodes := c.mesh(2)
		a, gone := nodes[0], nodes[1]
		gone.crash()
		held := a.digest(t, "members", gone.self)
		var newest wire.Beat
		answers := map[uint32][]wire.SyncUpdate{} // by the requested beat index
		a.inLoop(t, func(tb *loop) {
			newest, _ = tb.view.Live.NewestBeat(gone.self)
			for _, beat := range []uint32{0, newest.Index, newest.Index + 1} {
				want := wire.Want{Owner: gone.self, Generation: held.Generation, Version: held.Version, Beat: beat}
				batch, _ := tb.holder.NewSync(wire.ID{}).Answers(wire.Members, []wire.Want{want}, wire.MaxFrame, false)
				answers[beat] = batch.Updates()
			}
		})
		require.Empty(t, answers[0])
		require.Empty(t, answers[newest.Index+1])
		require.Len(t, answers[newest.Index], 1)
		require.Equal(t, &newest, answers[newest.Index][0].Beat)
		require.Empty(t, answers[newest.Index][0].Update.Entries)
	})
}

func TestRestartAfterLeaveSkipsTheDuplicateCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		st := openStore(t, t.TempDir())
		a, old := c.start(), c.start(withStore(st))
		c.connect(old, a)
		within(t, 5*time.Second, "both agree", func() bool { return c.equal(a, old) })
		require.NoError(t, old.Leave(t.Context()))
		old.kill()
		back := c.start(withKey(old.key), withStore(st), withFirstSync(5*time.Second))
		silent := c.raw()
		silent.serve(back, func(s *rawStream) { io.Copy(io.Discard, s.Stream) })
		c.connect(back, a)
		c.dial(silent.host, back.host)
		began := time.Now()
		<-back.Ready()
		require.Less(t, time.Since(began), listenAnswer)
	})
}

// A node that restarts within seconds finds its earlier beats still being relayed. It must not mistake them for a
// duplicate's, and must be ready soon.
func TestRestartAfterACrashIsNotMistakenForADuplicate(t *testing.T) {
	const nodes = 12
	for _, c := range []struct {
		end   string
		after time.Duration
		ready time.Duration // the deadline for being ready, counted from connecting
	}{
		{"crash", 0, 2500 * time.Millisecond},
		{"crash", time.Second, 2500 * time.Millisecond},
		{"crash", 4 * time.Second, 2500 * time.Millisecond},
		{"leave", 0, time.Second},
		{"leave", 4 * time.Second, time.Second},
	} {
		for _, kept := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s, after %s, store kept: %v", c.end, c.after, kept), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					st := openStore(t, t.TempDir())
					cl := newCluster(t)
					for range nodes { // a ring with chords, in which most beats arrive by relay
						n := cl.start()
						if i := len(cl.nodes) - 1; i > 0 {
							cl.connect(n, cl.nodes[i-1])
							cl.connect(n, cl.nodes[i/2])
						}
					}
					old := cl.start(withStore(st))
					cl.connect(old, cl.nodes[0])
					cl.connect(old, cl.nodes[1])
					old.set(t, "mine", "first life")
					within(t, 10*time.Second, "all know it", func() bool { return cl.equal(cl.nodes...) })
					time.Sleep(20 * time.Second)
					if c.end == "leave" {
						require.NoError(t, old.Leave(t.Context()))
						old.kill()
					} else {
						old.crash()
					}
					time.Sleep(c.after)
					if !kept {
						st = openStore(t, t.TempDir())
					}
					fresh := cl.start(withKey(old.key), withStore(st), withFirstSync(5*time.Second))
					for _, n := range []int{0, 5, 11} {
						cl.connect(fresh, cl.nodes[n])
					}
					began := time.Now()
					within(t, c.ready, "it is ready", func() bool {
						select {
						case <-fresh.Ready():
							return true
						default:
							return false
						}
					})
					t.Logf("ready %s after it was connected", time.Since(began))
					fresh.set(t, "mine", "second life")
					within(t, 10*time.Second, "it is heard", func() bool { return cl.nodes[7].get(t, "mine") == "second life" })
					require.Zero(t, fresh.identityEvents())
				})
			})
		}
	}
}
