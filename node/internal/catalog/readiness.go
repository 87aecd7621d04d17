// This file makes the readiness of a node that serves the catalog to other software depend on that catalog.

package catalog

import (
	"context"

	"github.com/p2pnode/p2pnode/gossipstate/service/live"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// Readiness adds a check that fails while lookups do. It does nothing unless the node has a DNS or Consul listener.
func Readiness(s *live.Services, hasListener bool) feature.Feature {
	if !hasListener {
		return feature.Feature{}
	}
	check := func(_ context.Context, r *feature.Report) error {
		c := feature.Check{Name: "catalog", Status: feature.CheckOK, Detail: "lookups of services are answered"}
		if _, err := s.Catalog(); err != nil {
			c.Status, c.Detail, c.Hint = feature.CheckFail, err.Error(), "check that another member is running and reachable"
		}
		r.Add(c)
		return nil
	}
	return feature.Feature{Ready: check, Report: check}
}
