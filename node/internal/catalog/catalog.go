// Package catalog connects service discovery to a node: it runs the commands of checks, and reports readiness,
// problems and metrics.
package catalog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/gossipstate/service/live"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/program"
)

// Feature runs s and reports on it.
func Feature(s *live.Services) feature.Feature {
	return feature.Feature{
		Run:     s.Run,
		Report:  func(_ context.Context, r *feature.Report) error { report(s.Unpublished(), r); return nil },
		Metrics: func(_ context.Context, m *feature.Metrics) { metrics(s, m) },
	}
}

func report(unpublished error, r *feature.Report) {
	if unpublished == nil {
		return
	}
	p := feature.Fail("service-unpublished", "cannot publish this node's services: "+unpublished.Error(),
		"free disk space or quota, or remove instances; the node keeps retrying")
	if errors.Is(unpublished, live.ErrNotAllowed) {
		p = feature.Warn("service-unpublished", unpublished.Error(),
			"remove the instance, or ask an authority to run: p2pnode access grant NODE --write '"+service.Prefix+"NAME'")
	}
	r.AddProblems(p)
	r.Add(p.Check("services"))
}

func metrics(s *live.Services, m *feature.Metrics) {
	counts := map[string]float64{}
	var stale float64
	c, err := s.Catalog()
	if err == nil {
		c = c.Shared()
		downMetrics(c, m)
		for _, n := range c.Nodes() {
			for _, i := range c.InstancesOn(n.ID) {
				counts[i.Status()]++
				stale += feature.Bit(i.Healthy() && n.Stale())
			}
		}
	}
	m.Gauge("p2pnode_service_catalog_synced", "1 once this node answers lookups of services.", feature.Bit(err == nil), "", "")
	m.Gauge("p2pnode_service_instances_stale", "Healthy instances whose nodes this node is cut off from.", stale, "", "")
	for _, status := range []string{"dead", "failing", "healthy", "left", "maintenance", "pending"} {
		m.Gauge("p2pnode_service_instances", "Instances of all services in this node's catalog.", counts[status], "status", status)
	}
}

// maxDownSeries bounds the label values, which other nodes choose. Guess.
const maxDownSeries = 100

func downMetrics(c *service.Catalog, m *feature.Metrics) {
	series := 0
	for _, s := range c.Services() {
		if len(s.Healthy("")) == 0 && series < maxDownSeries {
			m.Gauge("p2pnode_service_down", "1 for each of up to 100 services that have instances, but no healthy one.", 1, "service", s.Name)
			series++
		}
	}
}

// CommandRunner returns the function that runs the commands of checks in dir. Their output may hold secrets, so it goes only to the log.
func CommandRunner(dir string, log *slog.Logger) func(context.Context, service.Definition) error {
	return func(ctx context.Context, d service.Definition) error {
		_, output, err := program.Run(ctx, program.Spec{
			Command: d.CheckCommand, Dir: dir, Env: append(program.EventEnv("check", d.Name, d.ID, ""), "P2PNODE_HOME="+dir),
		})
		if err == nil {
			return nil
		}
		log.Debug("the command of a check failed", "instance", d.ID, "error", err, "output", output)
		return fmt.Errorf("the command %w", err)
	}
}
