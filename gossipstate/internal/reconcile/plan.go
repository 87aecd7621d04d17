package reconcile

import "math"

// Ask is the kind of the next step in an exchange.
type Ask uint8

const (
	AskCells  Ask = iota // request the other side's next cells
	AskHashes            // request the list of all its hashes
	SendItems            // send all local items, for the other side to compare with its own
)

func (a Ask) String() string {
	switch a {
	case AskCells:
		return "cells"
	case AskHashes:
		return "hashes"
	default:
		return "items"
	}
}

// Step is the next step of an exchange. For AskCells, Cells is the number of cells to request.
type Step struct {
	Ask   Ask
	Cells int
}

// The costs, in bytes, by which Next chooses a step.
const (
	itemBytes = 84  // size of an item in a frame
	tripBytes = 512 // the cost assigned to a round trip; guess
)

// Next returns the step that costs the fewest bytes. It is meaningful only until d is done.
func (d *Decoder) Next() Step {
	ours, theirs := float64(d.ours), float64(d.theirs)
	diff := d.Estimate()
	// The differing items that we have are sent in full, and the peer's are requested by hash.
	naming := itemBytes*min(ours, max(0, diff+ours-theirs)/2) + hashBytes*min(theirs, max(0, diff+theirs-ours)/2)
	step, cost := Step{Ask: AskHashes}, hashBytes*theirs+naming
	if n := d.block(diff); n > 0 && !d.lost {
		left := max(float64(n), cellsFor(diff)-float64(len(d.cells)))
		if c := CellBytes*left + naming; c < cost {
			step, cost = Step{Ask: AskCells, Cells: n}, c
		}
	}
	if itemBytes*ours <= cost+tripBytes {
		step = Step{Ask: SendItems}
	}
	return step
}

// block returns how many cells to request next if an estimated diff items differ, or 0 if no more are allowed.
//
// The estimate improves with the number of cells. So a block ends where decoding would succeed if the difference were
// one standard deviation smaller, and later blocks add a fourteenth each. That comes within 5 % of the cells needed, in
// 3 to 6 blocks (TestExchangeRequestsFewMoreCellsThanNeeded). A block beyond the cached prefix costs the peer a pass over all its
// items, so such a block is sized to succeed in most cases.
func (d *Decoder) block(diff float64) int {
	sent := len(d.cells)
	if d.blocks >= MaxBlocks {
		return 0
	}
	var n int
	switch deviation := math.Sqrt(2 / float64(max(sent, 1))); {
	case sent == 0:
		n = max(FirstBlock, int(cellsFor(diff))) // diff is the difference of the set sizes, a lower bound
	case cellsFor(diff*(1-deviation)) > MaxPrefix && sent < MaxPrefix/2:
		n = MaxPrefix/2 - sent // improve the estimate before requesting a large block
	case cellsFor(diff*(1-deviation)) > MaxPrefix:
		n = int(cellsFor(diff*(1+deviation/2))) - sent
	case d.blocks == 1 && sent == FirstBlock && cellsFor(diff*(1-deviation)) < 5*FirstBlock/2:
		n = FirstBlock
	default:
		n = max(int(cellsFor(diff*(1-deviation)))-sent, sent/14)
	}
	if d.blocks >= fineBlocks {
		n = max(n, sent/4) // few sets need this many blocks, so grow faster
	}
	return min(max(n, leastBlock(sent)), MaxBlock, limit(d.ours, d.theirs)-sent)
}

// fineBlocks is the number of blocks after which each adds at least a quarter more cells, so that the exchange ends
// soon. Guess: twice as many as a typical exchange needs.
const fineBlocks = 8

// cellsFor returns the number of cells that decodes diff items in about half of all cases. Fitted to TestCellsNeeded.
func cellsFor(diff float64) float64 { return min(1.33*diff+1.2*math.Sqrt(diff), MaxCells) }

// Estimate returns the approximate size of the symmetric difference. Before the first block, this is the difference of the set sizes.
// With n cells, its relative standard deviation is sqrt(2/n), or one half for 8 cells.
//
// If d items differ, cell i > 0 contains each with probability p = 2/(i+2), counting ours as +1 and theirs as -1. The counts thus have
// mean (ours-theirs)*p and variance d*p*(1-p), so their squared deviations estimate d.
func (d *Decoder) Estimate() float64 {
	diff := math.Abs(float64(d.ours) - float64(d.theirs))
	if d.done {
		return float64(len(d.found))
	}
	if n := len(d.cells); n > 1 {
		diff = max(diff, d.spread/float64(n-1))
	}
	return max(diff, 1)
}

// observe adds the count of cell i, ours minus theirs, to the estimate.
func (d *Decoder) observe(i int, count uint8) {
	if i == 0 {
		return
	}
	p := 2 / float64(i+2)
	mean := (float64(d.ours) - float64(d.theirs)) * p
	near := math.Round(mean) // the count is only known mod 256
	dev := float64(int8(count-uint8(int64(near)))) + near - mean
	d.spread += dev * dev / (p * (1 - p))
}
