package lifetime

import (
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file encodes the report that two nodes exchange in a review; see PROTOCOL.md, section 12. For example:
//
//  1. Node B has a gap, and has refused a copy with an obsolete write. It syncs with C.
//  2. B sends a request: a Report with only its gaps and objections.
//  3. C answers with a Report of its own gaps, its copies, its marks and their exceptions.
//  4. B parses the answer, with a bound on the length of every list, and applies it (review.go).

const (
	// maxObjections is how many obsolete writes one report names. The others follow in later reviews.
	maxObjections = 16384
	// MaxReport is the longest encoded report, in bytes. It has room for all lists at their bounds.
	MaxReport = 4 << 20
)

// Report describes one node's state of a topic. A request has only gaps, objections, and as undecided the writes
// whose objections are in doubt.
type Report struct {
	// unadopted is set while values wait for the sender to adopt them, and partial if some pins are not listed.
	unadopted, partial bool

	gaps       []position
	objections []objection
	copies     []position
	marks      []mark
	undecided  []writeID
	orphans    []writeID // the pins that wait for adoption, and are values or hide one
	lagging    []wire.ID // the members that have recently been out of contact
}

// position names a state of an owner. The generation of a gap is 0.
type position struct {
	Owner      wire.ID
	Generation wire.Generation
	Version    wire.Version
}

// objection declares a write in an owner's copy obsolete.
type objection struct {
	Owner wire.ID
	Write writeID
}

// Encode returns the two flags as a byte each, and then each list as a count and that many rows.
func (r *Report) Encode() []byte {
	b, _ := binary.Append(nil, binary.BigEndian, []bool{r.unadopted, r.partial})
	b = appendRows(appendRows(appendRows(b, r.gaps), r.objections), r.copies)
	b = appendRows(appendRows(appendRows(b, r.marks), r.undecided), r.orphans)
	return appendRows(b, r.lagging)
}

// ParseReport decodes a report, and ignores what follows it. An error wraps wire.ErrMalformed or wire.ErrTooLarge.
func ParseReport(b []byte) (*Report, error) {
	if len(b) < 2 {
		return nil, fmt.Errorf("%w: report of %d bytes", wire.ErrMalformed, len(b))
	}
	r, rest := &Report{unadopted: b[0] != 0, partial: b[1] != 0}, b[2:]
	return r, cmp.Or(
		takeRows(&rest, &r.gaps, wire.MaxOwners), takeRows(&rest, &r.objections, maxObjections),
		takeRows(&rest, &r.copies, wire.MaxOwners), takeRows(&rest, &r.marks, maxMarks),
		takeRows(&rest, &r.undecided, maxExceptions), takeRows(&rest, &r.orphans, maxExceptions),
		takeRows(&rest, &r.lagging, wire.MaxOwners))
}

func appendRows[Row any](b []byte, rows []Row) []byte {
	b, err := binary.Append(binary.BigEndian.AppendUint32(b, uint32(len(rows))), binary.BigEndian, rows)
	if err != nil {
		panic(err) // Row has no fixed size
	}
	return b
}

func takeRows[Row any](b *[]byte, rows *[]Row, limit uint32) error {
	var count uint32
	head, err := binary.Decode(*b, binary.BigEndian, &count)
	switch {
	case count > limit:
		return fmt.Errorf("%w: list of %d rows, the limit is %d", wire.ErrTooLarge, count, limit)
	case err != nil, len(*b)-head < int(count)*binary.Size(new(Row)):
		return fmt.Errorf("%w: truncated list", wire.ErrMalformed)
	}
	*rows = make([]Row, count)
	size, err := binary.Decode((*b)[head:], binary.BigEndian, *rows)
	*b = (*b)[head+size:]
	return err
}

// MarkPartial keeps r from closing gaps and ending pins.
func (r *Report) MarkPartial() { r.partial = true }

// NewestMark returns the newest state of owner that the peer has a mark for, or zeros.
func (r *Report) NewestMark(owner wire.ID) (generation wire.Generation, version wire.Version) {
	for _, m := range r.marks {
		if m.Owner == owner && cmp.Or(cmp.Compare(m.Generation, generation), cmp.Compare(m.Version, version)) > 0 {
			generation, version = m.Generation, m.Version
		}
	}
	return generation, version
}
