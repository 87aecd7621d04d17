package reconcile

import (
	"fmt"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Decoder computes the symmetric difference of two sets from their cells. Create one with NewDecoder. It is not safe for concurrent use.
// Whatever the peer sends, a Decoder accepts at most MaxCells cells and finds no more items than it has cells.
type Decoder struct {
	ours, theirs uint64  // the sizes of the two sets
	cells        []Cell  // our cells minus theirs, with the found items removed
	blocks       int     // number of blocks received
	found        []found // in the order found
	pure         []int32 // cells that may contain exactly one item
	spread       float64 // see Estimate
	done, lost   bool    // lost: the cells are inconsistent with any two sets
	onlyOurs     []uint64
	onlyTheirs   []uint64
}

// found is an item that only one side has.
type found struct {
	walk // positioned at the item's first cell that has not been received yet
	hash uint64
	n    uint8 // 1 if only we have it, 255 if only the peer does
}

// NewDecoder starts an exchange between sets of ours and theirs items, as stated in the two hellos. The sizes affect only the choice of
// steps.
func NewDecoder(ours, theirs uint64) *Decoder {
	const most = 1 << 32 // the peer's number is untrusted
	return &Decoder{ours: min(ours, most), theirs: min(theirs, most)}
}

// Add takes the next block of cells of both sets and decodes as much as possible. Its cost is linear in the size of the block and in the
// items found, each of which touches a few cells. Errors wrap wire.ErrMalformed or wire.ErrTooLarge and leave d unchanged.
func (d *Decoder) Add(ours, theirs []Cell) error {
	switch {
	case len(ours) != len(theirs):
		return fmt.Errorf("%w: %d cells, not %d", wire.ErrMalformed, len(theirs), len(ours))
	case len(d.cells)+len(ours) > MaxCells:
		return fmt.Errorf("%w: over %d cells", wire.ErrTooLarge, MaxCells)
	case d.done || d.lost:
		return nil
	}
	from := len(d.cells)
	d.blocks++
	d.cells = slices.Grow(d.cells, len(ours))
	for i := range ours {
		c := Cell{ours[i].Xor ^ theirs[i].Xor, ours[i].Check ^ theirs[i].Check, ours[i].Count - theirs[i].Count}
		d.observe(len(d.cells), c.Count)
		d.cells = append(d.cells, c)
	}
	for i := range d.found {
		d.take(&d.found[i])
	}
	for i := from; i < len(d.cells); i++ {
		d.look(i)
	}
	d.peel()
	d.finish()
	return nil
}

// take removes f from the received cells, starting at the position of its walk.
func (d *Decoder) take(f *found) {
	for check := checkOf(f.hash); f.cell < int64(len(d.cells)); f.next() {
		d.cells[f.cell].add(f.hash, check, -f.n)
		d.look(int(f.cell))
	}
}

// look queues cell i for peeling if it may contain exactly one item.
func (d *Decoder) look(i int) {
	if d.isPure(i) {
		d.pure = append(d.pure, int32(i))
	}
}

func (d *Decoder) isPure(i int) bool {
	c := &d.cells[i]
	return (c.Count == 1 || c.Count == 255) && checkOf(c.Xor) == c.Check
}

// peel repeatedly takes an item that is alone in a cell, and removes it from all its cells.
//
// Each item empties its cell, so the cells of two real sets yield no more items than there are cells. That bound also stops forged
// cells, from which an item could be peeled forever.
func (d *Decoder) peel() {
	for len(d.pure) > 0 {
		i := int(d.pure[len(d.pure)-1])
		d.pure = d.pure[:len(d.pure)-1]
		if !d.isPure(i) {
			continue
		}
		if len(d.found) == len(d.cells) {
			d.lost, d.pure = true, nil
			return
		}
		c := d.cells[i]
		f := found{hash: c.Xor, n: c.Count}
		f.walk, _ = walkOf(f.hash)
		d.take(&f)
		d.found = append(d.found, f)
	}
}

// finish checks whether decoding is complete: all cells are empty, and no item was found twice.
func (d *Decoder) finish() {
	if slices.ContainsFunc(d.cells, func(c Cell) bool { return c != Cell{} }) {
		return
	}
	var all []uint64
	for _, f := range d.found {
		all = append(all, f.hash)
		if f.n == 1 {
			d.onlyOurs = append(d.onlyOurs, f.hash)
		} else {
			d.onlyTheirs = append(d.onlyTheirs, f.hash)
		}
	}
	slices.Sort(all)
	if len(slices.Compact(all)) < len(d.found) {
		d.lost, d.onlyOurs, d.onlyTheirs = true, nil, nil
		return
	}
	slices.Sort(d.onlyOurs)
	slices.Sort(d.onlyTheirs)
	d.done = len(d.cells) > 0
}

// Done reports whether the difference is fully decoded.
func (d *Decoder) Done() bool { return d.done }

// Ours returns the sorted hashes of the items that only this side has. It is empty until d is done.
func (d *Decoder) Ours() []uint64 { return d.onlyOurs }

// Theirs returns the sorted hashes of the items that only the other side has. It is empty until d is done.
func (d *Decoder) Theirs() []uint64 { return d.onlyTheirs }
