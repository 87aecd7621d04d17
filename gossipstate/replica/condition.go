package replica

// This file identifies writes, and checks the condition of a conditional write.

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// WriteID identifies one write of a key, for WriteOptions.IfWrite. A clock does not: two nodes that write a key while they are apart
// can give it the same one. The ID is the same on every node, and does not change when another owner adopts the entry. It is never 0.
func (v Value) WriteID() uint64 {
	b := make([]byte, 0, 256)
	for _, n := range []uint64{uint64(v.Clock), uint64(v.Written.UnixMilli()), uint64(v.Expires.UnixMilli())} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	for _, text := range []string{string(cmp.Or(v.Author, v.Owner)), v.ContentType} {
		b = append(binary.AppendUvarint(b, uint64(len(text))), text...)
	}
	h := sha256.New()
	h.Write(b)
	h.Write(v.Value)
	return max(1, binary.BigEndian.Uint64(h.Sum(b[:0])))
}

// precondition holds WriteOptions.IfClock and IfWrite. The zero value always holds.
type precondition struct {
	clock *gossipstate.Clock
	write uint64
}

// checkCondition checks the first mutation against the visible state: want must hold, and an expired key cannot be deleted.
func (tt *topicState) checkCondition(want precondition, mutations []gossipstate.Mutation) error {
	m := &mutations[0]
	if want == (precondition{}) && !m.Delete {
		return nil
	}
	signed := tt.Signed(m.Key, tt.Self)
	rec := tt.State.Visible(signed)
	var have gossipstate.Clock
	if rec.Live() {
		have = rec.Entry.Clock
	}
	switch {
	case want.clock != nil && have != *want.clock:
		return &ConflictError{Key: m.Key, Have: have, Want: *want.clock}
	case want.write != 0 && (!rec.Live() || tt.value(rec).WriteID() != want.write):
		return &ConflictError{Key: m.Key, Have: have, Want: have}
	case m.Delete && !m.Withdraw && m.Clock == 0 && signed.Live() && !rec.Live():
		return fmt.Errorf("%w: %q", ErrNotFound, m.Key)
	}
	return nil
}
