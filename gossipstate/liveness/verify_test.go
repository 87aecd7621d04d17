package liveness

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// silentTimeout is the default suspicion timeout for accusations of silence.
const silentTimeout = 2500*time.Millisecond + interval

// largeNetwork returns a table of an open network whose members are past probation, with the neighbour e. The members are so many
// that this node is no monitor of a, and that few beats of a are relayed.
func largeNetwork(t *testing.T, change ...func(*Config)) (*world, map[byte]*actor, []*actor) {
	w, of := testbed(t, "abcd", change...)
	of['e'] = newActorOf(id('e'), 1, wire.MaxStrand)
	var others []*actor
	for i := range 1000 {
		others = append(others, newActorOf(wire.ID{0, 1, byte(i >> 8), byte(i), 1}, 1, 8))
		w.digest(others[i])
	}
	w.neighbours(of['e'])
	w.run(Probation, of['e'])
	require.False(t, w.table.isMonitor(w.table.members[id('a')], 0))
	require.Empty(t, w.table.Probes())
	w.seen = nil
	return w, of, others
}

// accusedByOthers makes a quorum accuse a, and runs until this node has sent its probe.
func accusedByOthers(t *testing.T) (*world, map[byte]*actor) {
	w, of, _ := largeNetwork(t)
	w.quorumAgainst(of, false)
	require.Equal(t, []string{"a alive->suspect"}, w.changes())
	w.run(silentTimeout-DialTimeout-100*time.Millisecond, of['e'])
	require.Empty(t, w.table.Probes(), "a refutation usually arrives by now")
	w.run(100*time.Millisecond, of['e'])
	require.Equal(t, []Probe{{
		Owner: id('a'), Via: []wire.ID{id('e')}, Dial: true, Deadline: w.now.Add(DialTimeout),
		Question: wire.BeatProbe{Owner: id('a'), Anchor: of['a'].digest.BeatAnchor.Name()},
	}}, w.table.Probes())
	return w, of
}

func TestAccusationsOfOthersAreVerified(t *testing.T) {
	t.Run("a member that answers the dial stays suspect, and is dialled once", func(t *testing.T) {
		w, of := accusedByOthers(t)
		w.dialled('a', Reached)
		w.run(2*Probation, of['e'])
		require.Equal(t, "suspect", w.status(of['a']))
		require.Empty(t, w.table.Probes())
	})
	t.Run("a member that answers dials but sends no beats is dead after three periods", func(t *testing.T) {
		w, of := accusedByOthers(t)
		w.dialled('a', Reached)
		overdue := w.table.members[id('a')].suspected.Add(MissedBeats * w.table.period)
		for w.now.Before(overdue.Add(-time.Second)) {
			w.run(time.Second, of['e'])
			w.table.Probes()
		}
		require.Equal(t, "suspect", w.status(of['a']))
		w.run(2*time.Second, of['e'])
		require.Equal(t, "dead", w.status(of['a']))
	})
	t.Run("a neighbour's newer beat refutes the accusations although the dial fails", func(t *testing.T) {
		w, of := accusedByOthers(t)
		w.dialled('a', PortRefused)
		w.run(DialTimeout-100*time.Millisecond, of['e'])
		w.beat(id('e'), of['a'].beat())
		require.Equal(t, []string{"a suspect->alive"}, w.changes())
	})
	t.Run("a failed probe does not delay the verdict, whatever a neighbour claims", func(t *testing.T) {
		w, of := accusedByOthers(t)
		w.table.Probed(id('a'), id('e'), Reached, w.now)
		w.dialled('a', Unreachable)
		w.run(DialTimeout, of['e'])
		require.Equal(t, []string{"a suspect->dead"}, w.changes())
	})
	t.Run("a dial that the caller skipped is repeated", func(t *testing.T) {
		w, of := accusedByOthers(t)
		w.dialled('a', NotDialled)
		w.run(DialTimeout, of['e'])
		require.Empty(t, w.changes())
		require.Len(t, w.table.Probes(), 1)
	})
	t.Run("an answered dial does not hide a later failure", func(t *testing.T) {
		w, of := accusedByOthers(t)
		w.dialled('a', Reached)
		later := Accusation{Owner: id('a'), Last: Proof{1, 1, 9}, Preimage: of['a'].chain.Beat(9).Preimage}
		for _, by := range []byte("bcd") {
			w.accuses(of[by], later)
		}
		w.run(silentTimeout, of['e'])
		require.Equal(t, []string{"a suspect->dead"}, w.changes())
	})
	t.Run("a trusted network takes the word of the quorum", func(t *testing.T) {
		w, of, _ := largeNetwork(t, trusting)
		w.quorumAgainst(of, false)
		w.run(silentTimeout, of['e'])
		require.Equal(t, "dead", w.status(of['a']))
		require.Empty(t, w.table.Probes())
	})
}

func TestVerificationsWaitInTurnForTheRateLimit(t *testing.T) {
	const extra = 10
	w, of, others := largeNetwork(t)
	var all []Accusation
	for _, other := range others[:checkBurst+extra] {
		all = append(all, w.accusation(other, false))
	}
	accusers := others[len(all):]
	for list := range slices.Chunk(all, MaxAccusations) {
		for _, by := range accusers[:MaxQuorum] {
			w.accuses(by, list...)
		}
		accusers = accusers[MaxQuorum:]
	}
	verified := func(d time.Duration) (owners []wire.ID) {
		for range d / (100 * time.Millisecond) {
			w.run(100*time.Millisecond, of['e'])
			for _, p := range w.table.Probes() {
				if p.Deadline.Equal(w.now.Add(DialTimeout)) {
					owners = append(owners, p.Owner)
					w.table.Probed(p.Owner, w.table.self, Reached, w.now)
				}
			}
		}
		return owners
	}
	require.Len(t, verified(silentTimeout-DialTimeout), checkBurst)
	w.quorumAgainst(of, false)
	late := verified((extra + 1) * time.Second / checkRate)
	require.Len(t, late, extra+1)
	require.Equal(t, id('a'), late[extra])
}
