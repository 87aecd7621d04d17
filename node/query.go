// This file wires queries into the node.

package node

import "github.com/p2pnode/p2pnode/node/query"

// makeQueries creates the query service with the built-in responders, which any member may call.
func (n *Node) makeQueries() (err error) {
	_, maxPeers := n.cfg.connLimits()
	n.queries, err = query.New(n.replica, query.Config{
		KeepPeers: maxPeers,
		Builtin:   map[string]query.Responder{},
	})
	return err
}

// Queries returns the service that asks other members and registers this node's responders.
func (n *Node) Queries() *query.Service { return n.queries }
