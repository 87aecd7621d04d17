// This file holds network coordinates: probing peers, publishing this node's coordinate and reading those of other members.

package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/vivaldi"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/query"
)

const (
	coordinateKey   = "node.coord"                       // on the topic members
	coordinateQuery = query.BuiltinPrefix + "coordinate" // returns the target's present coordinate
	// coordinateTimeout limits one probe (guess). Probes run one at a time, so a silent peer delays the others by that much.
	coordinateTimeout = 3 * time.Second
)

// coordinates holds what the probing goroutine shares with the responder and the metrics.
type coordinates struct {
	present atomic.Pointer[vivaldi.Coordinate] // nil before the first successful probe

	answered, failed, published, malformed atomic.Uint64
}

func (c *coordinates) load() vivaldi.Coordinate {
	if at := c.present.Load(); at != nil {
		return *at
	}
	return vivaldi.Coordinate{}
}

// Coordinates returns the published coordinate of every member that has network.coordinates enabled, including this node. A member
// that has not published a measurement yet has a coordinate whose Peers is 0. Malformed coordinates are omitted.
func (n *Node) Coordinates(ctx context.Context) (map[peer.ID]vivaldi.Coordinate, error) {
	return n.coordinatesOf(ctx, "")
}

// coordinatesOf is like Coordinates, but reads only the given owner unless that is "".
func (n *Node) coordinatesOf(ctx context.Context, owner peer.ID) (map[peer.ID]vivaldi.Coordinate, error) {
	members, err := n.replica.Topic(wire.Members)
	if err != nil {
		return nil, err
	}
	values, err := members.List(ctx, replica.ListOptions{Prefix: coordinateKey, Owner: owner})
	if err != nil {
		return nil, err
	}
	all := map[peer.ID]vivaldi.Coordinate{}
	for _, v := range values {
		if at, err := vivaldi.Decode(v.Value); err == nil && v.Key == coordinateKey {
			all[v.Owner] = at
		}
	}
	return all, nil
}

// RTT estimates the round-trip time between two members from their published coordinates, without sending anything. It is 0 from a
// member to itself. If either has no measured coordinate, the error is an *Error with CodeNoCoordinate; if it is not a member, one
// with CodeUnknownMember.
func (n *Node) RTT(ctx context.Context, a, b peer.ID) (time.Duration, error) {
	all, err := n.Coordinates(ctx)
	if err != nil {
		return 0, err
	}
	for _, id := range []peer.ID{a, b} {
		if at, enabled := all[id]; at.Peers == 0 {
			return 0, n.noCoordinate(ctx, id, enabled)
		}
	}
	if a == b {
		return 0, nil
	}
	return all[a].RTT(all[b]), nil
}

// noCoordinate explains why a member has no measured coordinate.
func (n *Node) noCoordinate(ctx context.Context, id peer.ID, enabled bool) error {
	members, err := n.replica.Members(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(members, func(m replica.Member) bool { return m.ID == id })
	if i < 0 {
		return NewError(CodeUnknownMember, nil, fmt.Sprintf("%s is not a member", id), "p2pnode members")
	}
	who := fmt.Sprintf("member %q", members[i].Name)
	if members[i].Self {
		who = "this node"
	}
	if enabled {
		return NewError(CodeNoCoordinate, nil, who+" has not measured its coordinate yet",
			"try again in 10 seconds; it needs a direct connection to another member that has network.coordinates enabled")
	}
	return NewError(CodeNoCoordinate, nil, who+" does not publish a network coordinate",
		"set network.coordinates = true on each node and restart it, or pass --coordinates to 'p2pnode run' or 'p2pnode testnet up'")
}

// initialCoordinate returns the value that tells other members that this node answers probes, or nil if it does not.
func (n *Node) initialCoordinate() []byte {
	if !n.cfg.Network.Coordinates {
		return nil
	}
	return vivaldi.Coordinate{}.Encode()
}

func (n *Node) answerCoordinate(context.Context, query.Request) ([]byte, error) {
	if !n.cfg.Network.Coordinates {
		return nil, fmt.Errorf("%w: network.coordinates is not enabled", query.ErrDenied)
	}
	return n.coordinates.load().Encode(), nil
}

// runCoordinates probes the connected peers in turn and publishes this node's coordinate, until ctx is done.
func (n *Node) runCoordinates(ctx context.Context) {
	if !n.cfg.Network.Coordinates {
		return
	}
	var (
		estimator vivaldi.Estimator
		round     []peer.ID // the peers that remain to be probed in this round
		rng       = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	)
	for wait := vivaldi.ProbeInterval; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
		wait = vivaldi.ProbeInterval
		if len(round) == 0 {
			round = n.coordinatePeers(ctx)
			rng.Shuffle(len(round), func(i, j int) { round[i], round[j] = round[j], round[i] })
		}
		if len(round) == 0 {
			continue
		}
		target := round[0]
		round = round[1:]
		if at, rtt, ok := n.probeCoordinate(ctx, target); ok && estimator.Observe(string(target), at, rtt, rng) == nil {
			n.coordinates.present.Store(new(estimator.Coordinate()))
			n.publishCoordinate(ctx, &estimator)
			wait = estimator.NextProbe()
		}
	}
}

// coordinatePeers returns the directly connected members that have coordinates enabled. No other node is ever probed.
func (n *Node) coordinatePeers(ctx context.Context) []peer.ID {
	return slices.DeleteFunc(n.host.Network().Peers(), func(id peer.ID) bool {
		published, _ := n.coordinatesOf(ctx, id) // fails for a peer that cannot be a member, and while the node stops
		return len(published) == 0 || !n.directlyConnected(id)
	})
}

func (n *Node) directlyConnected(id peer.ID) bool {
	return slices.ContainsFunc(n.host.Network().ConnsToPeer(id), func(c network.Conn) bool { return relayOf(c.RemoteMultiaddr()) == "" })
}

// probeCoordinate measures the round trip to a peer and fetches its present coordinate.
func (n *Node) probeCoordinate(ctx context.Context, id peer.ID) (at vivaldi.Coordinate, rtt time.Duration, ok bool) {
	if !n.directlyConnected(id) { // the connection was lost during the round
		return at, 0, false
	}
	ctx, cancel := context.WithTimeout(network.WithNoDial(ctx, "coordinate"), coordinateTimeout)
	defer cancel()
	answer, err := n.queries.Ask(ctx, id, coordinateQuery, nil)
	if err != nil || answer.Reason != "" {
		n.coordinates.failed.Add(1)
		return at, 0, false
	}
	n.coordinates.answered.Add(1)
	at, ok = n.coordinates.decode(answer.Payload)
	return at, answer.RTT, ok
}

// decode decodes a coordinate that has just arrived from a peer, and counts it if it is malformed.
func (c *coordinates) decode(value []byte) (vivaldi.Coordinate, bool) {
	at, err := vivaldi.Decode(value)
	if err != nil {
		c.malformed.Add(1)
	}
	return at, err == nil
}

// publishCoordinate publishes the present coordinate if that is due. After a failure it stays due.
func (n *Node) publishCoordinate(ctx context.Context, e *vivaldi.Estimator) {
	if !e.ShouldPublish(time.Now()) {
		return
	}
	members, err := n.replica.Members(ctx)
	if err == nil {
		err = n.updateSelf(ctx, func(s *selfState) (func(), error) { s.coordinate = e.Coordinate().Encode(); return nil, nil })
	}
	if err != nil {
		n.log.Debug("cannot publish this node's coordinate; will retry", "error", err)
		return
	}
	count := countMembers(members)
	e.MarkPublished(time.Now(), count.Alive+count.Suspect)
	n.coordinates.published.Add(1)
}

func (m *metrics) coordinates(n *Node) {
	c := &n.coordinates
	m.counter("p2pnode_coordinate_malformed_total", "Malformed coordinates that peers published or sent in answer to a probe.", c.malformed.Load(), "", "")
	if !n.cfg.Network.Coordinates {
		return
	}
	m.counters("p2pnode_coordinate_probes_total", "Round-trip probes sent to compute this node's coordinate.", "result", []labelled{
		{"answered", c.answered.Load()}, {"failed", c.failed.Load()},
	})
	m.counter("p2pnode_coordinate_publications_total", "Times that this node published a measured coordinate.", c.published.Load(), "", "")
	if at := c.load(); at.Peers > 0 {
		m.gauge("p2pnode_coordinate_peers", "Peers from which this node's coordinate is computed.", float64(at.Peers), "", "")
		m.gauge("p2pnode_coordinate_error_ratio", "Median relative error of the estimated round trips to those peers.", at.Error, "", "")
	}
}
