package liveness

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// slowChain computes the chain as PROTOCOL.md defines it, in the obvious way: beat k is x[length-k]. It returns the
// anchors of all strands, concatenated.
func slowChain(owner wire.ID, generation wire.Generation, seed [16]byte, length uint32) (x [][16]byte, anchors []byte) {
	tagged := append([]byte("p2pnode/beat/1"), owner[:]...)
	tag := sha256.Sum256(binary.BigEndian.AppendUint64(tagged, uint64(generation)))
	x = [][16]byte{seed}
	for i := range length {
		in := append(append([]byte{}, x[i][:]...), tag[:]...)
		sum := sha256.Sum256(binary.BigEndian.AppendUint32(in, i))
		if k := length - i - 1; k%4096 == 0 {
			anchors = slices.Concat(sum[:16], anchors)
			sum = sha256.Sum256(binary.BigEndian.AppendUint32(append([]byte("p2pnode/strand/1"), seed[:]...), k/4096-1))
		}
		x = append(x, [16]byte(sum[:16]))
	}
	return x[:length], anchors
}

func TestChainMatchesTheVectorInThePackageComment(t *testing.T) {
	var owner wire.ID
	for i := range owner {
		owner[i] = byte(i)
	}
	var seed [16]byte
	for i := range seed {
		seed[i] = 0xa0 + byte(i)
	}
	c := NewChain(owner, 0x0102030405060708, seed, 4)
	want := map[uint32]string{ // computed with Python's hashlib
		4: "a0a1a2a3a4a5a6a7a8a9aaabacadaeaf",
		3: "949a3020bf0a9322c0e6df0246987a0e",
		2: "1d081c5486eaaaa4b6a449fb3def8182",
		1: "a04febce4aac848ec7b81251082ba28d",
	}
	for k, preimage := range want {
		b := c.Beat(k)
		require.Equal(t, preimage, hex.EncodeToString(b.Preimage[:]), "beat %d", k)
		require.Equal(t, k, b.Index)
		require.Equal(t, uint32(0x57f9a3f9), b.Anchor)
	}
	anchor := c.Anchor()
	require.Equal(t, "57f9a3f9cae2e9d1db859ff9c0a6bdd7", hex.EncodeToString(anchor[:]))
}

// nearAnEnd draws beat indices close to a boundary between strands, in a chain with the given number of strands.
func nearAnEnd(strands int) *rapid.Generator[uint32] {
	return rapid.Custom(func(t *rapid.T) uint32 {
		return uint32(max(1, rapid.IntRange(0, strands).Draw(t, "end")*wire.MaxStrand+rapid.IntRange(-40, 40).Draw(t, "off")))
	})
}

func TestChainEqualsTheSlowModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		owner := wire.ID(rapid.SliceOfN(rapid.Byte(), 32, 32).Draw(t, "owner"))
		seed := [16]byte(rapid.SliceOfN(rapid.Byte(), 16, 16).Draw(t, "seed"))
		generation := wire.Generation(rapid.Uint64().Draw(t, "generation"))
		length := nearAnEnd(3).Draw(t, "length")
		c := NewChain(owner, generation, seed, length)
		slow, anchors := slowChain(owner, generation, seed, length)
		require.Equal(t, wire.Anchor(anchors), c.Anchor())
		require.Equal(t, wire.Anchors(anchors[16:]), c.Strands())
		require.Equal(t, length, c.Length())
		for _, k := range rapid.SliceOfN(nearAnEnd(3), 100, 100).Draw(t, "beats") {
			k = min(k, length)
			require.Equal(t, slow[length-k], c.Beat(k).Preimage)
			require.Equal(t, length-k, c.Left(k))
		}
	})
}

func TestVerifierAcceptsExactlyTheBeatsOfItsChain(t *testing.T) {
	const length = 40
	a := newActorOf(id('a'), 7, length)
	for known := range uint32(length + 1) {
		v := newVerifier(&a.digest)
		if known > 0 {
			v.advance(a.chain.Beat(known))
		}
		for k := uint32(1); k <= length; k++ {
			b := a.chain.Beat(k)
			require.True(t, v.proves(b), "beat %d after %d", k, known)
			require.Equal(t, max(k, known)-min(k, known), v.distance(k))
			b.Preimage[15] ^= 1
			require.False(t, v.proves(b), "one wrong bit in beat %d after %d", k, known)
			b.Preimage[15] ^= 1
			b.Index = k%length + 1
			require.False(t, v.proves(b), "beat %d under index %d after %d", k, b.Index, known)
		}
	}
}

func TestVerifyingABeatHashesAtMostOneStrand(t *testing.T) {
	a := newActorOf(id('a'), 7, wire.MaxBeats)
	rapid.Check(t, func(t *rapid.T) {
		v := newVerifier(&a.digest)
		for _, k := range rapid.SliceOfN(nearAnEnd(16), 1, 4).Draw(t, "beats") {
			b := a.chain.Beat(min(k, wire.MaxBeats))
			require.LessOrEqual(t, v.distance(b.Index), uint32(wire.MaxStrand))
			require.True(t, v.proves(b))
			moved := b
			moved.Index = (b.Index+wire.MaxStrand-1)%wire.MaxBeats + 1
			require.False(t, v.proves(moved), "at the same place of the next strand")
			v.advance(b)
		}
	})
}

func TestPublicValuesAreNotBeatsOfTheNextStrand(t *testing.T) {
	a := newActorOf(id('a'), 7, 3*wire.MaxStrand)
	v, last := newVerifier(&a.digest), a.chain.Beat(wire.MaxStrand)
	v.advance(last)
	fromLast := NewChain(a.id(), 7, last.Preimage, a.chain.Length()).Beat(wire.MaxStrand + 1).Preimage
	for _, guess := range [][16]byte{last.Preimage, a.chain.Strands().At(0), a.chain.Strands().At(1), fromLast} {
		require.False(t, v.proves(wire.Beat{Index: wire.MaxStrand + 1, Preimage: guess}))
	}
	require.True(t, v.proves(a.chain.Beat(wire.MaxStrand+1)))
	require.EqualValues(t, 1, v.distance(wire.MaxStrand+1), "who follows pays no more at the change")
}

func TestAPolledBeatCountsOnlyIfGenuineAndNew(t *testing.T) {
	w, a := newWorld(t), newActorOf(id('a'), 1, wire.MaxBeats)
	w.digest(a)
	known, told := w.now, w.now.Add(time.Hour)
	forged := a.chain.Beat(5000)
	forged.Index++
	w.table.Told(id('x'), a.id(), forged, told, told.Add(time.Minute))
	require.Equal(t, known, w.table.Heard(a.id()))
	for _, heard := range []time.Time{told, told.Add(time.Second)} {
		w.table.Told(id('x'), a.id(), a.chain.Beat(5000), heard, told.Add(time.Minute))
		require.Equal(t, told, w.table.Heard(a.id()))
	}
}

func TestChainsLastHalfOfForgetAfterAndDoNotEndTogether(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for forgetAfter, most := range map[time.Duration]uint32{
		time.Minute: wire.MaxStrand, 24 * time.Hour: 61_714, 365 * 24 * time.Hour: wire.MaxBeats,
	} {
		cfg := DefaultConfig()
		cfg.ForgetAfter = forgetAfter
		var lengths []uint32
		for range 1000 {
			lengths = append(lengths, cfg.ChainLength(rng))
		}
		require.LessOrEqual(t, slices.Max(lengths), most)
		require.Greater(t, slices.Min(lengths), most-most/16)
		require.Greater(t, slices.Max(lengths)-slices.Min(lengths), most/17)
	}
}

func TestVerifierRejectsInvalidBeats(t *testing.T) {
	a := newActorOf(id('a'), 7, 40)
	for name, change := range map[string]func(d *wire.Digest, b *wire.Beat){
		"a beat for another owner":      func(d *wire.Digest, _ *wire.Beat) { d.Owner = id('b') },
		"a beat for another generation": func(d *wire.Digest, _ *wire.Beat) { d.Generation++ },
		"a beat under another length":   func(d *wire.Digest, _ *wire.Beat) { d.BeatLength++ },
		"index 0, the anchor itself":    func(d *wire.Digest, b *wire.Beat) { *b = wire.Beat{Preimage: d.BeatAnchor} },
		"an index behind the chain":     func(_ *wire.Digest, b *wire.Beat) { b.Index = 41 },
		"the anchor as if it followed the last": func(d *wire.Digest, b *wire.Beat) {
			*b = wire.Beat{Index: 41, Preimage: d.BeatAnchor}
		},
		"the largest index":                   func(_ *wire.Digest, b *wire.Beat) { b.Index = 1<<32 - 1 },
		"beats of an owner that has no chain": func(d *wire.Digest, _ *wire.Beat) { d.BeatAnchor = wire.Anchor{} },
	} {
		t.Run(name, func(t *testing.T) {
			d, b := a.digest, a.chain.Beat(10)
			change(&d, &b)
			v := newVerifier(&d)
			require.False(t, v.proves(b))
		})
	}
}

func TestChainPanicsOnCallerErrors(t *testing.T) {
	require.Panics(t, func() { NewChain(id('a'), 1, [16]byte{}, 0) })
	require.Panics(t, func() { NewChain(id('a'), 1, [16]byte{}, wire.MaxBeats+1) })
	c := NewChain(id('a'), 1, [16]byte{}, wire.MaxStrand)
	require.Panics(t, func() { c.Beat(0) })
	require.Panics(t, func() { c.Beat(wire.MaxStrand + 1) })
	require.Equal(t, uint32(ReanchorLeft), c.Left(wire.MaxStrand-ReanchorLeft))
	require.Zero(t, c.Left(wire.MaxStrand+1))
}

func TestVerifyingAllocatesNothing(t *testing.T) {
	w := newWorld(t)
	a := newActorOf(id('a'), 1, wire.MaxStrand)
	w.neighbours(a)
	require.Zero(t, testing.AllocsPerRun(200, func() {
		w.now = w.now.Add(interval)
		if outcome, _, _ := w.table.Beat(a.id(), a.beat(), w.now); outcome != Fresh {
			panic(outcome)
		}
	}))
}

func BenchmarkVerifyConsecutiveBeat(b *testing.B) {
	a := newActorOf(id('a'), 1, wire.MaxBeats)
	v, beats := newVerifier(&a.digest), a.allBeats()
	b.ReportAllocs()
	for b.Loop() {
		if v.index == v.length {
			v = newVerifier(&a.digest)
		}
		beat := beats[v.index]
		if !v.proves(beat) {
			b.Fatal(beat.Index)
		}
		v.advance(beat)
	}
}

func BenchmarkVerifyWholeStrand(b *testing.B) {
	a := newActorOf(id('a'), 1, wire.MaxStrand)
	v, beat := newVerifier(&a.digest), a.chain.Beat(wire.MaxStrand)
	b.ReportAllocs()
	for b.Loop() {
		if !v.proves(beat) {
			b.Fatal("refused")
		}
	}
}

func BenchmarkNewChain(b *testing.B) {
	b.ReportAllocs()
	for b.Loop() {
		NewChain(id('a'), 1, [16]byte{}, wire.MaxBeats)
	}
}

func TestABeatProvesTheChainOfItsDigestAndNoOther(t *testing.T) {
	a, b := newActor('a', 1), newActor('b', 1)
	for _, k := range []uint32{1, 7, 300} {
		require.True(t, Proves(&a.digest, a.chain.Beat(k)))
		require.False(t, Proves(&b.digest, a.chain.Beat(k)))
	}
	moved := a.chain.Beat(7)
	moved.Index = 8
	require.False(t, Proves(&a.digest, moved))
	renamed := a.chain.Beat(7)
	renamed.Anchor++
	require.False(t, Proves(&a.digest, renamed), "it is a beat of another chain, as it says itself")
	later := *a
	later.digest.Generation++
	require.False(t, Proves(&later.digest, a.chain.Beat(7)), "a chain is bound to its generation")
	require.False(t, Proves(&wire.Digest{Owner: a.id()}, wire.Beat{}), "who does not beat proves nothing")
	beyond := wire.Beat{Anchor: a.digest.BeatAnchor.Name(), Index: 301}
	require.False(t, Proves(&a.digest, beyond))
}

func TestNewestBeatReturnsTheHighestVerifiedBeat(t *testing.T) {
	table := newTable(t)
	a := newActor('a', 1)
	_, known := table.NewestBeat(a.id())
	require.False(t, known, "not a member")
	_, err := table.Digest(a.digest, Arrival{Heard: epoch}, epoch)
	require.NoError(t, err)
	_, known = table.NewestBeat(a.id())
	require.False(t, known, "no beat yet")
	for _, k := range []uint32{5, 3, 9} {
		_, _, err := table.Beat(a.id(), a.chain.Beat(k), epoch.Add(time.Second))
		require.NoError(t, err)
	}
	newest, known := table.NewestBeat(a.id())
	require.True(t, known)
	require.Equal(t, a.chain.Beat(9), newest)
	require.True(t, Proves(&a.digest, newest))
}
