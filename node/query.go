// This file wires queries into the node.

package node

import (
	"cmp"
	"maps"
	"slices"

	"github.com/p2pnode/p2pnode/node/query"
)

// makeQueries creates the query service with the built-in responders, which any member may call.
func (n *Node) makeQueries() (err error) {
	_, maxPeers := n.cfg.connLimits()
	n.queries, err = query.New(n.replica, query.Config{
		KeepPeers: maxPeers,
		Builtin: map[string]query.Responder{
			removeQuery:     n.answerRemove,
			ringQuery:       n.answerRing,
			coordinateQuery: n.answerCoordinate,
		},
	})
	return err
}

// Queries returns the service that asks other members and registers this node's responders.
func (n *Node) Queries() *query.Service { return n.queries }

func (m *metrics) queries(c query.Counters) {
	m.counter("p2pnode_queries_total", "Queries asked by this node, including built-in ones.", c.Asked, "", "")
	for _, r := range slices.Sorted(maps.Keys(c.Outcomes)) {
		m.counter("p2pnode_query_outcomes_total", "Outcomes of this node's queries, one per target: answered, or the reason why not.",
			c.Outcomes[r], "result", cmp.Or(string(r), "answered"))
	}
	for _, r := range slices.Sorted(maps.Keys(c.Served)) {
		m.counter("p2pnode_query_served_total", "Queries to this node: answered, or the reason why not. Malformed requests are included.",
			c.Served[r], "result", cmp.Or(string(r), "answered"))
	}
}
