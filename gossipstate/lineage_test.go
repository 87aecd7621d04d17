package gossipstate

import (
	"encoding/hex"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// generationAt is the generation of a process that starts at that time.
func generationAt(start time.Time) Generation { return Generation(start.Unix()) << 16 }

// next is the digest that follows d in generation.
func next(d Digest, generation Generation) Digest {
	return Digest{Generation: generation, Version: d.Version + 1, Lineage: continueLineage(&d, &Digest{Generation: generation})}
}

// The example of PROTOCOL.md.
func TestTheEncodingOfALineage(t *testing.T) {
	first := next(Digest{}, 1000)
	require.Equal(t, "0000", hex.EncodeToString([]byte(first.Lineage)))
	first.Version = 5
	second := next(first, 1200)
	second.Version = 300
	third := next(second, 1300)
	require.Equal(t, "0000e80705c801ac02", hex.EncodeToString([]byte(third.Lineage)))

	require.True(t, Includes(&third, 1000, 5))
	require.False(t, Includes(&third, 1000, 6))
	require.False(t, Includes(&third, 1100, 1))
	require.True(t, Includes(&third, 1300, 301))
	require.False(t, Includes(&third, 1300, 302))
}

func TestADigestWithoutAValidLineageIncludesAllEarlierGenerations(t *testing.T) {
	for _, malformed := range []string{"", "00", "0080", "000005", "00000005", "ffffffffffffffffff0101", "0100ffffffffffffffffff0101"} {
		b, err := hex.DecodeString(malformed)
		require.NoError(t, err)
		d := Digest{Generation: 7, Version: 1, Lineage: wire.Lineage(b)}
		require.True(t, Includes(&d, 6, math.MaxUint64), malformed)
		upgraded := next(d, 9)
		require.True(t, Includes(&upgraded, 6, 99), malformed)
		require.False(t, Includes(&upgraded, 7, 2), malformed)
	}
}

func TestALineageStopsListingGenerationsThatEndedLongAgo(t *testing.T) {
	var d Digest
	for week := range 100 {
		d = next(d, generationAt(testStart.Add(time.Duration(week)*7*24*time.Hour)))
	}
	l, ok := parseLineage(d.Lineage)
	require.True(t, ok)
	require.Len(t, l.ancestors, 5)
	require.True(t, Includes(&d, generationAt(testStart), 1))

	restored := next(d, d.Generation+generationAt(time.Unix(0, 0).Add(365*24*time.Hour)))
	require.False(t, Includes(&restored, d.Generation, d.Version+1), "a snapshot of any age shows where it ends")
	require.False(t, Includes(&restored, d.Generation+1, 1))
}

func TestTheLargestDigestWithALineageIsWithinTheLimit(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := Digest{}
		for range rapid.IntRange(1, 40).Draw(t, "starts") {
			before := d
			d = next(d, d.Generation+Generation(rapid.Uint64Range(1, 1<<uint(rapid.IntRange(1, 56).Draw(t, "bits"))).Draw(t, "step")))
			require.True(t, before.Version == 0 || Includes(&d, before.Generation, before.Version))
			d.Version += Version(rapid.Uint64Range(0, 1<<56).Draw(t, "writes"))
		}
		require.LessOrEqual(t, len(d.Lineage), maxLineage)
	})
	const high = 1<<49 - 1 // 17 years of a million commits a second
	largest := Digest{
		Generation: math.MaxUint64, Version: high, Floor: high, Entries: wire.MaxEntries, Bytes: wire.MaxBytes,
		Status: wire.Leaving, Lineage: wire.Lineage(strings.Repeat("l", maxMembersLineage)), Rewritten: high, Lowered: high,
		BeatAnchor: wire.Anchor{1}, BeatT0: high,
		BeatInterval: wire.MaxBeatInterval, BeatLength: wire.MaxBeats, BeatStrands: wire.Anchors(strings.Repeat("s", 15*16)),
	}
	decoded, err := wire.UnmarshalDigest(wire.MarshalDigest(&largest))
	require.NoError(t, err)
	require.Equal(t, largest, decoded)
}

func TestALineageFieldOfAnotherWireTypeIsSkipped(t *testing.T) {
	d, err := wire.UnmarshalDigest(append(wire.MarshalDigest(&Digest{Generation: 1, Version: 1}), 14<<3, 7))
	require.NoError(t, err)
	require.Empty(t, d.Lineage)
}

func FuzzLineage(f *testing.F) {
	f.Add([]byte{0, 0, 0xe8, 7, 5}, []byte{1, 2, 3, 4}, uint64(1200))
	f.Fuzz(func(t *testing.T, a, b []byte, generation uint64) {
		ours := Digest{Generation: Generation(max(generation, 2)), Version: 9, Lineage: wire.Lineage(a)}
		theirs := Digest{Generation: ours.Generation / 2, Version: 7, Lineage: wire.Lineage(b)}
		ours.Lineage = mergeLineages(&ours, &theirs)
		_, ok := parseLineage(ours.Lineage)
		require.True(t, ok)
		require.LessOrEqual(t, len(ours.Lineage), maxLineage)
		require.True(t, Includes(&ours, theirs.Generation, theirs.Version))
	})
}
