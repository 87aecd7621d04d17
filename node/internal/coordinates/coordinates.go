// Package coordinates probes peers, publishes this node's network coordinate and reads those of other members.
package coordinates

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/vivaldi"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/description"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/members"
	"github.com/p2pnode/p2pnode/node/query"
)

// The names under which coordinates travel.
const (
	Key   = "node.coord"                       // on the topic members
	Query = query.BuiltinPrefix + "coordinate" // returns the target's present coordinate
	// coordinateTimeout limits one probe (guess). Probes run one at a time, so a silent peer delays the others by that much.
	coordinateTimeout = 3 * time.Second
)

// Service computes this node's coordinate if Enabled is set, and reads those of the members. It is safe for concurrent use.
type Service struct {
	Enabled bool
	Replica *replica.Replica
	Queries *query.Service
	Self    *description.Self
	Log     *slog.Logger

	present atomic.Pointer[vivaldi.Coordinate] // nil before the first successful probe

	answered, failed, published, malformed atomic.Uint64
}

// Feature returns the feature.
func (c *Service) Feature() feature.Feature { return feature.Feature{Run: c.run, Metrics: c.metrics} }

func (c *Service) load() vivaldi.Coordinate {
	if at := c.present.Load(); at != nil {
		return *at
	}
	return vivaldi.Coordinate{}
}

// Published returns the well-formed coordinate of owner, or those of all members for "".
func (c *Service) Published(ctx context.Context, owner peer.ID) (map[peer.ID]vivaldi.Coordinate, error) {
	members, err := c.Replica.Topic(wire.Members)
	if err != nil {
		return nil, err
	}
	values, err := members.List(ctx, replica.ListOptions{Prefix: Key, Owner: owner})
	if err != nil {
		return nil, err
	}
	all := map[peer.ID]vivaldi.Coordinate{}
	for _, v := range values {
		if at, err := vivaldi.Decode(v.Value); err == nil && v.Key == Key {
			all[v.Owner] = at
		}
	}
	return all, nil
}

// RTT estimates the round-trip time between two members.
func (c *Service) RTT(ctx context.Context, a, b peer.ID) (time.Duration, error) {
	all, err := c.Published(ctx, "")
	if err != nil {
		return 0, err
	}
	for _, id := range []peer.ID{a, b} {
		if at, enabled := all[id]; at.Peers == 0 {
			return 0, c.noCoordinate(ctx, id, enabled)
		}
	}
	if a == b {
		return 0, nil
	}
	return all[a].RTT(all[b]), nil
}

// noCoordinate explains why a member has no measured coordinate.
func (c *Service) noCoordinate(ctx context.Context, id peer.ID, enabled bool) error {
	members, err := c.Replica.Members(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(members, func(m replica.Member) bool { return m.ID == id })
	if i < 0 {
		return feature.NewError("unknown-member", nil, fmt.Sprintf("%s is not a member", id), "p2pnode members")
	}
	who := fmt.Sprintf("member %q", members[i].Name)
	if members[i].Self {
		who = "this node"
	}
	if enabled {
		return feature.NewError("no-coordinate", nil, who+" has not measured its coordinate yet",
			"try again in 10 seconds; it needs a direct connection to another member that has network.coordinates enabled")
	}
	return feature.NewError("no-coordinate", nil, who+" does not publish a network coordinate",
		"set network.coordinates = true on each node and restart it, or pass --coordinates to 'p2pnode run' or 'p2pnode testnet up'")
}

// Initial returns the value that tells other members that this node answers probes, or nil if it does not.
func Initial(enabled bool) []byte {
	if !enabled {
		return nil
	}
	return vivaldi.Coordinate{}.Encode()
}

// Answer is the responder of Query.
func (c *Service) Answer(context.Context, query.Request) ([]byte, error) {
	if !c.Enabled {
		return nil, fmt.Errorf("%w: network.coordinates is not enabled", query.ErrDenied)
	}
	return c.load().Encode(), nil
}

// run probes the connected peers in turn and publishes this node's coordinate, until ctx is done.
func (c *Service) run(ctx context.Context) error {
	if !c.Enabled {
		return nil
	}
	var (
		estimator vivaldi.Estimator
		round     []peer.ID // the peers that remain to be probed in this round
		rng       = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	)
	for wait := vivaldi.ProbeInterval; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(wait):
		}
		wait = vivaldi.ProbeInterval
		if len(round) == 0 {
			round = c.Peers(ctx)
			rng.Shuffle(len(round), func(i, j int) { round[i], round[j] = round[j], round[i] })
		}
		if len(round) == 0 {
			continue
		}
		target := round[0]
		round = round[1:]
		if at, rtt, ok := c.probe(ctx, target); ok && estimator.Observe(string(target), at, rtt, rng) == nil {
			c.present.Store(new(estimator.Coordinate()))
			c.publish(ctx, &estimator)
			wait = estimator.NextProbe()
		}
	}
}

// Peers returns the directly connected members that have coordinates enabled. No other node is ever probed.
func (c *Service) Peers(ctx context.Context) []peer.ID {
	return slices.DeleteFunc(c.Replica.Host().Network().Peers(), func(id peer.ID) bool {
		published, _ := c.Published(ctx, id) // fails for a peer that cannot be a member, and while the node stops
		return len(published) == 0 || !c.directlyConnected(id)
	})
}

func (c *Service) directlyConnected(id peer.ID) bool {
	return slices.ContainsFunc(c.Replica.Host().Network().ConnsToPeer(id), func(conn network.Conn) bool { return addrs.RelayOf(conn.RemoteMultiaddr()) == "" })
}

// probe measures the round trip to a peer and fetches its present coordinate.
func (c *Service) probe(ctx context.Context, id peer.ID) (at vivaldi.Coordinate, rtt time.Duration, ok bool) {
	if !c.directlyConnected(id) { // the connection was lost during the round
		return at, 0, false
	}
	ctx, cancel := context.WithTimeout(network.WithNoDial(ctx, "coordinate"), coordinateTimeout)
	defer cancel()
	answer, err := c.Queries.Ask(ctx, id, Query, nil)
	if err != nil || answer.Reason != "" {
		c.failed.Add(1)
		return at, 0, false
	}
	c.answered.Add(1)
	at, ok = c.Decode(answer.Payload)
	return at, answer.RTT, ok
}

// Decode decodes a coordinate that has just arrived from a peer, and counts it if it is malformed.
func (c *Service) Decode(value []byte) (vivaldi.Coordinate, bool) {
	at, err := vivaldi.Decode(value)
	if err != nil {
		c.malformed.Add(1)
	}
	return at, err == nil
}

// publish publishes the present coordinate if that is due. After a failure it stays due.
func (c *Service) publish(ctx context.Context, e *vivaldi.Estimator) {
	if !e.ShouldPublish(time.Now()) {
		return
	}
	all, err := c.Replica.Members(ctx)
	if err == nil {
		err = c.Self.SetCoordinate(ctx, e.Coordinate().Encode())
	}
	if err != nil {
		c.Log.Debug("cannot publish this node's coordinate; will retry", "error", err)
		return
	}
	count := members.Count(all)
	e.MarkPublished(time.Now(), count.Alive+count.Suspect)
	c.published.Add(1)
}

func (c *Service) metrics(_ context.Context, m *feature.Metrics) {
	m.Counter("p2pnode_coordinate_malformed_total", "Malformed coordinates that peers published or sent in answer to a probe.", c.malformed.Load(), "", "")
	if !c.Enabled {
		return
	}
	m.Counters("p2pnode_coordinate_probes_total", "Round-trip probes sent to compute this node's coordinate.", "result", feature.Counts{
		"answered": c.answered.Load(), "failed": c.failed.Load(),
	})
	m.Counter("p2pnode_coordinate_publications_total", "Times that this node published a measured coordinate.", c.published.Load(), "", "")
	if at := c.load(); at.Peers > 0 {
		m.Gauge("p2pnode_coordinate_peers", "Peers from which this node's coordinate is computed.", float64(at.Peers), "", "")
		m.Gauge("p2pnode_coordinate_error_ratio", "Median relative error of the estimated round trips to those peers.", at.Error, "", "")
	}
}
