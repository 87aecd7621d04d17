package fleet

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// RingRead is one node's view of the ring at the end of a step.
type RingRead struct {
	Step    int
	Node    string
	Members map[string]bool // whether each member is up
}

// CheckRing verifies that the ring routes to exactly the running nodes that have joined it, and that retired nodes have left it.
func (h *History) CheckRing(r RingRead) error {
	var errs []error
	for _, member := range h.Ring {
		if !r.Members[member] && !h.lastIncident(member, r.Step).down() {
			errs = append(errs, fmt.Errorf("the ring on %s does not route to %s", r.Node, member))
		}
	}
	for _, member := range slices.Sorted(maps.Keys(r.Members)) {
		switch last := h.lastIncident(member, r.Step); {
		case last.Kind == Retired || !slices.Contains(h.Ring, member):
			errs = append(errs, fmt.Errorf("the ring on %s lists %s, which is retired or never joined", r.Node, member))
		case last.Kind == Failed && r.Members[member]:
			errs = append(errs, fmt.Errorf("the ring on %s routes to %s, which failed in step %d", r.Node, member, last.Step))
		}
	}
	return errors.Join(errs...)
}

// DeathRun is a run of a handler for the death of a member.
type DeathRun struct {
	Step    int
	Node    string
	Started int // the step in which the node's process started
	Member  string
}

// CheckDeaths verifies that no handler ran for a death that was settled before its node started.
func (h *History) CheckDeaths() error {
	var errs []error
	for _, r := range h.DeathRuns {
		before := h.lastIncident(r.Member, r.Started-1)
		returned := func(i Incident) bool {
			return i.Node == r.Member && i.Kind == Returned && before.Step < i.Step && i.Step <= r.Step
		}
		if before.down() && !slices.ContainsFunc(h.Incidents, returned) {
			errs = append(errs, fmt.Errorf("%s, started in step %d, ran its handler for the old death of %s in step %d",
				r.Node, r.Started, r.Member, before.Step))
		}
	}
	return errors.Join(errs...)
}
