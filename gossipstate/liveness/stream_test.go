package liveness

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// talk returns a beat stream from 'm' to 'n', and what 'm' sends about itself.
func talk(t *testing.T) (*Table, *Stream, *Own) {
	table, err := New(DefaultConfig(), id('m'), epoch)
	require.NoError(t, err)
	return table, &Stream{}, &Own{Chain: NewChain(id('m'), 1, [16]byte{1}, 100), Beat: 1, Digest: wire.SignedDigest{Digest: []byte("first")}}
}

func TestAFrameCarriesOnlyNewData(t *testing.T) {
	table, s, own := talk(t)
	fingerprints := []uint64{7}
	first := s.Frame(table, id('n'), own, &wire.BeatHello{}, fingerprints, epoch)
	require.Equal(t, &wire.BeatFrame{
		Hello: &wire.BeatHello{}, Digest: &own.Digest, Beats: []wire.Beat{own.Chain.Beat(1)}, Fingerprints: fingerprints,
	}, first)
	require.Equal(t, &wire.BeatFrame{}, s.Frame(table, id('n'), own, nil, fingerprints, epoch), "no beat is due")

	own.Beat = 3
	require.Equal(t, []wire.Beat{own.Chain.Beat(3)}, s.Frame(table, id('n'), own, nil, fingerprints, epoch).Beats, "the newest alone")

	s.Lacking([]uint32{own.Chain.Anchor().Name() + 1}, own.Chain)
	require.Nil(t, s.Frame(table, id('n'), own, nil, fingerprints, epoch).Digest, "another's")
	s.Lacking([]uint32{own.Chain.Anchor().Name()}, own.Chain)
	again := s.Frame(table, id('n'), own, nil, fingerprints, epoch)
	require.Equal(t, &own.Digest, again.Digest)
	require.Equal(t, []wire.Beat{own.Chain.Beat(3)}, again.Beats, "with its newest beat")

	own.Chain, own.Digest = NewChain(id('m'), 1, [16]byte{2}, 100), wire.SignedDigest{Digest: []byte("second")}
	own.Beat = 1
	next := s.Frame(table, id('n'), own, nil, fingerprints, epoch)
	require.Equal(t, &own.Digest, next.Digest, "before the first beat under its anchor")
	require.Len(t, next.Beats, 1)
}

func TestBeatsWithTheOwnAnchorNameAreNotRelayed(t *testing.T) {
	table, s, own := talk(t)
	namesake, other := wire.Beat{Anchor: own.Chain.Anchor().Name(), Index: 9}, wire.Beat{Anchor: 1, Index: 9}
	for _, b := range []wire.Beat{namesake, other} {
		s.AnswerBeat(&wire.BeatProbe{Anchor: b.Anchor}, &b)
	}
	require.Equal(t, []wire.Beat{own.Chain.Beat(1), other}, s.Frame(table, id('n'), own, nil, nil, epoch).Beats)
}

func TestFingerprintsAreSentOnlyWhenChanged(t *testing.T) {
	table, s, own := talk(t)
	var neighbour Stream
	require.Nil(t, neighbour.Fingerprints(&wire.BeatFrame{Hello: &wire.BeatHello{Topics: []string{"members", "main"}}}))
	neighbour.Announced(own.Chain.Anchor())
	for _, step := range []struct {
		name            string
		beat            uint32
		has, sent, seen []uint64
	}{
		{"the first", 1, []uint64{7, 8}, []uint64{7, 8}, []uint64{7, 8}},
		{"the same", 2, []uint64{7, 8}, nil, []uint64{7, 8}},
		{"a change between beats", 2, []uint64{7, 9}, nil, nil},
		{"the beat after it", 3, []uint64{7, 9}, []uint64{7, 9}, []uint64{7, 9}},
		{"the same again", 4, []uint64{7, 9}, nil, []uint64{7, 9}},
		{"too few", 5, []uint64{1}, []uint64{1}, []uint64{7, 9}},
	} {
		own.Beat = step.beat
		f := s.Frame(table, id('n'), own, nil, step.has, epoch)
		require.Equal(t, step.sent, f.Fingerprints, step.name)
		require.Equal(t, step.seen, neighbour.Fingerprints(f), step.name)
	}
	relayed := NewChain(id('x'), 1, [16]byte{3}, 100).Beat(5)
	require.Nil(t, neighbour.Fingerprints(&wire.BeatFrame{Beats: []wire.Beat{relayed}}), "another's beat")
}

func TestAProbeIsAnsweredByANewerBeatOrByADial(t *testing.T) {
	table, s, own := talk(t)
	b := NewChain(id('x'), 1, [16]byte{3}, 100).Beat(5)
	for name, c := range map[string]struct {
		probe wire.BeatProbe
		beat  *wire.Beat
		known bool
	}{
		"a newer beat":     {wire.BeatProbe{Owner: id('x'), Anchor: b.Anchor, Index: 4}, &b, true},
		"the same beat":    {wire.BeatProbe{Owner: id('x'), Anchor: b.Anchor, Index: 5}, &b, false},
		"of another chain": {wire.BeatProbe{Owner: id('x'), Anchor: b.Anchor + 1, Index: 4}, &b, false},
		"no beat":          {wire.BeatProbe{Owner: id('x')}, nil, false},
	} {
		known, room := s.AnswerBeat(&c.probe, c.beat)
		require.True(t, room, name)
		require.Equal(t, c.known, known, name)
		require.Equal(t, c.known, s.Waits(), name)
		if f := s.Frame(table, id('n'), own, nil, nil, epoch); known {
			require.Contains(t, f.Beats, b)
		}
	}
	require.True(t, s.Answer(id('x'), true))
	require.Equal(t, []wire.BeatAnswer{{Owner: id('x'), Reached: true}}, s.Frame(table, id('n'), own, nil, nil, epoch).Answers)
	require.False(t, s.Waits())
}

// A neighbour that sends many probes gets no more answers than fit in a frame.
func TestStreamQueuesAtMostOneFrameOfAnswers(t *testing.T) {
	table, s, own := talk(t)
	b := NewChain(id('x'), 1, [16]byte{3}, 100).Beat(5)
	for i := range 2 * wire.MaxFrameProbes {
		_, room := s.AnswerBeat(&wire.BeatProbe{Anchor: b.Anchor}, &b)
		require.Equal(t, 2*i < wire.MaxFrameProbes, room)
		require.Equal(t, 2*i+1 < wire.MaxFrameProbes, s.Answer(id('x'), false))
		require.Equal(t, i < wire.MaxFrameProbes, s.Ask(wire.BeatProbe{Owner: id('x')}))
		s.Lacks(uint32(i))
	}
	f := s.Frame(table, id('n'), own, nil, nil, epoch)
	require.Len(t, f.Answers, wire.MaxFrameProbes/2)
	require.Len(t, f.Beats, 1+wire.MaxFrameProbes/2)
	require.Len(t, f.Probes, wire.MaxFrameProbes)
	require.Len(t, f.Unknown, maxUnknown)
	_, err := wire.UnmarshalBeatFrame(wire.MarshalBeatFrame(f))
	require.NoError(t, err)
}

func TestNeighboursSyncAfterFingerprintsDifferForHalfAnInterval(t *testing.T) {
	_, s, _ := talk(t)
	const interval = 700 * time.Millisecond
	require.False(t, s.Compared(false, interval, epoch), "a rumor may be under way")
	require.False(t, s.Compared(false, interval, epoch.Add(interval/2)))
	require.True(t, s.Compared(false, interval, epoch.Add(interval)))
	require.False(t, s.Compared(true, interval, epoch.Add(2*interval)))
	require.False(t, s.Compared(false, interval, epoch.Add(3*interval)), "a difference anew")
}

func TestTheLastExcessNeighbourIsKeptLongest(t *testing.T) {
	var s Surplus
	now, rng := time.Unix(1, 0), rand.New(rand.NewPCG(1, 2))
	after := func(d time.Duration, spare int) bool {
		now = now.Add(d)
		return s.Due(spare, now, rng)
	}
	require.False(t, after(0, 1))
	require.False(t, after(lastSparePause-1, 1))
	require.True(t, after(0, 2), "a second one does not wait for the pause of the first")

	require.False(t, after(0, 1))
	require.False(t, after(time.Hour, 0))
	require.False(t, after(time.Hour, 1), "the pause restarts")
	require.True(t, after(2*lastSparePause, 1))
}
