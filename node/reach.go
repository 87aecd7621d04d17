package node

import (
	"context"
	"strconv"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/record"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Reachability statuses, used in Reach.Status and Reachability.Status.
const (
	ReachPublic  = "public"  // it has a public address; in Reach, a firewall may still block it
	ReachPrivate = "private" // it is reachable only from its own network or through a relay
)

// Reach describes how a member can be reached, judging by its advertised addresses.
type Reach struct {
	Addrs    []multiaddr.Multiaddr // its advertised addresses, in its own order; nil if there are none
	Status   string                // ReachPublic or ReachPrivate; "" if it advertises no address
	Protocol int                   // the highest sync protocol version it supports; 0 if it was never connected
}

// Reach returns the addresses and reachability of each member. Members that advertise no address are omitted.
func (n *Node) Reach(ctx context.Context) (map[peer.ID]Reach, error) {
	members, err := n.replica.Topic(wire.Members)
	if err != nil {
		return nil, err
	}
	told, err := members.List(ctx, replica.ListOptions{Prefix: addrsKey})
	if err != nil {
		return nil, err
	}
	all := map[peer.ID]Reach{}
	for _, v := range told {
		if v.Key != addrsKey {
			continue
		}
		if addrs := addrsOf(v); len(addrs) > 0 {
			all[v.Owner] = Reach{Addrs: addrs, Status: reachStatus(addrs), Protocol: n.syncVersion(v.Owner)}
		}
	}
	return all, nil
}

// maxRecord is the maximum size of a peer record, in bytes. Nodes neither publish nor read larger ones.
const maxRecord = 4 << 10

// addrsOf returns the addresses in a signed peer record, or nil if the record is not that of the value's owner. It does not
// verify the record's signature, because the owner's signature on the state already covers it.
func addrsOf(v replica.Value) []multiaddr.Multiaddr {
	if len(v.Value) > maxRecord {
		return nil
	}
	envelope, err := record.UnmarshalEnvelope(v.Value)
	if err != nil {
		return nil
	}
	var rec peer.PeerRecord
	if err := rec.UnmarshalRecord(envelope.RawPayload); err != nil || rec.PeerID != v.Owner {
		return nil
	}
	return rec.Addrs
}

func reachStatus(addrs []multiaddr.Multiaddr) string {
	for _, addr := range addrs {
		if _, err := addr.ValueForProtocol(multiaddr.P_CIRCUIT); err != nil && manet.IsPublicAddr(addr) {
			return ReachPublic
		}
	}
	return ReachPrivate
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
