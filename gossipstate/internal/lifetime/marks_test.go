package lifetime

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// These generations began at 100, 200, 300, 400 and 500 s.
const (
	settledGeneration wire.Generation = (iota + 1) * 100 << 16
	trimmedGeneration
	listedGeneration
	currentGeneration
	laterGeneration
)

// trimmedDigest has the floor 3. Its lineage lists only listedGeneration, up to version 10.
func trimmedDigest() *wire.Digest {
	var lineage []byte
	for _, n := range []wire.Generation{settledGeneration, trimmedGeneration - settledGeneration, listedGeneration - settledGeneration, 10} {
		lineage = binary.AppendUvarint(lineage, uint64(n))
	}
	return &wire.Digest{Generation: currentGeneration, Version: 20, Floor: 3, Lineage: wire.Lineage(lineage)}
}

func writeAt(key string, second uint64, g wire.Generation, v wire.Version) *sourced {
	entry := &wire.Entry{Key: key, Clock: 1, Written: second * 1000}
	return &sourced{gossipstate.Record{Entry: entry}, origin.Source{Generation: g, Version: v}}
}

// trimmedWriteAt returns a write from a later copy, whose lineage lists none of the generations of trimmedDigest.
func trimmedWriteAt(key string, second uint64, v wire.Version) *sourced {
	w := writeAt(key, second, laterGeneration, v)
	w.source.Trimmed = currentGeneration
	return w
}

func TestADroppedCopyCoversOnlyWritesThatItCanHaveHad(t *testing.T) {
	marks := marksOf(trimmedDigest(), 150_000, filterBit("held"))
	for name, c := range map[string]struct {
		write *sourced
		want  evidence
	}{
		"listed generation":               {writeAt("held", 150, listedGeneration, 10), certain},
		"listed generation, below floor":  {writeAt("absent", 350, listedGeneration, 3), certain},
		"reverted process, absent key":    {writeAt("absent", 150, listedGeneration, 10), noEvidence},
		"reverted process, newer write":   {writeAt("held", 350, listedGeneration, 10), noEvidence},
		"listed generation, lost version": {writeAt("held", 350, listedGeneration, 11), noEvidence},
		"settled generation, held key":    {writeAt("held", 150, settledGeneration, 4), certain},
		"settled generation, newer write": {writeAt("held", 151, settledGeneration, 4), noEvidence},
		"settled generation, absent key":  {writeAt("absent", 150, settledGeneration, 4), noEvidence},
		"settled generation, below floor": {writeAt("absent", 151, settledGeneration, 3), certain},
		"omitted generation":              {writeAt("held", 150, trimmedGeneration, 3), noEvidence},
		"trimmed source, held key":        {trimmedWriteAt("held", 150, 4), certain},
		"trimmed source, absent key":      {trimmedWriteAt("absent", 150, 4), noEvidence},
		"trimmed source, below floor":     {trimmedWriteAt("absent", 150, 3), certain},
		"trimmed source, newer write":     {trimmedWriteAt("held", 151, 3), noEvidence},
	} {
		require.Equal(t, c.want, coveredBy(marks, c.write), name)
	}
}

func TestAHeldCopyCoversOnlyWritesThatItCanHaveHad(t *testing.T) {
	for name, c := range map[string]struct {
		write     *sourced
		accounted bool
		want      evidence
	}{
		"settled generation, held key":       {writeAt("k", 150, settledGeneration, 4), true, certain},
		"settled generation, absent key":     {writeAt("k", 150, settledGeneration, 4), false, noEvidence},
		"settled generation, below floor":    {writeAt("k", 150, settledGeneration, 3), false, certain},
		"omitted generation":                 {writeAt("k", 150, trimmedGeneration, 3), true, noEvidence},
		"trimmed source, held key":           {trimmedWriteAt("k", 350, 10), true, certain},
		"trimmed source, absent key":         {trimmedWriteAt("k", 350, 10), false, noEvidence},
		"trimmed source, below floor":        {trimmedWriteAt("k", 350, 3), false, certain},
		"trimmed source, lost version":       {trimmedWriteAt("k", 350, 11), true, noEvidence},
		"trimmed source, version used again": {trimmedWriteAt("k", 401, 3), true, noEvidence},
	} {
		require.Equal(t, c.want, coveredBy(marksOfHeld(trimmedDigest(), c.accounted), c.write), name)
	}
}
