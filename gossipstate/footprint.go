package gossipstate

const (
	// copyFootprint is what it takes to know an owner on one topic, in bytes: its signed digest, and its places in sketches and in
	// the member table. Measured: 0.4 KiB here, 0.2 KiB in the sketches, 1.2 KiB in the table, which holds it once for all topics.
	copyFootprint = 3 << 9
	// strandCopies is how often the anchors of a long beat chain are held besides: as signed, decoded, and in the member table.
	strandCopies = 3
	// entryFootprint is what an entry takes beside its key and value, in bytes. Measured: BenchmarkMemory.
	entryFootprint = 300
)

// Footprint is about how much memory the state of an owner takes when it is as d says, in bytes. It is known before any of that
// state has come: owners sign how many entries they have, and of what size.
func Footprint(d *Digest) int { return footprint(1, len(d.BeatStrands), int(d.Entries), int(d.Bytes)) }

// Footprint is about how much memory all that is held takes, in bytes: the sum over the owners.
func (s *State) Footprint() int { return footprint(len(s.owners), s.strandBytes, s.entries, s.bytes) }

// Growth is how much the Footprint of s grows when the copy of d's owner becomes what d says, in bytes; negative when it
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
