// This file wires the peers that a node uses although they are not members: relays and DHT servers.

package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	dht "github.com/libp2p/go-libp2p-kad-dht"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/proto"
	"github.com/libp2p/go-libp2p/p2p/protocol/identify"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/join"
	"github.com/p2pnode/p2pnode/node/internal/nat"
)

const (
	maxStaticRelays = 4  // each adds up to four addresses to the node's peer record
	maxRendezvous   = 16 // all are dialled at once (guess)
)

// servers checks a list of at most the given number of relays or DHT servers.
func (v *validator) servers(field string, list []string, most int) {
	servers, err := addrs.ParseServers(list)
	if e, ok := errors.AsType[*bootstrap.AddrError](err); ok {
		const form = "write a multiaddr that ends in /p2p/ and the server's ID, as 'ipfs id' prints it"
		v.require(false, field, fmt.Sprintf("%.200q", e.Addr), strings.TrimPrefix(e.Detail, "bootstrap ")+"; "+form)
	} else if err != nil {
		v.require(false, field, fmt.Sprintf("%d addresses", len(list)), err.Error())
	}
	v.require(len(servers) <= most, field, fmt.Sprintf("%d peers", len(servers)), fmt.Sprintf("must name at most %d", most))
}

// resolveServers determines the static relays and the DHT servers, once the node's network is known.
func (n *Node) resolveServers() error {
	c := &n.cfg.Network
	if len(c.Rendezvous) > 0 && len(c.Authorities) == 0 {
		return NewError(CodeBadConfig, nil, "network.rendezvous needs a private network, because its records in the DHT are named after the authorities",
			"start the first node with --private, and the others with --invite or --authority")
	}
	n.warnSkipped("network.rendezvous", c.Rendezvous)
	n.dhtServers, _ = addrs.ParseServers(c.Rendezvous) // validated at startup

	list := c.StaticRelays
	if len(list) == 0 && c.Relay != RelayOff {
		list = n.admission.Relays
	}
	n.warnSkipped("network.static_relays", list)
	relays, err := addrs.ParseServers(list)
	if err != nil {
		n.log.Warn("cannot use the relays of the invite; name one with --static-relay", "error", err)
	}
	n.staticRelays = relays[:min(len(relays), maxStaticRelays)]
	return nil
}

// warnSkipped logs the entries of a list of addresses that the node cannot dial.
func (n *Node) warnSkipped(name string, list []string) {
	if _, skipped := bootstrap.Dialable(list); len(skipped) > 0 {
		n.log.Warn("skipping addresses that this node cannot dial", "list", name, "count", len(skipped),
			"first", skipped[0].Addr, "hint", skipped[0].Hint)
	}
}

// namedServer returns the addresses that the operator has given for a relay or DHT server.
func (n *Node) namedServer(id peer.ID) (given []multiaddr.Multiaddr) {
	for _, s := range slices.Concat(n.staticRelays, n.dhtServers) {
		if s.ID == id {
			given = append(given, s.Addrs...)
		}
	}
	return given
}

// dialServer connects to a relay or DHT server, without waiting for it to be admitted.
func (n *Node) dialServer(ctx context.Context, why conns.Reason, server peer.AddrInfo) error {
	n.privateDials.PermitResolved(ctx, n.namedServer(server.ID)...)
	if failed, ok := errors.AsType[*bootstrap.DialError](bootstrap.Dial(ctx, n.bare, why, server)); ok {
		if nat.DroppedByServer(failed.Err) {
			return nat.ErrRelayDrops
		}
		reasons := slices.Compact(slices.Sorted(maps.Values(failed.Failures))) // a pasted list has many similar addresses
		return fmt.Errorf("cannot connect: %s", strings.Join(reasons, "; "))
	}
	n.awaitIdentify(ctx, n.host.Network().ConnsToPeer(server.ID)...) // Dial does not wait if it finds a connection
	return nil
}

// awaitIdentify waits until the protocols of the peers on conns are known, or ctx ends.
func (n *Node) awaitIdentify(ctx context.Context, conns ...network.Conn) {
	h, canWait := n.bare.(interface{ IDService() identify.IDService })
	for _, c := range conns {
		if !canWait { // a later libp2p may hide the service
			feature.WaitUntil(ctx, identifyTimeout, func() bool {
				protocols, _ := n.bare.Peerstore().GetProtocols(c.RemotePeer()) // none until then
				return len(protocols) > 0 || c.IsClosed()
			})
			continue
		}
		select {
		case <-h.IDService().IdentifyWait(c):
		case <-ctx.Done():
		}
	}
}

// usesAsServer implements replica.Config.KeepNonMember. Besides the named servers, it covers those that this node has
// dialled: the relays of other members, and the servers on the path of a DHT lookup.
func (n *Node) usesAsServer(ctx context.Context, c network.Conn) bool {
	id := c.RemotePeer()
	named := len(n.namedServer(id)) > 0
	const mayLeadToServer = conns.Relay | conns.Rendezvous | conns.Bootstrap | conns.Command | conns.Other // libp2p dials a circuit's relay
	if !named && !conns.Origin(n.bare, c).Has(mayLeadToServer) {
		return false
	}
	n.awaitIdentify(ctx, c)
	if addrs.SupportsNetwork(n.host, id, n.cfg.Network.Name) {
		return false // the access list decides about nodes
	}
	service, _ := n.host.Peerstore().FirstSupportedProtocol(id, proto.ProtoIDv2Hop, dht.ProtocolDHT) // none if identify failed
	return named || service != ""
}

// joinsByRendezvous reports whether this node expects to find an existing network in the DHT.
func (n *Node) joinsByRendezvous() bool {
	return len(n.dhtServers) > 0 && !slices.Contains(n.info.Authorities, n.info.ID)
}

func (n *Node) rendezvousFeature() feature.Feature {
	r := &join.Rendezvous{
		Host: n.bare, Servers: n.dhtServers, Network: n.cfg.Network.Name, Authorities: n.info.Authorities,
		Admits: n.gate.Admits, Dial: n.dialServer, Found: n.discovery.Add, Log: n.log,
	}
	return r.Feature()
}
