package liveness

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// The relay queue matches a scan of all members: the unrelayed beats of live members that had no beat relayed within a
// period, newest first.
func TestRelayQueueMatchesAFullScan(t *testing.T) {
	names := []byte("abcdefghijkl")
	relayed := 0
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t, func(c *Config) { c.BeatBudget = rapid.SampledFrom([]int{200, 1000}).Draw(t, "budget") })
		of, last, unsaid := map[byte]*actor{}, map[wire.ID]time.Time{}, map[wire.ID]bool{}
		for _, name := range names {
			of[name] = newActorOf(id(name), 1, 2000)
			w.digest(of[name])
		}
		for _, name := range []byte("xyz") {
			w.table.NeighbourUp(id(name), w.now)
		}
		for range rapid.IntRange(1, 100).Draw(t, "steps") {
			who := of[rapid.SampledFrom(names).Draw(t, "who")]
			switch rapid.IntRange(0, 9).Draw(t, "step") {
			case 0:
				who.digest.Version++
				who.digest.Status = wire.Status(rapid.IntRange(0, 1).Draw(t, "status"))
				w.digest(who)
			case 1:
				w.table.Forget(who.id(), w.now)
				delete(last, who.id())
				delete(unsaid, who.id())
				w.digest(who)
			case 2:
				who.anchor(2000)
				w.digest(who)
				delete(unsaid, who.id())
			default:
				if w.beat(id('x'), who.beat()) == Fresh {
					unsaid[who.id()] = true
				}
			}
			w.now = w.now.Add(rapid.SampledFrom([]time.Duration{0, 250, 250, 5000}).Draw(t, "pause ms") * time.Millisecond)
			w.table.Tick(w.now)
			w.table.Probes()

			var want []wire.ID
			for _, m := range w.table.order {
				if w.now.Sub(last[m.owner]) >= w.table.period {
					delete(last, m.owner) // the member stays due even if the period grows later
				}
				if alive := m.status == Alive || m.status == Suspect; unsaid[m.owner] && alive && last[m.owner].IsZero() {
					want = append(want, m.owner)
				}
			}
			slices.SortFunc(want, func(x, y wire.ID) int {
				return cmp.Or(w.table.members[y].beatAt.Compare(w.table.members[x].beatAt), x.Compare(y))
			})
			w.table.dueAt = time.Time{}
			var got []wire.ID
			for _, m := range w.table.relayCandidates(w.now) {
				got = append(got, m.owner)
			}
			require.Equal(t, want, got)
			if rapid.Bool().Draw(t, "relay") {
				for _, name := range []byte("xyz") {
					w.table.relayTo(id(name), w.now)
				}
				for _, owner := range got {
					if m := w.table.members[owner]; !m.unrelayed {
						last[owner], unsaid[owner] = w.now, false
						relayed++
					}
				}
			}
		}
	})
	require.Greater(t, relayed, 100)
}

// relayedBytes returns the bytes per second that a table relays along with its own beats, after receiving one beat of
// each member.
func relayedBytes(t *testing.T, members int, change func(*Config)) float64 {
	w := newWorld(t, change)
	actors := make([]*actor, members)
	for i := range actors {
		actors[i] = newActorOf(wire.ID{1, byte(i), byte(i >> 8)}, 1, 10)
		w.digest(actors[i])
	}
	neighbours := []byte("xyz")
	for _, name := range neighbours {
		w.table.NeighbourUp(id(name), w.now)
	}
	for _, a := range actors {
		w.beat(id('r'), a.beat())
	}
	began, beats := w.now, 0
	for range 30 {
		w.now = w.now.Add(w.table.cfg.BeatInterval)
		for _, name := range neighbours {
			beats += len(w.table.relayTo(id(name), w.now))
		}
	}
	return float64(beats*beatBytes) / w.now.Sub(began).Seconds()
}

func TestRenewalsAndBeatsShareTheBudget(t *testing.T) {
	const chainLife = wire.MaxBeats * 0.7 // seconds
	for _, members := range []int{128, 500, 900} {
		renewals := float64(members*renewalBytes) / chainLife
		require.InEpsilon(t, 256, renewals+relayedBytes(t, members, func(*Config) {}), 0.03, "%d members", members)
	}
	require.InEpsilon(t, 192, relayedBytes(t, 3000, func(*Config) {}), 0.03, "beats keep three quarters")
}

func TestRelayBudgetIsUsedAtLongBeatIntervals(t *testing.T) {
	seldom := func(c *Config) { c.BeatInterval, c.BeatBudget = 3*time.Second, 32 }
	require.InEpsilon(t, 24, relayedBytes(t, 128, seldom), 0.03)
}

func TestBeatBytesIsWhatABeatAddsToAFrame(t *testing.T) {
	frame := wire.BeatFrame{Beats: []wire.Beat{{Anchor: 1, Index: wire.MaxBeats}}}
	require.Len(t, wire.MarshalBeatFrame(&frame), beatBytes)
}
