package fleet

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Instance is the history of one instance of a service. Its ID is unique in the fleet.
type Instance struct {
	ID      string
	Changes []*InstanceChange // the registration first; all on one node, one after the other
}

// InstanceChange is a request after which an instance has a status: healthy, failing, maintenance, or "" if it is deregistered.
type InstanceChange struct {
	Request
	Status string
}

// CatalogRead is one node's catalog at the end of a step.
type CatalogRead struct {
	Step     int
	Node     string
	Statuses map[string]string // by the instance's ID
}

// CheckCatalog verifies that each instance of a running node has the status that was last acknowledged, that those of failed nodes are
// out of service, and that there are no others.
func (h *History) CheckCatalog(r CatalogRead) error {
	var errs []error
	unknown := maps.Clone(r.Statuses)
	for _, i := range h.Instances {
		delete(unknown, i.ID)
		if allowed := h.allowedStatuses(i, r.Step); !slices.Contains(allowed, r.Statuses[i.ID]) {
			errs = append(errs, fmt.Errorf("the catalog on %s has instance %s of %s as %q, not one of %q",
				r.Node, i.ID, i.Changes[0].Node, r.Statuses[i.ID], allowed))
		}
	}
	for _, id := range slices.Sorted(maps.Keys(unknown)) {
		errs = append(errs, fmt.Errorf("the catalog on %s lists %s, which was never registered", r.Node, id))
	}
	return errors.Join(errs...)
}

func (h *History) allowedStatuses(i *Instance, step int) []string {
	allowed := []string{""}
	switch h.lastIncident(i.Changes[0].Node, step).Kind {
	case Retired:
		return allowed
	case Failed:
		return append(allowed, "dead", "left")
	}
	for _, c := range i.Changes {
		if h.binding(c.Request) {
			allowed = nil
		}
		allowed = append(allowed, c.Status)
	}
	return allowed
}
