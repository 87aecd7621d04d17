package nonce

import (
	"encoding/binary"
	"fmt"
	"math/bits"
)

// Cells is the partition of a job's range into Count cells, numbered from 0, whose lengths differ by at most 1. A worker leases and
// finishes whole cells.
type Cells struct {
	all   Range
	count uint64
}

// newCells splits r into the fewest cells of at most size numbers each. An empty range or a size of 0 gives no cells.
func newCells(r Range, size uint64) Cells {
	if r.Len() == 0 || size == 0 {
		return Cells{}
	}
	return Cells{all: r, count: ceilDiv(r.Len(), size)}
}

// Count returns the number of cells.
func (c Cells) Count() uint64 { return c.count }

// At returns the range of cell i, which must be below Count.
func (c Cells) At(i uint64) Range { return Range{Start: c.Bound(i), End: c.Bound(i + 1)} }

// Bound returns the first nonce of cell i: start + floor(i*length/count), computed with 128-bit intermediates.
func (c Cells) Bound(i uint64) uint64 {
	hi, lo := bits.Mul64(i, c.all.Len())
	q, _ := bits.Div64(hi, lo, c.count) // no panic: i <= count and length < 2^64, so hi < count
	return c.all.Start + q
}

// Limits on the size and number of cells.
const (
	// MaxCells is the maximum number of cells in a job: 4,096 for each of 256 workers.
	MaxCells = 1 << 20

	cellSeconds       = 1.5  // work per cell: little is lost if a worker dies, and there are few keys; guess
	minCellsPerWorker = 16   // so that a small job still spreads evenly
	maxCellsPerWorker = 4096 // so that a worker's done cells fit in a few segments

	// sureCells fit into the segments of one worker however scattered they are: below 100,000, a cell takes at most 6 bytes.
	sureCells = 1 << 15
)

// DefaultCell returns the cell size for a range of length numbers and workers that each try rate numbers per second. A cell is about 1.5
// s of work. It is made smaller if that would give fewer than 16 cells per worker, and larger if it would give more than 4,096 per
// worker or MaxCells in total. The result is at least 1. A workers value below 1 is treated as 1.
func DefaultCell(length uint64, workers int, rate float64) uint64 {
	n := uint64(max(workers, 1))
	size := uint64(min(max(rate*cellSeconds, 1), 1<<62))
	size = min(size, ceilDiv(length, minCellsPerWorker*n))
	size = max(size, ceilDiv(length, min(maxCellsPerWorker*n, MaxCells)))
	return max(size, 1)
}

// checkCellSize returns an error if size is not a valid cell size for r.
func checkCellSize(r Range, size uint64) error { return checkCell(r, size, MaxCells) }

// CheckNewCell returns an error if size is not a suitable cell size for a new job with the given number of workers. A worker can record
// only a limited number of done cells, and a job never ends if all its workers reach that limit. A job may therefore have at most 32,768
// cells, which any single worker can record, or 4,096 per worker if that is more.
func CheckNewCell(r Range, size uint64, workers int) error {
	return checkCell(r, size, min(max(sureCells, maxCellsPerWorker*uint64(max(workers, 1))), MaxCells))
}

func checkCell(r Range, size, most uint64) error {
	if size == 0 {
		return fmt.Errorf("cell size is 0, want at least 1")
	}
	if n := newCells(r, size).Count(); n > most {
		return fmt.Errorf("cell size %d cuts range %v into %d cells, at most %d: use %d or more", size, r, n, most, ceilDiv(r.Len(), most))
	}
	return nil
}

func ceilDiv(a, b uint64) uint64 {
	if a == 0 {
		return 0
	}
	return (a-1)/b + 1
}

// Parameters of the proof that a cell was scanned. A share is a nonce whose hash meets a target that is easier than the job's.
const (
	sharesPerCell = 16 // expected in a cell

)

// ShareTarget returns the largest hash that is a share of j. About 16 nonces of each cell meet it, or all if cells are no longer than that.
func (j *Job) ShareTarget() Target {
	var t Target
	for i := range t {
		t[i] = 0xff
	}
	if cells := j.Cells(); cells.shortest() > sharesPerCell {
		top, _ := bits.Div64(sharesPerCell*cells.count, 0, cells.all.Len())
		binary.BigEndian.PutUint64(t[:], top)
	}
	return t
}

// shortest returns the length of the shortest cell.
func (c Cells) shortest() uint64 { return c.all.Len() / max(c.count, 1) }

// MeanShares returns the number of shares that are expected in a cell.
func (c Cells) MeanShares() uint64 { return min(sharesPerCell, c.shortest()) }

// Index returns the cell that contains n, which must be in the range.
func (c Cells) Index(n uint64) uint64 {
	hi, lo := bits.Mul64(n-c.all.Start+1, c.count)
	q, rest := bits.Div64(hi, lo, c.all.Len())
	if rest == 0 {
		return q - 1
	}
	return q
}
