package node

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/p2p/host/autorelay"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/proto"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/relay"
	"github.com/multiformats/go-multiaddr"
)

const (
	relaysWanted = 2 // places at relays that a node keeps which nobody reaches: one may go

	// relayAgain is the least pause between two looks for relays, and relayRefused how long one is left alone that had no place.
	// libp2p's own are 30 s and 1 h: a network of ours may have one relay. Guesses.
	relayAgain   = 10 * time.Second
	relayRefused = 30 * time.Second

	// relayAnswer is how long members have to give a place before a stranger is asked: it is over at the next look.
	relayAnswer = relayAgain / 2

	// relayStay is how long a full relay lets a peer stay that has been told of others: that nobody reaches it takes it 20 s to find
	// out, and then it wants a place.
	relayStay = 30 * time.Second
)

// relays are those that this node knows and has places at. libp2p's AutoRelay keeps the places; it gets its candidates here. Safe
// for concurrent use.
type relays struct {
	network string
	members func(context.Context) []peer.AddrInfo // those that say that they relay, connected or not
	news    chan struct{}                         // holds a token when there may be another one

	mu     sync.Mutex
	host   host.Host                         // nil until there is one
	places map[peer.ID][]multiaddr.Multiaddr // at which relays, and the addresses by which others reach this node there
	asked  time.Time                         // since when relays are offered without a place having come of it; zero: they are not
}

func newRelays(network string, members func(context.Context) []peer.AddrInfo) *relays {
	return &relays{network: network, members: members, news: make(chan struct{}, 1)}
}

// option has a host that nobody is known to reach keep places at relays.
func (r *relays) option() libp2p.Option {
	return libp2p.EnableAutoRelayWithPeerSource(r.offer, autorelay.WithNumRelays(relaysWanted), autorelay.WithMinCandidates(1),
		autorelay.WithBootDelay(0), autorelay.WithMinInterval(relayAgain), autorelay.WithBackoff(relayRefused))
}

func (r *relays) attach(h host.Host) {
	r.mu.Lock()
	r.host = h
	r.mu.Unlock()
	r.tell()
}

func (r *relays) tell() {
	select {
	case r.news <- struct{}{}:
	default:
	}
}

// met notes that a peer is connected and said what it speaks.
func (r *relays) met(p peer.ID) {
	r.mu.Lock()
	h := r.host
	r.mu.Unlock()
	if relaysFor(h, p) {
		r.tell()
	}
}

func relaysFor(h host.Host, p peer.ID) bool {
	speaks, err := h.Peerstore().SupportsProtocols(p, proto.ProtoIDv2Hop)
	return err == nil && len(speaks) > 0
}

// reserved notes by which relayed addresses others reach this node.
func (r *relays) reserved(addrs []multiaddr.Multiaddr) {
	places := map[peer.ID][]multiaddr.Multiaddr{}
	for _, addr := range addrs {
		at, _ := multiaddr.SplitFunc(addr, func(c multiaddr.Component) bool { return c.Protocol().Code == multiaddr.P_CIRCUIT })
		if _, id := peer.SplitAddr(at); id != "" {
			places[id] = append(places[id], addr)
		}
	}
	r.mu.Lock()
	r.places, r.asked = places, time.Time{}
	r.mu.Unlock()
	r.tell()
}

// held are the places that this node has.
func (r *relays) held() map[peer.ID][]multiaddr.Multiaddr {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.places)
}

// offer is an autorelay.PeerSource: up to most relays at which there is no place yet, as soon as one is known.
func (r *relays) offer(ctx context.Context, most int) <-chan peer.AddrInfo {
	found := make(chan peer.AddrInfo)
	go func() {
		defer close(found)
		for {
			free := r.free(ctx)
			for _, info := range free[:min(len(free), most)] {
				select {
				case found <- info:
				case <-ctx.Done():
					return
				}
			}
			if len(free) > 0 {
				r.offered()
				return
			}
			select {
			case <-r.news:
			case <-ctx.Done():
				return
			}
		}
	}()
	return found
}

// offered notes that AutoRelay was given relays to ask.
func (r *relays) offered() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.places) == 0 && r.asked.IsZero() {
		r.asked = time.Now()
	}
}

// free are the relays at which there is no place: members that relay, or else whoever is connected and does. A stranger's relay
// limits connections, and gossipsub does not use such: when members give no place, one stranger is asked, so that room is left for them.
func (r *relays) free(ctx context.Context) []peer.AddrInfo {
	r.mu.Lock()
	h, places, asked := r.host, r.places, r.asked
	r.mu.Unlock()
	if h == nil || len(places) >= relaysWanted {
		return nil
	}
	members := r.members(ctx)
	var strangers []peer.AddrInfo
	for _, id := range h.Network().Peers() {
		info := h.Peerstore().PeerInfo(id)
		switch known := slices.ContainsFunc(members, func(m peer.AddrInfo) bool { return m.ID == id }); {
		case known || h.Network().Connectedness(id) != network.Connected || !relaysFor(h, id):
		case speaks(h, id, r.network):
			members = append(members, info)
		default:
			strangers = append(strangers, info)
		}
	}
	if len(members) == 0 {
		members = strangers
	} else if len(strangers) > 0 && !asked.IsZero() && time.Since(asked) > relayAnswer && !hasPlace(h) {
		members = slices.Insert(members, 0, strangers[rand.N(len(strangers))])
	}
	return slices.DeleteFunc(members, func(info peer.AddrInfo) bool { return places[info.ID] != nil })
}

// hasPlace says whether h has one at any relay. Of one that has no public address libp2p tells nothing else.
func hasPlace(h host.Host) bool {
	return slices.ContainsFunc(h.Network().Peers(), func(p peer.ID) bool { return h.ConnManager().IsProtected(p, "autorelay") })
}

const (
	// relayPlaces of one IP address and circuits of one member are what a relay allows: whole offices are behind one, and a member
	// whose neighbours are all behind routers has as many relayed connections. libp2p's own are 8 and 16.
	relayPlaces   = 128
	relayCircuits = 64
	identifyFor   = 5 * time.Second
)

// serveRelay relays connections between members, without a limit on them: gossipsub leaves out those that have one.
func (n *Node) serveRelay() error {
	resources := relay.DefaultResources()
	resources.Limit = nil
	resources.MaxReservations = n.cfg.Network.MaxPeers
	resources.MaxReservationsPerIP, resources.MaxReservationsPerASN = relayPlaces, relayPlaces
	resources.MaxCircuits = relayCircuits
	service, err := relay.New(n.host, relay.WithResources(resources), relay.WithACL(membersOnly{n}))
	if err != nil {
		return fmt.Errorf("relay service: %w", err)
	}
	n.endRelay = service.Close
	return nil
}

// membersOnly lets nobody use the relay service but peers of this network: it is without limits.
type membersOnly struct{ n *Node }

func (m membersOnly) AllowReserve(p peer.ID, _ multiaddr.Multiaddr) bool { return m.n.ours(p) }

func (m membersOnly) AllowConnect(from peer.ID, _ multiaddr.Multiaddr, to peer.ID) bool {
	return m.n.ours(from) && m.n.ours(to)
}

// ours says whether p, which is connected, takes part in this network. It waits for p to say what it speaks.
func (n *Node) ours(p peer.ID) bool {
	ctx, cancel := context.WithTimeout(context.Background(), identifyFor)
	defer cancel()
	said := (*n.reachability.host.Load()).IDService()
	for _, conn := range n.host.Network().ConnsToPeer(p) {
		select {
		case <-said.IdentifyWait(conn):
		case <-ctx.Done():
		}
	}
	return n.gate.Admits(p) && speaks(n.host, p, n.cfg.Network.Name)
}

// speaks says whether p has told that it speaks a protocol of a network.
func speaks(h host.Host, p peer.ID, network string) bool {
	protocols, err := h.Peerstore().GetProtocols(p)
	return err == nil && slices.ContainsFunc(protocols, func(id protocol.ID) bool {
		return strings.HasPrefix(string(id), prefix+network+"/")
	})
}

// relayMembers are the live members that say that they relay, with their addresses; none before this node takes part.
func (n *Node) relayMembers(ctx context.Context) (relays []peer.AddrInfo) {
	select {
	case <-n.ready:
	default:
		return nil
	}
	members, err := n.replica.Members(ctx)
	if err != nil {
		return nil
	}
	reach, err := n.Reach(ctx)
	if err != nil {
		return nil
	}
	for _, m := range members {
		if m.Status == "alive" && m.Tags[relayTag] != "" && m.ID != n.info.ID && reach[m.ID].Status == ReachPublic {
			relays = append(relays, peer.AddrInfo{ID: m.ID, Addrs: reach[m.ID].Addrs})
		}
	}
	return relays
}
