// This file holds the selection of relay candidates for AutoRelay.

package nat

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/host/autorelay"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/proto"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

const (
	// RelaysWanted is the number of reservations that an unreachable host keeps, so that one relay may fail.
	RelaysWanted = 2

	// relaySearchInterval is the minimum time between searches for relays, and relayBackoff the time before retrying a relay
	// that refused. libp2p's defaults of 30 s and 1 h are too long for a network that may have a single relay. Guesses.
	relaySearchInterval = 10 * time.Second
	relayBackoff        = 30 * time.Second

	// RelaySettleTime is how long a host may need to find a relay, including one retry of a relay that refused it.
	RelaySettleTime = relayBackoff + relaySearchInterval

	// memberRelayWait is how long members have to grant a reservation before a non-member is asked. It expires before the
	// next search.
	memberRelayWait = relaySearchInterval / 2
)

// relayFinder supplies candidates to libp2p's AutoRelay and tracks the reservations that AutoRelay obtains. It is safe for
// concurrent use.
type relayFinder struct {
	network string
	members func(context.Context) []peer.AddrInfo // members that advertise a relay, connected or not
	wake    chan struct{}                         // signals that there may be a new candidate

	mu           sync.Mutex
	host         host.Host                         // nil until attach
	reservations map[peer.ID][]multiaddr.Multiaddr // the circuit addresses at each relay
	asked        time.Time                         // when candidates were first offered without a reservation resulting; zero otherwise
}

func newRelayFinder(network string, members func(context.Context) []peer.AddrInfo) *relayFinder {
	return &relayFinder{network: network, members: members, wake: make(chan struct{}, 1)}
}

// option makes the host keep relay reservations while it is private.
func (r *relayFinder) option() libp2p.Option {
	return libp2p.EnableAutoRelayWithPeerSource(r.offer, autorelay.WithNumRelays(RelaysWanted), autorelay.WithMinCandidates(1),
		autorelay.WithBootDelay(0), autorelay.WithMinInterval(relaySearchInterval), autorelay.WithBackoff(relayBackoff))
}

func (r *relayFinder) attach(h host.Host) {
	r.mu.Lock()
	r.host = h
	r.mu.Unlock()
	r.notify()
}

func (r *relayFinder) notify() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// peerIdentified wakes the search if the newly identified peer p is a relay.
func (r *relayFinder) peerIdentified(p peer.ID) {
	r.mu.Lock()
	h := r.host
	r.mu.Unlock()
	if supportsRelay(h, p) {
		r.notify()
	}
}

func supportsRelay(h host.Host, p peer.ID) bool {
	supported, err := h.Peerstore().SupportsProtocols(p, proto.ProtoIDv2Hop)
	return err == nil && len(supported) > 0
}

// setReservations records the host's current circuit addresses.
func (r *relayFinder) setReservations(addrs []multiaddr.Multiaddr) {
	reservations := map[peer.ID][]multiaddr.Multiaddr{}
	for _, addr := range addrs {
		at, _ := multiaddr.SplitFunc(addr, func(c multiaddr.Component) bool { return c.Protocol().Code == multiaddr.P_CIRCUIT })
		if _, id := peer.SplitAddr(at); id != "" {
			reservations[id] = append(reservations[id], addr)
		}
	}
	r.mu.Lock()
	r.reservations, r.asked = reservations, time.Time{}
	r.mu.Unlock()
	r.notify()
}

// current returns the host's reservations.
func (r *relayFinder) current() map[peer.ID][]multiaddr.Multiaddr {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.reservations)
}

// offer is an autorelay.PeerSource. It waits until there is a candidate and then sends at most the requested number.
func (r *relayFinder) offer(ctx context.Context, most int) <-chan peer.AddrInfo {
	found := make(chan peer.AddrInfo)
	go func() {
		defer close(found)
		for {
			free := r.candidates(ctx)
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
			case <-r.wake:
			case <-ctx.Done():
				return
			}
		}
	}()
	return found
}

// offered records that AutoRelay has been given candidates.
func (r *relayFinder) offered() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.reservations) == 0 && r.asked.IsZero() {
		r.asked = time.Now()
	}
}

// candidates returns the relays at which the host has no reservation: members that run a relay or, if there are none, any
// connected relay. A non-member's relay limits connections, and gossipsub does not use limited connections. So if the
// members grant no reservation, only one non-member is added, which leaves a slot for a member.
func (r *relayFinder) candidates(ctx context.Context) []peer.AddrInfo {
	r.mu.Lock()
	h, reservations, asked := r.host, r.reservations, r.asked
	r.mu.Unlock()
	if h == nil || len(reservations) >= RelaysWanted {
		return nil
	}
	members := r.members(ctx)
	var nonMembers []peer.AddrInfo
	for _, id := range h.Network().Peers() {
		info := h.Peerstore().PeerInfo(id)
		switch known := slices.ContainsFunc(members, func(m peer.AddrInfo) bool { return m.ID == id }); {
		case known || h.Network().Connectedness(id) != network.Connected || !supportsRelay(h, id):
		case addrs.SupportsNetwork(h, id, r.network):
			members = append(members, info)
		default:
			nonMembers = append(nonMembers, info)
		}
	}
	if len(members) == 0 {
		members = nonMembers
	} else if len(nonMembers) > 0 && !asked.IsZero() && time.Since(asked) > memberRelayWait && !hasReservation(h) {
		members = slices.Insert(members, 0, nonMembers[rand.N(len(nonMembers))])
	}
	return slices.DeleteFunc(members, func(info peer.AddrInfo) bool { return reservations[info.ID] != nil })
}

// hasReservation reports whether h has a reservation at any relay. For a relay without a public address, the protected
// connection is the only sign that libp2p gives.
func hasReservation(h host.Host) bool {
	return slices.ContainsFunc(h.Network().Peers(), func(p peer.ID) bool { return h.ConnManager().IsProtected(p, "autorelay") })
}
