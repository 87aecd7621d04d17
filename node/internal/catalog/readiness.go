// This file makes the readiness of a node that serves the catalog to other software depend on that catalog.

package catalog

import (
	"context"

	"github.com/p2pnode/p2pnode/gossipstate/service/live"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// NotSyncedHint explains to a user how to resolve live.ErrNotSynced.
const NotSyncedHint = "a first node on an empty disk waits 10 to 40 s for peers; any other must reach a member that admits it. " +
	"If all are gone for good, remove the bootstrap peers and run 'p2pnode access forget' for each member"

// Readiness adds a check that fails while lookups do. It does nothing unless the node has a DNS or Consul listener.
func Readiness(s *live.Services, hasListener bool) feature.Feature {
	if !hasListener {
		return feature.Feature{}
	}
	check := func(_ context.Context, r *feature.Report) error {
		c := feature.Check{Name: "catalog", Status: feature.CheckOK, Detail: "lookups of services are answered"}
		if _, err := s.Catalog(); err != nil {
			c.Status, c.Code, c.Detail, c.Hint = feature.CheckFail, "syncing", err.Error(), NotSyncedHint
		}
		r.Add(c)
		return nil
	}
	return feature.Feature{Ready: check, Report: check}
}
