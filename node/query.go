// This file wires queries into the node.

package node

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/p2pnode/p2pnode/node/internal/coordinates"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/removal"
	"github.com/p2pnode/p2pnode/node/query"
)

// makeQueries creates the query service with the built-in responders, which any member may call.
func (n *Node) makeQueries() (err error) {
	n.coordinates = coordinates.Service{Enabled: n.cfg.Network.Coordinates, Replica: n.replica, Self: &n.self, Log: n.log}
	n.removal = removal.Service{Replica: n.replica, Topics: n.topics, Consensus: n.consensus, Keeps: n.cfg.State.Keep, Log: n.log}
	_, maxPeers := n.cfg.connLimits()
	n.queries, err = query.New(n.replica, query.Config{
		KeepPeers: maxPeers, Logger: n.log,
		Builtin: map[string]query.Responder{
			removal.Query:     n.removal.Answer,
			visitorsQuery:     n.answerVisitors,
			ringQuery:         n.answerRing,
			coordinates.Query: n.coordinates.Answer,
		},
	})
	n.coordinates.Queries, n.removal.Queries = n.queries, n.queries // the responders, which may already run, do not use it
	return err
}

// Queries returns the service that asks other members and registers this node's responders.
func (n *Node) Queries() *query.Service { return n.queries }

func (n *Node) queryMetrics(_ context.Context, m *feature.Metrics) {
	c := n.queries.Counters()
	m.Counter("p2pnode_queries_total", "Queries asked by this node, including built-in ones.", c.Asked, "", "")
	for _, r := range slices.Sorted(maps.Keys(c.Outcomes)) {
		m.Counter("p2pnode_query_outcomes_total", "Outcomes of this node's queries, one per target: answered, or the reason why not.",
			c.Outcomes[r], "result", cmp.Or(string(r), "answered"))
	}
	for _, r := range slices.Sorted(maps.Keys(c.Served)) {
		m.Counter("p2pnode_query_served_total", "Queries to this node: answered, or the reason why not. Malformed requests are included.",
			c.Served[r], "result", cmp.Or(string(r), "answered"))
	}
}
