package reconcile

import (
	"errors"
	"fmt"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Bounds on the number of cells, of 16 bytes each, that a sketch keeps up to date. A change touches 8 cells at the minimum size and 14
// at the maximum, which takes 0.09 and 0.13 us (BenchmarkSketchUpkeep). 1,024 cells are enough for 600 differences. An exchange that
// needs more computes the further cells from all items, at 0.15 us per item and block (BenchmarkFurtherCells).
const (
	MinPrefix = 128
	MaxPrefix = 2048
)

// journalSize is how many changes of the set an exchange tolerates: 128 updates of owners between its start and its
// last block. Guess: enough for 1,000 updates a second at a round trip of 50 ms.
const journalSize = 256

// ErrChanged means that the set has changed too much since the View was taken. The exchange can continue with the list of hashes.
var ErrChanged = errors.New("set changed during the exchange")

// Sketch summarizes a set of items under one link's key. Items.Link creates it, and Items keeps it up to date.
type Sketch struct {
	items   *Items
	key     Key
	sum     uint64
	cells   []Cell
	hashes  []uint64 // indexed by item number
	table   table    // finds item numbers by hash
	journal [journalSize]change
	changes uint64 // made so far; the newest is in journal[(changes-1) % journalSize]

	outdated []uint32 // numbers of replaced items, for which the fields above still describe the old item
}

// maxOutdated is how many replaced items a sketch defers. It keeps the search in them short (guess).
const maxOutdated = 64

// outdate records that the item of number has been replaced.
func (k *Sketch) outdate(number uint32) {
	if slices.Contains(k.outdated, number) {
		return
	}
	if k.outdated = append(k.outdated, number); len(k.outdated) == maxOutdated {
		k.refresh()
	}
}

// refresh takes in the replaced items. Every method that depends on the current set calls it first.
func (k *Sketch) refresh() {
	for _, number := range k.outdated {
		k.remove(number)
		k.add(number)
	}
	k.outdated = k.outdated[:0]
}

type change struct {
	hash uint64
	n    uint8 // 1 if added, 255 if removed
}

// Fingerprint returns a value that is equal for equal sets under the same key. Different sets collide with probability 2^-64.
func (k *Sketch) Fingerprint() uint64 {
	k.refresh()
	return k.sum
}

// Len returns the number of items.
func (k *Sketch) Len() int { return len(k.hashes) }

// add adds the item with the given number, which must be a free index of hashes or its length.
func (k *Sketch) add(number uint32) {
	hash := k.key.hash(&k.items.items[number])
	if int(number) == len(k.hashes) {
		k.hashes = append(k.hashes, hash)
	} else {
		k.hashes[number] = hash
	}
	k.table.insert(k.hashes, number)
	k.sum += hash
	k.change(hash, 1)
}

func (k *Sketch) remove(number uint32) {
	hash := k.hashes[number]
	k.table.remove(k.hashes, number)
	k.sum -= hash
	k.change(hash, 255)
}

func (k *Sketch) change(hash uint64, n uint8) {
	sum(k.cells, 0, hash, n)
	k.journal[k.changes%journalSize] = change{hash, n}
	k.changes++
}

// renumberLast moves the last item to the free number to. If to is the last number, it only removes that number.
func (k *Sketch) renumberLast(to uint32) {
	last := uint32(len(k.hashes) - 1)
	if to != last {
		k.hashes[to] = k.hashes[last]
		k.table.renumber(k.hashes, last, to)
	}
	k.hashes = k.hashes[:last]
}

// shrink releases the memory of removed hashes.
func (k *Sketch) shrink() {
	k.hashes, k.table = slices.Clone(k.hashes), table{seed: k.table.seed}
	for number := range k.hashes {
		k.table.insert(k.hashes, uint32(number))
	}
}

// block returns cells from..from+n-1. Beyond the cached prefix, that costs a walk over from+n cells for every item.
func (k *Sketch) block(from, n int) []Cell {
	k.refresh()
	cells := make([]Cell, n)
	kept := 0
	if from < len(k.cells) {
		kept = copy(cells, k.cells[from:])
	}
	if kept < n {
		for _, hash := range k.hashes {
			sum(cells[kept:], from+kept, hash, 1)
		}
	}
	return cells
}

// Hash returns the hash of item, which need not be in the set.
func (k *Sketch) Hash(item *wire.Item) uint64 { return k.key.hash(item) }

// Items returns the items with the given hashes, sorted by owner and without duplicates. Hashes that are not in the set are skipped.
func (k *Sketch) Items(hashes []uint64) []wire.Item { return k.items.sorted(k.numbers(hashes)) }

// numbers returns the numbers of the items with the given hashes. It skips unknown hashes.
func (k *Sketch) numbers(hashes []uint64) []uint32 {
	k.refresh()
	numbers := make([]uint32, 0, min(len(hashes), len(k.hashes)))
	for _, hash := range hashes {
		if number, held := k.table.find(k.hashes, hash); held {
			numbers = append(numbers, number)
		}
	}
	return numbers
}

// Compare returns the same result as the function Compare on the two full sets, given only their differences. theirs lists the items
// that only the other side has, sorted by owner and without duplicates. hashes identifies the items that only this side has.
func (k *Sketch) Compare(theirs []wire.Item, hashes []uint64) Difference {
	ours := k.numbers(hashes)
	for _, item := range theirs {
		if number, held := k.items.numbers[item.Owner]; held {
			ours = append(ours, number)
		}
	}
	return Compare(k.items.sorted(ours), theirs)
}

// View yields, block by block, the cells of a sketch as they were when an exchange began.
type View struct {
	sketch  *Sketch
	changes uint64 // Sketch.changes when the View was taken
	sent    int
	blocks  int
	limit   int
}

// View starts an exchange between sets of ours and theirs items. The sizes must be those in the two hellos, because they determine the
// limit on cells.
func (k *Sketch) View(ours, theirs uint64) *View {
	k.refresh()
	return &View{sketch: k, changes: k.changes, limit: limit(ours, theirs)}
}

// limit returns the most cells that an exchange may use. At that point, the larger set's list of hashes is far cheaper.
func limit(ours, theirs uint64) int {
	return int(min(max(2*min(max(ours, theirs), MaxCells), FirstBlock), MaxCells))
}

// leastBlock returns the minimum size of the block that follows sent cells. Blocks beyond the cached prefix must be
// large, because each costs a pass over all items.
func leastBlock(sent int) int {
	if sent < MaxPrefix {
		return FirstBlock / 2
	}
	return sent / 4
}

// Cells returns the next n cells. The cost is proportional to n, plus the number of items for cells beyond the maintained prefix. The
// error wraps ErrChanged, or wire.ErrMalformed if a Decoder would not request n cells.
func (v *View) Cells(n int) ([]Cell, error) {
	left := v.limit - v.sent
	if n > min(left, MaxBlock) || n < min(left, leastBlock(v.sent)) || n <= 0 || v.blocks == MaxBlocks {
		return nil, fmt.Errorf("%w: block of %d cells after %d of at most %d in %d blocks", wire.ErrMalformed, n, v.sent, v.limit, v.blocks)
	}
	k := v.sketch
	k.refresh()
	if k.changes-v.changes > journalSize {
		return nil, fmt.Errorf("%w: %d changes", ErrChanged, k.changes-v.changes)
	}
	cells := k.block(v.sent, n)
	for i := v.changes; i != k.changes; i++ {
		c := k.journal[i%journalSize]
		sum(cells, v.sent, c.hash, -c.n)
	}
	v.sent += n
	v.blocks++
	return cells, nil
}
