package sim

import (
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
		"the clock is corrected": func(w *world) { w.SetClock(writer, 0) },
		"the writer dies":        func(w *world) { w.Kill(writer) },
	}
	for _, ahead := range []time.Duration{2 * time.Hour, -2 * time.Hour} {
		for name, event := range afterWrite {
			t.Run(fmt.Sprint(ahead, "/", name), func(t *testing.T) {
				seeds(t, 1, func(t *testing.T, seed uint64) {
					w := newWorld(t, small(seed, 3))
					w.start()
					w.SetClock(writer, ahead)
					w.run(30 * time.Second) // the step settles, and the clocks are compared
					w.writeDoor(writer, ttl)
					w.run(time.Second)
					event(w)
					isGone := func() bool { return !w.showsDoor(reader, writer) }
					w.run(ttl - 5*time.Second)
					require.False(t, isGone(), w.seed())
					w.within(10*time.Second, isGone, "the key expires")
				})
			})
		}
	}
}

// Of two nodes, each finds its own clock skewed.
func TestWriterDoesNotTakeTheTimeOfItsOnlyNeighbourIfThatIsEarlier(t *testing.T) {
	seeds(t, 1, func(t *testing.T, seed uint64) {
		w := newWorld(t, small(seed, 2))
		w.start()
		w.SetClock(1, -2*time.Hour)
		w.run(30 * time.Second)
		w.writeDoor(0, time.Hour)
		w.SetClock(1, 0)
		w.run(time.Minute)
		require.True(t, w.showsDoor(1, 0), w.seed())
	})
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
					w.SetClock(writer, 2*time.Hour)
					w.run(30 * time.Second)
					due := w.Now() + ttl
					w.writeDoor(writer, ttl)
					w.run(time.Second)
					w.Kill(writer)
					w.SetClock(writer, aheadAfterwards)
					if isolated {
						w.Partition([]int{writer})
					}
					w.Restart(writer, false)
					w.requireDoorUntil(due, writer, writer, reader)
					w.Heal()
					w.within(time.Minute, func() bool { return !w.showsDoor(writer, writer) && !w.showsDoor(reader, writer) }, "the key expires")
				})
			})
		}
	}
}

func TestSlowWriterExtendsAKeyThatPrecedesItsFirstComparison(t *testing.T) {
	const writer, reader, ttl = 0, 1, 5 * time.Minute
	correct := func(w *world) { w.SetClock(writer, 0) }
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
		w.SetClock(0, -2*time.Hour)
		due := w.Now() + 3*time.Minute
		w.writeDoor(0, 3*time.Minute)
		w.run(time.Minute)
		w.SetClock(0, 0)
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
	w.SetClock(slow, -2*time.Hour)
	w.Partition([]int{slow})
	w.Restart(slow, false)
	w.within(time.Minute, func() bool { return w.Published(slow) }, "the node can write")
	return w
}
