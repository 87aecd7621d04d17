package liveness

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// A table that uses the timer heap reaches the same results as one that checks every member on every Tick.
func TestTimerHeapMatchesAFullScan(t *testing.T) {
	names := []byte("abcdef")
	changes := 0
	rapid.Check(t, func(t *rapid.T) {
		of := map[byte]*actor{}
		for _, name := range append(names, 'm') {
			of[name] = newActorOf(id(name), 1, 2000)
			of[name].digest.BeatInterval = rapid.SampledFrom([]time.Duration{interval, interval, 5 * interval}).Draw(t, "interval")
		}
		budget := rapid.SampledFrom([]int{32, 256}).Draw(t, "budget") // with 32, the period depends on the number of members
		trusting := rapid.Bool().Draw(t, "trusting")
		var both [2]*world
		for i := range both {
			both[i] = &world{t: t, table: newTable(t, func(c *Config) { c.Trusting, c.BeatBudget = trusting, budget }), now: epoch, deaf: true}
			both[i].digest(of['m'])
			for _, name := range []byte("abc") {
				both[i].table.NeighbourUp(id(name), epoch)
				both[i].digest(of[name])
			}
		}
		tick := func(w *world, all bool) {
			for range 2 { // the second pass sees the effects of the first on other members
				w.table.timersStale = w.table.timersStale || all
				w.seen = append(w.seen, w.table.Tick(w.now)...)
			}
		}
		draw := func(label string) byte { return rapid.SampledFrom(names).Draw(t, label) }
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			who, by := of[draw("who")], of[draw("by")]
			var do func(w *world)
			switch rapid.IntRange(0, 8).Draw(t, "step") {
			case 0:
				do = func(w *world) { w.digest(who) }
			case 1:
				who.digest.Version++
				who.digest.Status = wire.Status(rapid.IntRange(0, 1).Draw(t, "status"))
				do = func(w *world) { w.digest(who) }
			case 2:
				do = func(w *world) { w.table.NeighbourUp(who.id(), w.now); w.digest(who) }
			case 3:
				why := Loss(rapid.IntRange(1, 4).Draw(t, "loss"))
				do = func(w *world) { w.down(who.id(), ConnectionLost); w.down(who.id(), why) }
			case 4:
				do = func(w *world) { w.table.Forget(who.id(), w.now) }
			case 5, 6:
				refused, ahead := rapid.Bool().Draw(t, "refused"), wire.Version(rapid.IntRange(0, 1).Draw(t, "of a digest under way"))
				do = func(w *world) {
					if w.table.members[who.id()] != nil && w.table.members[by.id()] != nil {
						a := w.accusation(who, refused)
						if ahead > 0 {
							a.Last, a.Preimage = Proof{a.Last.Generation, a.Last.Version + ahead, 0}, [16]byte{}
						}
						w.accuses(by, a)
					}
				}
			default:
				do = func(*world) {}
			}
			beating := rapid.SliceOfDistinct(rapid.SampledFrom(names), rapid.ID[byte]).Draw(t, "beating")
			ticks := rapid.SampledFrom([]int{0, 1, 3, 8, 15, 25, 200}).Draw(t, "ticks")
			answer := Answer(rapid.IntRange(0, 3).Draw(t, "answer"))
			for i, w := range both {
				do(w)
				for range ticks {
					w.now = w.now.Add(100 * time.Millisecond)
					if beat := uint32(w.now.Sub(epoch) / interval); w.now.Sub(epoch)%interval == 0 && beat < 2000 {
						for _, name := range beating {
							w.beat(id(name), of[name].chain.Beat(beat))
						}
					}
					tick(w, i == 1)
					for _, p := range w.table.Probes() {
						if answer != 0 {
							w.seen = append(w.seen, w.table.Probed(p.Owner, w.table.self, answer, w.now)...)
						}
					}
				}
			}
			for _, w := range both {
				slices.SortStableFunc(w.seen, func(x, y Transition) int { return cmp.Or(x.At.Compare(y.At), x.Owner.Compare(y.Owner)) })
			}
			require.Equal(t, fmt.Sprint(both[1].seen), fmt.Sprint(both[0].seen))
			require.Equal(t, both[1].table.Members(both[1].now), both[0].table.Members(both[0].now))
			want, changed := both[1].table.Suspects()
			got, too := both[0].table.Suspects()
			require.Equal(t, want, got)
			require.Equal(t, changed, too)
			changes += len(both[0].seen)
			both[0].seen, both[1].seen = nil, nil
		}
	})
	require.Greater(t, changes, 100)
}

func TestNoTimerIsDueWhileBeatsArriveOnTime(t *testing.T) {
	a := newActor('a', 1)
	w := newWorld(t)
	w.digest(a)
	w.table.NeighbourUp(a.id(), w.now)
	for k := range uint32(10) {
		w.beat(a.id(), a.chain.Beat(k+1))
		w.table.Tick(w.now)
		require.Equal(t, (MissedBeats-1)*interval, w.table.Due().Sub(w.now))
		w.now = w.now.Add(interval)
	}
}
