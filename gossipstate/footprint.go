package gossipstate

const (
	// copyFootprint is the fixed memory cost of one owner on one topic, in bytes: its signed digest, and its entries in the sketches and
	// the member table. Measured: 0.4 KiB here, 0.2 KiB in the sketches, and 1.2 KiB in the member table, which all topics share.
	copyFootprint = 3 << 9
	// strandCopies is how many extra copies of a long beat chain's anchors are held: signed, decoded, and in the member
	// table.
	strandCopies = 3
	// entryFootprint is the memory of an entry apart from its key and value, in bytes. Measured: BenchmarkMemory.
	entryFootprint = 300
)

// Footprint estimates the memory, in bytes, that an owner's state takes at digest d. The estimate is available before any entries
// arrive, because the digest contains their number and size.
func Footprint(d *Digest) int { return footprint(1, len(d.BeatStrands), int(d.Entries), int(d.Bytes)) }

// Footprint estimates the memory, in bytes, that the state of all owners takes.
func (s *State) Footprint() int { return footprint(len(s.owners), s.strandBytes, s.entries, s.bytes) }

// Growth returns the change in s.Footprint, in bytes, if the copy of d's owner were moved to digest d. It is negative if the copy
// shrinks.
func (s *State) Growth(d *Digest) int {
	if held := s.owners[d.Owner]; held != nil {
		return Footprint(d) - Footprint(&held.digest)
	}
	return Footprint(d)
}

func footprint(owners, strandBytes, entries, bytes int) int {
	return owners*copyFootprint + strandBytes*strandCopies + entries*entryFootprint + bytes
}
