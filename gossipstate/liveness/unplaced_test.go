package liveness

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// A beat may come before the digest whose anchor it names.
func TestBeatsWaitForTheirDigest(t *testing.T) {
	for name, c := range map[string]struct {
		wait  time.Duration
		index uint32
	}{
		"while a newcomer syncs": {10 * time.Second, 7},
		"not for long":           {unplacedFor + time.Second, 0},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			a := newActor('a', 1)
			outcome, _, err := w.table.Beat(id('r'), a.chain.Beat(7), w.now)
			require.NoError(t, err)
			require.Equal(t, UnknownAnchor, outcome)
			w.beatsOfStrangers(1000)
			w.run(c.wait)
			w.digest(a)
			proof, _ := w.table.Proof(a.id())
			require.Equal(t, c.index, proof.Index)
		})
	}
}

func TestBeatsWithoutADigestAreBounded(t *testing.T) {
	w := newWorld(t)
	w.beatsOfStrangers(2 * maxUnplaced)
	require.Len(t, w.table.unplaced, maxUnplaced)
}

// beatsOfStrangers are so many beats under as many anchors that no digest carries.
func (w *world) beatsOfStrangers(n int) {
	b := newActor('s', 1).chain.Beat(7)
	for range n {
		b.Anchor++
		_, _, err := w.table.Beat(id('r'), b, w.now)
		require.NoError(w.t, err)
	}
}

func TestBeatsOfOneSourceDoNotPushOutThoseOfOthers(t *testing.T) {
	w := newWorld(t)
	a := newActor('a', 1)
	w.beatsOfStrangers(2 * maxUnplaced)
	w.beat(id('n'), a.chain.Beat(7))
	w.beatsOfStrangers(2 * maxUnplaced)
	w.digest(a)
	proof, _ := w.table.Proof(a.id())
	require.Equal(t, uint32(7), proof.Index)
}

// Who starts late in the life of a network finds chains that are long: a refutation may cost more hashes than its bringer has.
func TestARefutationWaitsUntilItCanBeChecked(t *testing.T) {
	for name, accusedAt := range map[string]uint32{"near the beat that is said to be the last": 3000, "far from it": 0} {
		t.Run(name, func(t *testing.T) {
			w, of := court(t, "abcd")
			var accused []*actor
			var list []Accusation
			for _, name := range "nopqrstuvwxyz" {
				a := newActorOf(id(byte(name)), 1, wire.MaxStrand)
				w.digest(a)
				accused = append(accused, a)
				said := Accusation{Owner: a.id(), Last: Proof{Generation: 1, Version: 1, Index: accusedAt}}
				if accusedAt > 0 {
					said.Preimage = a.chain.Beat(accusedAt).Preimage
				}
				list = append(list, said)
				w.beat(id('r'), a.chain.Beat(3040))
			}
			for _, by := range "abcd" {
				w.accuses(of[byte(by)], list...)
			}
			w.run(15 * time.Second)
			require.NotContains(t, strings.Join(w.story(), ","), "dead")
			for _, a := range accused {
				require.Equal(t, "alive", w.status(a), "%s", a.id())
			}
		})
	}
}
