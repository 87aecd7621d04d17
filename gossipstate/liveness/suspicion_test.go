package liveness

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// The table's invariants hold for any accusations, true or false, and any events in between: each accusation is stored
// once for its accuser and once for the accused, this node's own list is valid, the hash budget bounds the cost of
// forged accusations, and no proof of life decreases.
func TestSuspicionInvariantsHoldForAnyInput(t *testing.T) {
	names := []byte("abcdem")
	rapid.Check(t, func(t *rapid.T) {
		w := &world{t: t, table: newTable(t, func(c *Config) { c.Trusting = rapid.Bool().Draw(t, "trusting") }), now: epoch, deaf: true}
		of := map[byte]*actor{}
		for _, name := range names {
			of[name] = newActor(name, 1)
		}
		w.digest(of['m'])
		name := func(label string) byte { return rapid.SampledFrom(names).Draw(t, label) }
		drawList := func() (list []Accusation) {
			for _, of := range rapid.SliceOfNDistinct(rapid.SampledFrom(names), 0, 5, rapid.ID[byte]).Draw(t, "accused") {
				a := drawAccusation(t)
				a.Owner = id(of)
				if m := w.table.members[a.Owner]; m != nil && rapid.Bool().Draw(t, "likely") {
					a.Last, a.Preimage = m.proof(), m.verifier.preimage
				}
				list = append(list, a)
			}
			return list
		}
		known := map[byte]Proof{}
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			who := of[name("who")]
			switch rapid.IntRange(0, 9).Draw(t, "step") {
			case 0:
				w.digest(who)
			case 1:
				who.digest.Version++
				who.digest.Status = wire.Status(rapid.IntRange(0, 1).Draw(t, "status"))
				w.digest(who)
			case 2:
				*who = *newActor(who.digest.Owner[0], who.digest.Generation+1)
				w.digest(who)
			case 3:
				if w.table.Forget(who.id(), w.now) != nil {
					delete(known, who.id()[0])
				}
			case 4:
				w.table.NeighbourUp(who.id(), w.now)
			case 5:
				w.down(who.id(), Loss(rapid.IntRange(1, 4).Draw(t, "loss")))
			case 6:
				if who.next < who.chain.Length() {
					w.beat(id(name("from")), who.beat())
				}
			case 7, 8:
				list := drawList()
				w.accuses(who, list...)
			case 9:
				w.run(rapid.SampledFrom([]time.Duration{100 * time.Millisecond, time.Second, 20 * time.Second}).Draw(t, "pause"))
			}
			for _, p := range w.table.Probes() {
				if rapid.Bool().Draw(t, "answered") {
					w.table.Probed(p.Owner, id('m'), Answer(rapid.IntRange(1, 3).Draw(t, "answer")), w.now)
				}
			}
			w.table.MustSign(w.now)
			if list, changed := w.table.Suspects(); changed {
				MarshalAccusations(list)
				w.table.Accuses(id('m'), list, w.now)
			}
			w.checkInvariants(known)
		}
		require.LessOrEqual(t, w.table.Counters().Hashes, uint64(len(names))*HashRate*uint64(1+w.now.Sub(epoch)/time.Second))
	})
}

// checkInvariants compares the data that the table stores in two places.
func (w *world) checkInvariants(known map[byte]Proof) {
	table, unlisted := w.table, 0
	for owner, d := range table.suspicions {
		require.NotEmpty(w.t, d.entries)
		for i, c := range d.entries {
			require.Same(w.t, table.members[c.by.owner], c.by, "an accuser is a member")
			said := slices.Contains(c.by.accuses, c.Accusation) || c.by.owner == table.self && slices.Contains(table.accused, owner)
			require.True(w.t, said && owner == c.Owner, "%v", c.Accusation)
			require.True(w.t, i == 0 || d.entries[i-1].by.owner.Compare(c.by.owner) < 0)
		}
	}
	for _, m := range table.order {
		require.Same(w.t, table.suspicions[m.owner], m.suspicion)
		if m.unlisted {
			unlisted++
		}
		for _, a := range m.accuses {
			if a.Owner != m.owner && w.mayCount(a) {
				require.Contains(w.t, accusersOf(table, a.Owner), m.owner)
			}
		}
		p := m.proof()
		require.GreaterOrEqual(w.t, p.Compare(known[m.owner[0]]), 0)
		known[m.owner[0]] = p
	}
	for _, owner := range table.accused {
		require.Contains(w.t, accusersOf(table, owner), table.self)
	}
	require.Equal(w.t, unlisted, table.unlisted)
}

// mayCount reports whether an accusation counts now, or will once a newer proof is known.
func (w *world) mayCount(a Accusation) bool {
	m := w.table.members[a.Owner]
	if m == nil {
		return true
	}
	p := m.proof()
	switch same := p.Generation == a.Last.Generation && p.Version == a.Last.Version; {
	case !same:
		return p.Compare(a.Last) < 0
	case m.owner == w.table.self || a.Last.Index == 0 && p.Index == 0:
		return true
	default:
		b := wire.Beat{Anchor: m.digest.BeatAnchor.Name(), Index: a.Last.Index, Preimage: a.Preimage}
		return a.Last.Index >= p.Index && Proves(&m.digest, b)
	}
}

// Another member's accusation may cite a beat that refutes this node's own accusation. The own one, which comes earlier
// in the suspicion's list, is then withdrawn while the other is being added.
func TestAccusationWithANewerBeatReplacesTheLocalOne(t *testing.T) {
	w := newWorld(t)
	x, z := newActor('x', 1), newActor('z', 1) // z sorts after this node, which is m
	w.neighbours(x, z)
	w.run(10*time.Second, z)
	own, _ := w.table.Suspects()
	require.Len(t, own, 1)
	var newest wire.Beat
	for range 2 * MissedBeats {
		newest = x.beat()
	}
	last := own[0].Last
	last.Index = newest.Index
	w.accuses(z, Accusation{Owner: x.id(), Last: last, Preimage: newest.Preimage})
	own, _ = w.table.Suspects()
	require.Empty(t, own)
	proof, _ := w.table.Proof(x.id())
	require.Equal(t, last, proof)
	require.Equal(t, []wire.ID{z.id()}, accusersOf(w.table, x.id()))
}

func accusersOf(t *Table, owner wire.ID) (ids []wire.ID) {
	if t.suspicions[owner] == nil {
		return nil
	}
	for _, c := range t.suspicions[owner].entries {
		ids = append(ids, c.by.owner)
	}
	return ids
}

// A newer beat shows that the member was alive after the suspicion began, so the whole timeout applies again.
func TestANewerBeatInAnAccusationRestartsTheSuspicion(t *testing.T) {
	w, of := testbed(t, "abcd")
	w.run(BackgroundMin) // end of catch-up
	a := of['a']
	w.beat(id('b'), a.chain.Beat(3))
	w.quorumAgainst(of, false)
	w.run(2 * time.Second)

	w.accuses(of['b'], Accusation{Owner: a.id(), Last: Proof{1, 1, 4}, Preimage: a.chain.Beat(4).Preimage})
	w.quorumAgainst(of, false)
	w.run(usualTimeout - 100*time.Millisecond)
	require.Equal(t, "suspect", w.status(a))
	w.run(100 * time.Millisecond)
	require.Equal(t, "dead", w.status(a))
}
