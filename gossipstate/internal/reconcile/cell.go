package reconcile

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	CellBytes  = wire.CellBytes     // size of one encoded cell
	FirstBlock = 8                  // cells in the first block of an exchange; usually enough for 4 differences
	MaxCells   = 2 * wire.MaxOwners // cells per exchange
	MaxBlock   = 16384              // cells per block: 192 KiB, which fits in a frame
	MaxBlocks  = 32                 // blocks per exchange
)

// Cell summarizes the items that map to it; the paper calls it a coded symbol. The zero Cell contains no items.
type Cell struct {
	Xor   uint64 // xor of the item hashes
	Check uint32 // xor of their checks
	Count uint8  // number of items, mod 256; see the package comment
}

// EncodeCells encodes one block.
func EncodeCells(cells []Cell) []byte {
	b := make([]byte, 0, CellBytes*len(cells))
	for _, c := range cells {
		b = appendHash(b, c.Xor)
		b = binary.BigEndian.AppendUint32(b, c.Check)
		b = append(b, c.Count)
	}
	return b
}

// DecodeCells decodes one block of 1..MaxBlock cells. Errors wrap wire.ErrMalformed or wire.ErrTooLarge.
func DecodeCells(b []byte) ([]Cell, error) {
	switch n := len(b) / CellBytes; {
	case n > MaxBlock:
		return nil, fmt.Errorf("%w: %d cells, the limit is %d", wire.ErrTooLarge, n, MaxBlock)
	case n == 0 || len(b)%CellBytes != 0:
		return nil, fmt.Errorf("%w: cells in %d bytes", wire.ErrMalformed, len(b))
	}
	cells := make([]Cell, len(b)/CellBytes)
	for i := range cells {
		c := b[i*CellBytes:]
		cells[i] = Cell{hashOf(c), binary.BigEndian.Uint32(c[hashBytes:]), c[hashBytes+4]}
	}
	return cells, nil
}

// add adds an item with the given hash and check to c if n is 1, and removes it if n is 255.
func (c *Cell) add(hash uint64, check uint32, n uint8) {
	c.Xor ^= hash
	c.Check ^= check
	c.Count += n
}

// walk iterates in order over the cells that contain an item. The item's hash is its seed.
type walk struct {
	state uint64
	cell  int64
}

// walkOf returns an item's check and its walk, which starts at cell 0. That cell contains every item.
func walkOf(hash uint64) (w walk, check uint32) {
	w.state = hash
	return w, uint32(w.random() >> 32)
}

// checkOf returns the checksum of an item's hash.
func checkOf(hash uint64) uint32 {
	_, check := walkOf(hash)
	return check
}

// random is splitmix64. Source: Steele, Lea, Flood, "Fast Splittable Pseudorandom Number Generators", 2014.
func (w *walk) random() uint64 {
	w.state += 0x9e3779b97f4a7c15
	z := w.state
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// next advances to the item's next cell. From cell i, the step exceeds g with probability ((i+1.5) / (i+1.5+g))^2,
// which is the paper's inverse transform for the density 1 / (1 + i/2). Each operation is exact or correctly rounded,
// and none can become a fused multiply-add, so every machine and language computes the same cells.
func (w *walk) next() {
	u := float64(w.random()>>12) + 0.5 // uniform in (0, 2^52)
	w.cell += 1 + int64((float64(w.cell)+1.5)*((1<<26)/math.Sqrt(u)-1))
}

// sum adds (n is 1) or removes (n is 255) an item in cells, whose first element is cell number from.
func sum(cells []Cell, from int, hash uint64, n uint8) {
	w, check := walkOf(hash)
	for w.cell < int64(from) {
		w.next()
	}
	for end := int64(from + len(cells)); w.cell < end; w.next() {
		cells[w.cell-int64(from)].add(hash, check, n)
	}
}
