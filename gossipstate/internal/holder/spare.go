package holder

import (
	"strconv"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
)

// This file divides the memory that tombstones and overwritten values may take among their owners.

const (
	// Together they take at most 1/spareFraction of the smallest budget, and half of what live keys leave free. Guess.
	spareFraction = 4
	// minBudget is the lowest budget that another member can impose.
	minBudget = 1 << 20
)

// spareMemory implements lifetime.Node.Spare. An owner takes half of what the others have left, so the sum stays
// within the share however many owners there are, and whichever of them are away.
func (h *Holder) spareMemory(topic string) int {
	tombstones := 0
	for _, tt := range h.UserTopics() {
		tombstones += tt.State.Totals().Tombstones
	}
	budget, live := h.smallestBudget(topic), h.Footprint()-tombstones*lifetime.EntryFootprint
	for key, c := range h.memory.lacking {
		live += max(0, h.topics[key.Topic].State.Growth(&c.digest))
	}
	others := tombstones - len(h.topics[topic].State.Tombstones(h.Self))
	return (min(budget/spareFraction, (budget-live)/2) - others*lifetime.TombstoneBytes) / 2
}

// smallestBudget returns the smallest memory budget among the running holders of a topic that may write.
func (h *Holder) smallestBudget(topic string) int {
	smallest := h.memory.limit
	for _, item := range h.Members().State.Items() {
		if h.access.list.ReadOnly(item.Owner) || IsGone(h.Live.Status(item.Owner)) || h.Holding(item.Owner, topic) == Lacks {
			continue
		}
		_, rest, _ := strings.Cut(string(h.Described(item.Owner, keyLimits)), " "+featureMemory)
		digits, _, _ := strings.Cut(rest, " ")
		if kib, err := strconv.Atoi(digits); err == nil && kib < smallest>>10 {
			smallest = min(smallest, max(minBudget>>10, kib)<<10)
		}
	}
	return smallest
}
