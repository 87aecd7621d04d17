// This file gives access to what members publish about themselves: addresses, coordinates and tags.

package node

import (
	"context"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/discovery/addrrank"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/vivaldi"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/coordinates"
	"github.com/p2pnode/p2pnode/node/internal/description"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/members"
)

// MemberAbsent is the Status of a permanent member of a private network that has been gone for longer than
// MembershipConfig.ForgetAfter. Only its ID, Name, ReadOnly and Heard are set. Heard is zero if neither this node nor an authority
// has recorded it.
const MemberAbsent = members.Absent

// Member is a member of the network, with its health.
type Member struct {
	replica.Member
	// Failing holds the error codes of the failing health checks that a running member has published, at most 8; see Explain.
	Failing []string
	// OuterIP is the IPv4 address of the NAT in front of the member, as it has published it, or the zero value. It is only for display.
	OuterIP netip.Addr
}

// Members returns the members of replica.Replica.Members, followed by the absent ones. Errors: replica.ErrStopped and that of ctx.
func (n *Node) Members(ctx context.Context) ([]Member, error) {
	all, err := n.monitor.List(ctx)
	return convert(all, func(m members.Member) Member { return Member(m) }), err
}

// followRecords passes the addresses that members publish to discovery and NAT traversal, and reacts to their tags and coordinates.
func (n *Node) followRecords(ctx context.Context) error {
	members, err := n.replica.Topic(wire.Members)
	if err != nil {
		return feature.IgnoreShutdown(err)
	}
	for e, err := range members.Watch(ctx, "node.") {
		if err != nil {
			return feature.IgnoreShutdown(err)
		}
		switch {
		case e.Kind == replica.Put && e.New.Key == description.AddrsKey && e.New.Owner != n.host.ID():
			if addrs := description.AddrsOf(e.New); len(addrs) > 0 {
				n.offerAddrs(ctx, members, e.New.Owner, addrs)
				n.nat.AddrsChanged(peer.AddrInfo{ID: e.New.Owner, Addrs: addrs})
			}
		case e.Kind == replica.Put && e.New.Key == description.IPKey:
			record, _ := members.Get(ctx, description.AddrsKey, e.New.Owner) // a missing one has no addresses
			if addrs := description.AddrsOf(record); len(addrs) > discoveryAddrs {
				n.offerAddrs(ctx, members, e.New.Owner, addrs)
			}
		case e.Kind == replica.Put && e.New.Key == coordinates.Key:
			n.coordinates.Decode(e.New.Value) // only to count it if it is malformed
		case e.New.Key == description.TagsKey || e.Old.Key == description.TagsKey || e.New.Key == description.TopicsKey || e.Kind == replica.Lagged:
			n.topics.MembersChanged()
			n.nat.MembersChanged()
		}
	}
	return nil
}

// followDepartures tells discovery which members have said goodbye.
func (n *Node) followDepartures(ctx context.Context) error {
	left := liveness.Left.String()
	for t, err := range n.replica.WatchMembers(ctx) {
		if err != nil {
			return feature.IgnoreShutdown(err)
		}
		hasReturned := t.From == left && t.To != "forgotten"
		if t.ID != n.host.ID() && (t.To == left || hasReturned) {
			n.discovery.SetDeparted(ctx, t.ID, !hasReturned)
		}
	}
	return nil
}

// discoveryAddrs is how many addresses of one offer discovery keeps, for its dials and the peer cache.
const discoveryAddrs = 8

// offerAddrs passes a member's addresses to discovery. If there are too many, those that the member has chosen stay.
func (n *Node) offerAddrs(ctx context.Context, members *replica.Topic, id peer.ID, addrs []multiaddr.Multiaddr) {
	if len(addrs) > discoveryAddrs && n.cfg.Profile != ProfileLocal { // that profile needs the loopback addresses
		if ip, err := members.Get(ctx, description.IPKey, id); err == nil {
			addrs = addrrank.ChosenFirst(addrs, addrrank.Chosen(addrs, string(ip.Value)), discoveryAddrs)
		}
	}
	n.discovery.Add(peer.AddrInfo{ID: id, Addrs: addrs})
}

// Reachability statuses, used in Reach.Status and Reachability.Status.
const (
	reachPublic  = "public"  // it has a public address; in Reach, a firewall may still block it
	reachPrivate = "private" // it is reachable only from its own network or through a relay
)

// Reach describes how a member can be reached, judging by its advertised addresses.
type Reach struct {
	Addrs    []multiaddr.Multiaddr // its advertised addresses, in its own order; nil if there are none
	Status   string                // reachPublic or reachPrivate; "" if it advertises no address
	Protocol int                   // the highest sync protocol version it supports; 0 if it was never connected
	IPs      []netip.Addr          // its address, then at most one of the other family; may be empty
}

// Reach returns the addresses and reachability of each member. Members that advertise no address are omitted.
func (n *Node) Reach(ctx context.Context) (map[peer.ID]Reach, error) {
	members, err := n.replica.Topic(wire.Members)
	if err != nil {
		return nil, err
	}
	records, err := members.List(ctx, replica.ListOptions{Prefix: description.AddrsKey})
	if err != nil {
		return nil, err
	}
	choices, err := members.List(ctx, replica.ListOptions{Prefix: description.IPKey})
	if err != nil {
		return nil, err
	}
	published := map[peer.ID]string{}
	for _, v := range choices {
		if v.Key == description.IPKey {
			published[v.Owner] = string(v.Value)
		}
	}
	all := map[peer.ID]Reach{}
	for _, v := range records {
		if v.Key != description.AddrsKey {
			continue
		}
		if addrs := description.AddrsOf(v); len(addrs) > 0 {
			all[v.Owner] = Reach{
				Addrs: addrs, Status: reachStatus(addrs), Protocol: n.syncVersion(v.Owner),
				IPs: addrrank.Chosen(addrs, published[v.Owner]),
			}
		}
	}
	return all, nil
}

func reachStatus(addrs []multiaddr.Multiaddr) string {
	for _, addr := range addrs {
		if _, err := addr.ValueForProtocol(multiaddr.P_CIRCUIT); err != nil && manet.IsPublicAddr(addr) {
			return reachPublic
		}
	}
	return reachPrivate
}

// syncVersion returns the highest sync protocol version that a peer announced through identify, or 0 if there is none.
func (n *Node) syncVersion(id peer.ID) int {
	protocols, err := n.host.Peerstore().GetProtocols(id)
	if err != nil {
		return 0
	}
	prefix := strings.TrimSuffix(string(replica.SyncProtocol(n.cfg.Network.Name)), "1.0.0")
	newest := 0
	for _, p := range protocols {
		version, ok := strings.CutPrefix(string(p), prefix)
		if !ok {
			continue
		}
		major, _, _ := strings.Cut(version, ".")
		if v, err := strconv.Atoi(major); err == nil {
			newest = max(newest, v)
		}
	}
	return newest
}

// PhiEvery is the sampling interval of PhiHistory: 2.1 s.
const PhiEvery = members.PhiEvery

// PhiHistory returns a member's phi (suspicion level) over the last minute, one sample every PhiEvery, oldest first. It
// returns nil if the member was neither a neighbour nor suspected in that time.
func (n *Node) PhiHistory(id peer.ID) []float64 { return n.monitor.PhiHistory(id) }

// Coordinates returns the published coordinate of every member that has network.coordinates enabled, including this node. A member
// that has not published a measurement yet has a coordinate whose Peers is 0. Malformed coordinates are omitted.
func (n *Node) Coordinates(ctx context.Context) (map[peer.ID]vivaldi.Coordinate, error) {
	return n.coordinates.Published(ctx, "")
}

// RTT estimates the round-trip time between two members from their published coordinates, without sending anything. It is 0 from a
// member to itself. If either has no measured coordinate, the error is an *Error with the code no-coordinate; if it is not a member, one
// with CodeUnknownMember.
func (n *Node) RTT(ctx context.Context, a, b peer.ID) (time.Duration, error) {
	rtt, err := n.coordinates.RTT(ctx, a, b)
	return rtt, public(err)
}

// TagChange is a change to a node's tags. Its parts take effect together. Tags that it does not name keep their values.
type TagChange struct {
	Reset  bool              // discard all earlier changes before applying Set and Delete
	Set    map[string]string // tags to add or overwrite
	Delete []string          // tags to remove; a tag that is absent is ignored
}

// Tags describes a node's tags. The caller owns the maps, which are never nil.
type Tags struct {
	Current    map[string]string // what the node publishes, including the reserved tags
	Configured map[string]string // what it would publish after a reset
}

// Tags returns this node's tags.
func (n *Node) Tags() Tags { return Tags(n.self.Tags()) }

// SetTags changes this node's tags, publishes them and returns the result. It waits until the node is ready. The difference from
// NodeConfig.Tags is stored in the data directory and applied again at every start, until a change with Reset discards it.
//
// The limits of NodeConfig.Tags apply. A change that breaks them or names a reserved tag has no effect and returns an *Error with
// CodeValidation. The other errors are those of StorageError and of replica.Replica.Describe.
func (n *Node) SetTags(ctx context.Context, c TagChange) (Tags, error) {
	tags, err := n.self.SetTags(ctx, description.TagChange(c))
	return Tags(tags), public(err)
}

// loadDescription returns what this node first publishes about itself. record is its signed peer record.
func (n *Node) loadDescription(record []byte) replica.Description {
	reserved := map[string]string{}
	if n.cfg.Network.RelayService {
		reserved[description.RelayTag] = "true"
	}
	if len(n.info.Authorities) > 0 {
		reserved[description.TrustTag] = trustTagValue(n.info.Authorities)
	}
	n.self.Name, n.self.Agent, n.self.Reserved, n.self.Dir, n.self.Log = n.info.Name, "p2pnode/"+n.info.Version, reserved, n.cfg.DataDir, n.log
	n.address.Load(n.expectedIPs())
	n.self.ChooseIP = n.chooseAddress
	return n.self.Load(n.cfg.Node.Tags, n.cfg.Work.Enabled, record, coordinates.Initial(n.cfg.Network.Coordinates))
}

// describe publishes and logs this node's addresses until ctx is done.
func (n *Node) describe(ctx context.Context) error {
	return n.self.PublishAddrs(ctx, func() {
		n.log.Info("addresses", "listening", n.info.Listen, "announced", n.host.Addrs(),
			"address", n.self.IP(), "confirmed", n.nat.Reachability().Reachable)
	})
}
