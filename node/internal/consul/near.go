// This file sorts results by network distance, and lists the coordinates.

package consul

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/gossipstate/vivaldi"
)

const coordinatesPath = "/v1/coordinate/nodes"

// coordinates returns the measured coordinates by node ID.
func (h *Handler) coordinates(ctx context.Context) (map[string]vivaldi.Coordinate, error) {
	published, err := h.cfg.Coordinates(ctx)
	measured := map[string]vivaldi.Coordinate{}
	for id, at := range published {
		if at.Peers > 0 {
			measured[id.String()] = at
		}
	}
	return measured, err
}

// nearestFirst returns all, sorted by the round trip from the node that the query names. It keeps the order if there is no such node.
func nearestFirst[T any](v view, all []T, nodeOf func(T) *service.Node) []T {
	origin := v.catalog.Node(v.near)
	if v.near == "_agent" {
		origin = v.catalog.Self()
	}
	if origin == nil {
		return all
	}
	return slices.SortedStableFunc(slices.Values(all), func(a, b T) int {
		return cmp.Compare(v.distance(origin, nodeOf(a)), v.distance(origin, nodeOf(b)))
	})
}

// distance puts the origin first, and nodes without a coordinate last.
func (v view) distance(origin, n *service.Node) time.Duration {
	from, to := v.coordinates[origin.ID], v.coordinates[n.ID]
	switch {
	case n.ID == origin.ID:
		return -1
	case from.Peers == 0, to.Peers == 0:
		return math.MaxInt64
	}
	return from.RTT(to)
}

// nodes returns the selected nodes, by name unless the query asks for the nearest first.
func (v view) nodes() []*service.Node {
	all := slices.DeleteFunc(slices.Clone(v.catalog.Nodes()), func(n *service.Node) bool { return !v.selectsNode(n) })
	slices.SortFunc(all, func(a, b *service.Node) int { return cmp.Compare(v.nameOf(a), v.nameOf(b)) })
	return nearestFirst(v, all, func(n *service.Node) *service.Node { return n })
}

func (v view) coordinateNodes() any {
	all := []any{}
	for _, n := range v.nodes() {
		if at, measured := v.coordinates[n.ID]; measured {
			coord := map[string]any{"Vec": at.Position, "Height": at.Height, "Error": at.Error, "Adjustment": 0}
			all = append(all, map[string]any{"Node": v.nameOf(n), "Segment": "", "Coord": coord})
		}
	}
	return all
}
