package node

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/config"
	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	basichost "github.com/libp2p/go-libp2p/p2p/host/basic"
	"github.com/libp2p/go-libp2p/p2p/host/eventbus"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
)

// reachability finds out how others reach this host, and tells those parts of it that help where they cannot: the one that keeps
// places at relays, the hole puncher, the DHT.
//
// libp2p would leave the verdict to AutoNAT v1, whose first one comes after 30 s and calls a router open that lets a dial back in.
// Here a host that is seen at an address which none of its interfaces has is behind a router, so others do not reach it until one
// of them has, by AutoNAT v2. Its methods may be called concurrently.
type reachability struct {
	cfg        *NetworkConfig
	log        *slog.Logger
	interfaces *interfaces
	relays     *relays
	punches    *punches

	host    atomic.Pointer[confirming] // nil while it is made
	events  event.Subscription
	emitter event.Emitter
	router  atomic.Pointer[router] // nil: the router is not asked

	mu      sync.Mutex
	seen    sightings
	verdict network.Reachability
}

// confirming is libp2p's host, which asks others to dial its addresses back.
type confirming interface {
	identifying
	ConfirmedAddrs() (reachable, unreachable, unknown []multiaddr.Multiaddr)
	AllAddrs() []multiaddr.Multiaddr
}

func (n *Node) newReachability() *reachability {
	return &reachability{
		cfg: &n.cfg.Network, interfaces: n.interfaces, log: n.log,
		relays: newRelays(n.cfg.Network.Name, n.relayMembers), punches: newPunches(n.log),
	}
}

// options are those of the host.
func (r *reachability) options() []libp2p.Option {
	options := []libp2p.Option{libp2p.EnableAutoNATv2()}
	if r.cfg.RelayService { // other libp2p programs find out by v1 whether they need a relay
		options = append(options, libp2p.ForceReachabilityPublic(), libp2p.EnableNATService())
	} else {
		options = append(options, ownVerdict)
	}
	if r.cfg.UPnP {
		options = append(options, libp2p.NATManager(func(n network.Network) basichost.NATManager {
			r.router.Store(newRouter(func() basichost.NATManager { return basichost.NewNATManager(n) }))
			return r.router.Load()
		}))
	}
	if r.cfg.Relay == RelayOff {
		return append(options, libp2p.DisableRelay())
	}
	return append(options, r.relays.option())
}

// ownVerdict keeps AutoNAT v1 from one.
func ownVerdict(c *config.Config) error {
	unknown := network.ReachabilityUnknown
	c.ForceReachability = &unknown
	return nil
}

// attach gives r its host, which must be libp2p's own.
func (r *reachability) attach(h host.Host) (err error) {
	c, ok := h.(confirming)
	if !ok {
		return fmt.Errorf("reachability: %T does not report confirmed addresses", h)
	}
	r.events, err = h.EventBus().Subscribe([]any{
		new(event.EvtPeerIdentificationCompleted), new(event.EvtHostReachableAddrsChanged), new(event.EvtLocalAddressesUpdated),
		new(event.EvtAutoRelayAddrsUpdated),
	}, eventbus.Name("p2pnode/reachability"), eventbus.BufSize(256))
	if err != nil {
		return fmt.Errorf("reachability: %w", err)
	}
	if r.emitter, err = h.EventBus().Emitter(new(event.EvtLocalReachabilityChanged), eventbus.Stateful); err != nil {
		return fmt.Errorf("reachability: %w", err)
	}
	r.host.Store(&c)
	r.relays.attach(h)
	return nil
}

// run follows what the host hears until ctx is done.
func (r *reachability) run(ctx context.Context) error {
	defer r.events.Close()
	defer r.emitter.Close()
	defer r.punches.close()
	for {
		r.judge()
		select {
		case <-ctx.Done():
			return nil
		case e := <-r.events.Out():
			switch e := e.(type) {
			case event.EvtPeerIdentificationCompleted:
				r.see(e)
				r.relays.met(e.Peer)
			case event.EvtAutoRelayAddrsUpdated:
				r.relays.reserved(e.RelayAddrs)
			}
		}
	}
}

// see takes note of where a peer sees this host.
func (r *reachability) see(e event.EvtPeerIdentificationCompleted) {
	if e.ObservedAddr == nil || !r.listensAt(e.Conn.LocalMultiaddr()) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.seen.add(e.ObservedAddr, e.Conn, time.Now())
}

// listensAt says whether local is one of the ports that this host listens on: what others see of another port leads nowhere.
func (r *reachability) listensAt(local multiaddr.Multiaddr) bool {
	return len(local) > 1 && slices.ContainsFunc((*r.host.Load()).Network().ListenAddresses(), func(addr multiaddr.Multiaddr) bool {
		return len(addr) > 1 && addr[1].Equal(&local[1])
	})
}

// judge tells the host's parts when the verdict has changed.
func (r *reachability) judge() {
	verdict := r.judged()
	r.mu.Lock()
	old := r.verdict
	r.verdict = verdict
	r.mu.Unlock()
	if r.cfg.HolePunching && r.cfg.Relay != RelayOff {
		r.punches.start(*r.host.Load(), r.public)
	}
	if verdict == old {
		return
	}
	r.log.Info("reachability", "is", reachWords[verdict], "was", reachWords[old])
	if err := r.emitter.Emit(event.EvtLocalReachabilityChanged{Reachability: verdict}); err != nil {
		r.log.Warn("cannot emit the reachability event", "error", err)
	}
}

var reachWords = map[network.Reachability]string{
	network.ReachabilityPublic: ReachPublic, network.ReachabilityPrivate: ReachPrivate, network.ReachabilityUnknown: "unknown",
}

// judged is public when others reached this host or may be expected to, private when one of its addresses was dialled in vain and
// none otherwise, or when a router is before it, and unknown on a network of its own.
func (r *reachability) judged() network.Reachability {
	h, now := *r.host.Load(), time.Now()
	reachable, unreachable, _ := h.ConfirmedAddrs()
	r.mu.Lock()
	seen := r.seen.addrs()
	r.mu.Unlock()
	own := func(addr multiaddr.Multiaddr) bool { return r.interfaces.own(addr, now) }
	outside := func(addr multiaddr.Multiaddr) bool { return !manet.IsPrivateAddr(addr) }
	switch {
	case r.cfg.Relay == RelayOnly:
		return network.ReachabilityPrivate
	case len(r.cfg.Announce)+len(reachable) > 0 || r.cfg.RelayService || slices.ContainsFunc(multiaddrs(r.cfg.AnnounceAdd), outside):
		return network.ReachabilityPublic
	case len(unreachable) > 0 || translated(seen, own):
		return network.ReachabilityPrivate
	case slices.ContainsFunc(h.AllAddrs(), func(addr multiaddr.Multiaddr) bool { return manet.IsPublicAddr(addr) && own(addr) }):
		return network.ReachabilityPublic
	}
	return network.ReachabilityUnknown
}

// translated says whether, over some version of IP, all who saw this host saw it at an address that is not its own. One who says so
// against others may lie.
func translated(seen []multiaddr.Multiaddr, own func(multiaddr.Multiaddr) bool) bool {
	return slices.ContainsFunc(seen, func(addr multiaddr.Multiaddr) bool {
		return !slices.ContainsFunc(seen, func(other multiaddr.Multiaddr) bool { return other[0].Code() == addr[0].Code() && own(other) })
	})
}

// public are the addresses at which a hole can be made in the router before this host, and its own of the Internet.
func (r *reachability) public() []multiaddr.Multiaddr {
	r.mu.Lock()
	addrs := r.seen.addrs()
	r.mu.Unlock()
	for _, addr := range (*r.host.Load()).AllAddrs() {
		if manet.IsPublicAddr(addr) && !slices.ContainsFunc(addrs, addr.Equal) {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// doubtful says whether addr is one that others saw, but that nobody has reached this host at: telling it would have all dial it
// in vain.
func (r *reachability) doubtful(addr multiaddr.Multiaddr) bool {
	h := r.host.Load()
	if h == nil || !manet.IsPublicAddr(addr) || isCircuit(addr) || r.interfaces.own(addr, time.Now()) || r.mapped(addr) {
		return false
	}
	reachable, _, _ := (*h).ConfirmedAddrs()
	return !slices.ContainsFunc(reachable, addr.Equal)
}

// mapped says whether the router forwards addr to this host, as far as it says so.
func (r *reachability) mapped(addr multiaddr.Multiaddr) bool {
	return slices.ContainsFunc(r.mappings(), func(m Mapping) bool { return m.Outside.Equal(addr) })
}

// mappings are the ports that the router forwards to this host.
func (r *reachability) mappings() (all []Mapping) {
	router, h := r.router.Load(), r.host.Load()
	if router == nil || h == nil {
		return nil
	}
	for _, inside := range (*h).Network().ListenAddresses() {
		if outside := router.GetMapping(inside); outside != nil {
			all = append(all, Mapping{Inside: inside, Outside: outside})
		}
	}
	return all
}

func isCircuit(addr multiaddr.Multiaddr) bool {
	_, err := addr.ValueForProtocol(multiaddr.P_CIRCUIT)
	return err == nil
}

// Mapping is a port that the router forwards to this node.
type Mapping struct {
	Inside, Outside multiaddr.Multiaddr // where the node listens, and where others reach it
}

// Reachability is how others reach this node, as far as it knows.
type Reachability struct {
	// Status is ReachPublic when others have reached it or may be expected to, ReachPrivate when they did not or a router is before
	// it, "" on a network of its own and in profile local.
	Status string

	Announced                       []multiaddr.Multiaddr // what it tells others, relayed addresses too
	Reachable, Unreachable, Untried []multiaddr.Multiaddr // its addresses of the Internet, by whether others could dial them back
	Seen                            []Sighting            // where others saw it, the newest last
	TCPMapping, UDPMapping          string                // how its router maps ports: NATSame, NATVaries; "" for not known, or no router

	Router   bool      // there is one that forwards ports when it is asked, by UPnP or NAT-PMP
	Mappings []Mapping // that it forwards

	Relays      map[peer.ID][]multiaddr.Multiaddr // where this node has a place, and the addresses by which others reach it there
	HolePunches []HolePunch                       // the last with each peer, the newest last
}

// Reachability says how others reach this node.
func (n *Node) Reachability() Reachability {
	all := Reachability{Announced: n.host.Addrs()}
	r := n.reachability
	if r == nil {
		return all
	}
	all.Reachable, all.Unreachable, all.Untried = (*r.host.Load()).ConfirmedAddrs()
	if router := r.router.Load(); router != nil {
		all.Router, all.Mappings = router.HasDiscoveredNAT(), r.mappings()
	}
	all.Relays, all.HolePunches = r.relays.held(), r.punches.last()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.verdict != network.ReachabilityUnknown {
		all.Status = reachWords[r.verdict]
	}
	all.Seen = slices.Clone(r.seen)
	all.TCPMapping, all.UDPMapping = r.seen.kind(true), r.seen.kind(false)
	return all
}

// moved follows new addresses that a member tells. A nil r does nothing.
func (r *reachability) moved(info peer.AddrInfo) {
	if r != nil {
		r.punches.moved(info)
	}
}

// membersChanged has a node without a place look for relays again. A nil r does nothing.
func (r *reachability) membersChanged() {
	if r != nil {
		r.relays.tell()
	}
}
