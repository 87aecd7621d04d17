package fleet

import (
	"maps"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCatalogCheckerCatchesPlantedErrors(t *testing.T) {
	instance := func(id, node string, statusByStep ...string) *Instance {
		i := &Instance{ID: id}
		for step, status := range statusByStep {
			i.Changes = append(i.Changes, &InstanceChange{Request{Step: step, Node: node, Ack: Stored}, status})
		}
		return i
	}
	h := History{
		Incidents: []Incident{{2, "wiped", DiskLost}, {2, "dead", Failed}, {2, "retired", Retired}},
		Instances: []*Instance{
			instance("kept", "wiped", "healthy"), instance("removed", "wiped", "healthy", ""),
			instance("drained", "wiped", "healthy", "maintenance", ""), // the last request may be lost with the disk
			instance("crashed", "dead", "healthy"), instance("gone", "retired", "healthy"),
		},
	}
	good := map[string]string{"kept": "healthy", "drained": "maintenance", "crashed": "dead"}
	require.NoError(t, h.CheckCatalog(CatalogRead{Step: 3, Statuses: good}))
	for id, status := range map[string]string{"kept": "", "removed": "healthy", "drained": "healthy", "crashed": "healthy", "gone": "left", "stray": "healthy"} {
		bad := maps.Clone(good)
		bad[id] = status
		require.ErrorContains(t, h.CheckCatalog(CatalogRead{Step: 3, Statuses: bad}), id)
	}
}
