// This file wires handlers into the node.

package node

import (
	"context"
	"maps"
	"slices"

	"github.com/p2pnode/p2pnode/node/handler"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

const commandHint = "the first item of command must be an executable file in PATH, or its path from the data directory; each argument is a separate item"

// trustsMembers reports whether every member may run programs on this node: only admitted peers, or only local ones, can join.
func (c *Config) trustsMembers() bool {
	return c.Profile == ProfileLocal || c.IsPrivate()
}

func (v *validator) handlers(c *Config) {
	for _, f := range handler.Check(c.Handlers, c.Network.Topics, c.trustsMembers()) {
		v.require(false, f.Field, f.Value, f.Want)
	}
}

func (n *Node) makeHandlers() (err error) {
	n.handlers, err = handler.New(n.cfg.Handlers, handler.Options{
		Replica: n.replica, Topics: n.cfg.Network.Topics, Queries: n.queries, Broadcaster: n.Broadcaster,
		DataDir: n.cfg.DataDir, Trusted: n.cfg.trustsMembers(), Logger: n.log,
		Tags: func() map[string]string { return n.Tags().Current }, Reloadable: true,
	})
	if err != nil {
		return NewError(CodeBadConfig, err, err.Error(), commandHint)
	}
	return nil
}

// prepareHandlers checks the handlers of a reload, and returns the function that applies them.
func (n *Node) prepareHandlers(configs []handler.Config, topics []string) (apply func() error, err error) {
	if n.cfg.inMemory() && len(configs) > 0 {
		return nil, needsDataDir(CodeBadConfig, "handlers")
	}
	if apply, err = n.handlers.PrepareReload(configs, topics); err != nil {
		return nil, NewError(CodeBadConfig, err, err.Error(), commandHint)
	}
	return apply, nil
}

// runHandlers runs the handlers until ctx ends or the node begins to leave, after which it starts no further programs.
func (n *Node) runHandlers(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer n.afterLeave(cancel)()
	return feature.IgnoreShutdown(n.handlers.Run(ctx))
}

// Handlers returns the status of each handler, in the order of Config.Handlers.
func (n *Node) Handlers() []handler.Status { return n.handlers.Statuses() }

func (n *Node) handlerMetrics(_ context.Context, m *feature.Metrics) {
	for _, s := range n.Handlers() {
		counts := feature.Counts{"succeeded": s.Succeeded, "failed": s.Failed, "timed_out": s.TimedOut, "denied": s.Denied, "dropped": s.Dropped}
		for _, result := range slices.Sorted(maps.Keys(counts)) {
			*m = append(*m, feature.Metric{
				Name: "p2pnode_handler_triggers_total", Help: "Triggers of a handler: runs that succeeded, failed or timed out, and triggers that were denied or dropped.",
				Kind: feature.Counter, Labels: map[string]string{"handler": s.Name, "result": result}, Value: float64(counts[result]),
			})
		}
		m.Counter("p2pnode_handler_gaps_total", "Times that events or changes were lost before they reached a handler.", s.Gaps, "handler", s.Name)
		m.Counter("p2pnode_handler_abandoned_total", "Triggers that a handler gave up, usually because their runs kept being interrupted.", s.Abandoned, "handler", s.Name)
		m.Gauge("p2pnode_handler_waiting", "Queries, member changes or state changes that wait for a handler.", float64(s.Waiting), "handler", s.Name)
	}
}
