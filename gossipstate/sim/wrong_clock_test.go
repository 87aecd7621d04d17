package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

func TestKeyOfAWriterWithAWrongClockDoesNotExpireEarly(t *testing.T) {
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
					expires := uint64(epoch.Add(w.Now() + ahead + ttl).UnixMilli())
					door := gossipstate.Mutation{Key: "door", Value: []byte("open"), Expires: expires}
					require.NoError(t, w.Write(writer, door))
					w.run(time.Second)
					event(w)
					isGone := func() bool {
						_, shown := w.Get(reader, "door", writer)
						return !shown
					}
					w.run(ttl - 5*time.Second)
					require.False(t, isGone(), w.seed())
					if expiresLate := ahead > 0 && name != "the clock stays wrong"; !expiresLate { // a fast clock is not corrected for
						w.within(10*time.Second, isGone, "the key expires")
					}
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
		expires := uint64(epoch.Add(w.Now() + time.Hour).UnixMilli())
		require.NoError(t, w.Write(0, gossipstate.Mutation{Key: "door", Value: []byte("open"), Expires: expires}))
		w.SetClock(1, 0)
		w.run(time.Minute)
		_, shown := w.Get(1, "door", 0)
		require.True(t, shown, w.seed())
	})
}
