package sim

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

func TestKeyOfAWriterWithAWrongClockExpiresOnTime(t *testing.T) {
	const writer, reader, ttl = 0, 1, 3 * time.Minute
	afterWrite := map[string]func(*world){
		"the clock stays wrong":  func(*world) {},
		"the clock is corrected": func(w *world) { w.setWallClock(writer, 0) },
		"the writer dies":        func(w *world) { w.Kill(writer) },
	}
	for _, ahead := range []time.Duration{2 * time.Hour, -2 * time.Hour} {
		for name, event := range afterWrite {
			t.Run(fmt.Sprint(ahead, "/", name), func(t *testing.T) {
				seeds(t, 1, func(t *testing.T, seed uint64) {
					w := newWorld(t, small(seed, 3))
					w.start()
					w.setWallClock(writer, ahead)
					w.run(30 * time.Second) // the step settles, and the clocks are compared
					w.writeDoor(writer, ttl)
					w.run(time.Second)
					event(w)
					isGone := func() bool { return !w.showsDoor(reader, writer) }
					w.run(ttl - 5*time.Second)
					require.False(t, isGone(), w.seed())
					if ahead > 0 && name == "the writer dies" {
						w.run(ahead) // only the writer knew that its clock was fast
					}
					w.within(10*time.Second, isGone, "the key expires")
				})
			})
		}
	}
}

func TestWriterDoesNotTakeTheTimeOfSlowNeighbours(t *testing.T) {
	for _, nodes := range []int{2, 3, 5} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			seeds(t, 1, func(t *testing.T, seed uint64) {
				w := newWorld(t, small(seed, nodes))
				w.start()
				setNeighbours := func(ahead time.Duration) {
					for node := 1; node < nodes; node++ {
						w.setWallClock(node, ahead)
					}
					w.run(30 * time.Second)
				}
				setNeighbours(-2 * time.Hour)
				due := w.Now() + 3*time.Minute
				w.writeDoor(0, 3*time.Minute)
				setNeighbours(0)
				w.requireDoorUntil(due, 0, 0, 1)
				w.within(10*time.Second, func() bool { return !w.showsDoor(1, 0) }, "the key expires")
				require.Empty(t, w.nodes[0].disk.records[leadRecord])
			})
		})
	}
}

const leadRecord = "clock-lead"

// Release 0.7 moved the expiries of a node earlier if its neighbours' clocks were earlier, and stored the difference.
func TestKeyThatWasStoredBesideALeadExpiresOnTime(t *testing.T) {
	const writer, lead, ttl = 0, 2 * time.Hour, 5 * time.Minute
	for name, c := range map[string]struct {
		writerBefore, writerAfter time.Duration
		isolated                  bool
	}{
		"the neighbours were slow":         {},
		"the writer is fast":               {writerBefore: lead, writerAfter: lead},
		"the writer is fast and alone":     {writerBefore: lead, writerAfter: lead, isolated: true},
		"the writer has been corrected":    {writerBefore: lead},
		"the writer's clock has been lost": {writerBefore: lead, writerAfter: -1000 * time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			seeds(t, 1, func(t *testing.T, seed uint64) {
				w := newWorld(t, small(seed, 3))
				w.start()
				for node := range 3 {
					w.setWallClock(node, c.writerBefore-lead)
				}
				w.setWallClock(writer, c.writerBefore)
				w.run(30 * time.Second)
				due := w.Now() + ttl
				written := w.nodes[writer].wall(w.now())
				require.NoError(t, w.Write(writer, gossipstate.Mutation{
					Key: "door", Value: []byte("open"), Clock: 1,
					Written: uint64(written.UnixMilli()), Expires: uint64(written.Add(ttl - lead).UnixMilli()),
				}))
				w.Kill(writer)
				w.nodes[writer].disk.records[leadRecord] = binary.AppendVarint(nil, int64(lead))
				for node := range 3 {
					w.setWallClock(node, 0)
				}
				w.setWallClock(writer, c.writerAfter)
				w.run(20 * time.Second)
				if c.isolated {
					w.Partition([]int{writer})
				}
				w.Restart(writer, false)
				w.run(30 * time.Second)
				require.Empty(t, w.nodes[writer].disk.records[leadRecord])
				w.requireDoorUntil(w.Now()+time.Minute, writer, writer)
				w.Kill(writer)
				w.setWallClock(writer, max(0, c.writerAfter))
				w.Restart(writer, false)
				w.requireDoorUntil(due, writer, writer)
				if c.writerAfter == lead && !c.isolated {
					w.run(lead) // after a restart, a fast writer waits for its neighbours' clocks
				}
				w.within(time.Minute, func() bool { return !w.showsDoor(writer, writer) }, "the key expires")
			})
		})
	}
}

// writeDoor writes a key with a time to live as an application does, by the writer's wall clock.
func (w *world) writeDoor(writer int, ttl time.Duration) {
	expires := uint64(w.nodes[writer].wall(w.now()).Add(ttl).UnixMilli())
	require.NoError(w.t, w.Write(writer, gossipstate.Mutation{Key: "door", Value: []byte("open"), Expires: expires}))
}

func (w *world) showsDoor(node, writer int) bool {
	_, shown := w.Get(node, "door", writer)
	return shown
}

// requireDoorUntil checks every 100 ms that the nodes show the key, until shortly before it is due to expire.
func (w *world) requireDoorUntil(due time.Duration, writer int, nodes ...int) {
	for ; w.Now() < due-time.Second; w.run(100 * time.Millisecond) {
		for _, node := range nodes {
			require.True(w.t, w.showsDoor(node, writer), "node %d, %s", node, w.seed())
		}
	}
}

func TestFastWriterKeepsItsKeyAfterARestart(t *testing.T) {
	const writer, reader, ttl = 0, 1, 3 * time.Minute
	for _, aheadAfterwards := range []time.Duration{2 * time.Hour, time.Hour, 0} {
		for _, isolated := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s ahead/isolated=%t", aheadAfterwards, isolated), func(t *testing.T) {
				seeds(t, 1, func(t *testing.T, seed uint64) {
					w := newWorld(t, small(seed, 3))
					w.start()
					w.setWallClock(writer, 2*time.Hour)
					w.run(30 * time.Second)
					due := w.Now() + ttl
					w.writeDoor(writer, ttl)
					w.run(time.Second)
					w.Kill(writer)
					w.setWallClock(writer, aheadAfterwards)
					if isolated {
						w.Partition([]int{writer})
					}
					w.Restart(writer, false)
					w.requireDoorUntil(due, writer, writer, reader)
					w.Heal()
					w.run(2 * time.Hour) // the countdown has ended with the process
					w.within(time.Minute, func() bool { return !w.showsDoor(writer, writer) && !w.showsDoor(reader, writer) }, "the key expires")
				})
			})
		}
	}
}

func TestSlowWriterExtendsAKeyThatPrecedesItsFirstComparison(t *testing.T) {
	const writer, reader, ttl = 0, 1, 5 * time.Minute
	correct := func(w *world) { w.setWallClock(writer, 0) }
	nothing := func(*world) {}
	for name, c := range map[string]struct{ beforeContact, afterContact func(*world) }{
		"the clock stays wrong":             {nothing, nothing},
		"the clock is corrected first":      {correct, nothing},
		"the clock is corrected afterwards": {nothing, correct},
		"the writer dies":                   {nothing, func(w *world) { w.Kill(writer) }},
	} {
		t.Run(name, func(t *testing.T) {
			seeds(t, 1, func(t *testing.T, seed uint64) {
				w := newWorldWithAnIsolatedSlowNode(t, seed, writer)
				due := w.Now() + ttl
				w.writeDoor(writer, ttl)
				version := w.State(writer).Get("door").Entry.Clock
				c.beforeContact(w)
				w.Heal()
				w.requireDoorUntil(w.Now()+time.Minute, writer, writer)
				require.Equal(t, version, w.State(reader).Get("door").Entry.Clock)
				c.afterContact(w)
				w.requireDoorUntil(due, writer, reader)
				w.within(10*time.Second, func() bool { return !w.showsDoor(reader, writer) }, "the key expires")
			})
		})
	}
}

func TestOnlyNodeKeepsItsKeyWhenItsSlowClockIsCorrected(t *testing.T) {
	seeds(t, 1, func(t *testing.T, seed uint64) {
		w := newWorld(t, small(seed, 1))
		w.start()
		w.setWallClock(0, -2*time.Hour)
		due := w.Now() + 3*time.Minute
		w.writeDoor(0, 3*time.Minute)
		w.run(time.Minute)
		w.setWallClock(0, 0)
		w.requireDoorUntil(due, 0, 0)
		w.within(5*time.Second, func() bool { return !w.showsDoor(0, 0) }, "the key expires")
	})
}

func TestExtendedKeyLosesToAConcurrentDelete(t *testing.T) {
	const writer, other = 0, 1
	seeds(t, 1, func(t *testing.T, seed uint64) {
		w := newWorldWithAnIsolatedSlowNode(t, seed, writer)
		w.writeDoor(writer, time.Hour)
		require.NoError(t, w.Set(other, "door", "shut"))
		require.NoError(t, w.Delete(other, "door"))
		w.Heal()
		w.run(time.Minute)
		for _, node := range []int{writer, other} {
			require.False(t, w.State(node).Get("door").Live(), w.seed())
		}
	})
}

// newWorldWithAnIsolatedSlowNode returns three nodes, of which one has restarted two hours behind and out of contact.
func newWorldWithAnIsolatedSlowNode(t *testing.T, seed uint64, slow int) *world {
	w := newWorld(t, small(seed, 3))
	w.start()
	w.run(10 * time.Second) // it stores the other members
	w.Kill(slow)
	w.setWallClock(slow, -2*time.Hour)
	w.Partition([]int{slow})
	w.Restart(slow, false)
	w.within(time.Minute, func() bool { return w.published(slow) }, "the node can write")
	return w
}
