// This file holds the Manager, which classifies the host as public or private.

package nat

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
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/proto"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

// Values of Reachability.Status.
const (
	Public  = "public"
	Private = "private"
)

// Config configures a Manager.
type Config struct {
	Network string // the name of the p2pnode network

	Announce    []multiaddr.Multiaddr // advertised instead of the detected addresses
	AnnounceAdd []multiaddr.Multiaddr // advertised in addition to them

	RelayOff     bool // neither accept nor dial relayed connections
	RelayOnly    bool // assume that the host is not directly reachable
	RelayService bool // the host runs a relay
	HolePunching bool
	PortMapping  bool // ask the gateway to forward the listen ports

	StaticRelays []peer.AddrInfo                                          // always used, whatever the reachability
	Dial         func(context.Context, conns.Reason, peer.AddrInfo) error // connects to a relay
	Hidden       func(multiaddr.Multiaddr) bool                           // reports whether an address must not be advertised

	Interfaces      *Interfaces
	WatchInterfaces func(ctx context.Context, check func()) // addrrank.WatchInterfaces; nil in virtual time
	RelayMembers    func(context.Context) []peer.AddrInfo   // returns the members that run a relay
	Logger          *slog.Logger
}

// Manager determines whether peers can reach a host, and publishes the result to the components that depend on it:
// the relay reservations, the hole puncher and the DHT. It is safe for concurrent use.
//
// libp2p would use AutoNAT v1, which gives its first result only after 30 s and treats any NAT that lets a dial-back through
// as open. Instead, Manager assumes that a host is behind a NAT if peers observe an address that none of its interfaces has.
// Such a host is private until AutoNAT v2 confirms one of its addresses.
type Manager struct {
	cfg     Config
	relays  *relayKeeper
	punches *holePuncher

	host       atomic.Pointer[confirmingHost] // nil until Attach
	redialing  *redialingHost                 // wraps host
	events     event.Subscription
	emitter    event.Emitter
	portMapper atomic.Pointer[portMapper] // nil if port mapping is disabled

	distantRelay bool // a relay has been met beyond a NAT or at a public address; only Run uses it

	mu       sync.Mutex
	observed observations
	status   network.Reachability
}

// confirmingHost is libp2p's basic host, which confirms its addresses with AutoNAT v2.
type confirmingHost interface {
	identifyHost
	ConfirmedAddrs() (reachable, unreachable, unknown []multiaddr.Multiaddr)
	AllAddrs() []multiaddr.Multiaddr
}

// New returns a Manager. Create the host with its Options, then call Attach and Run.
func New(cfg Config) *Manager {
	punches := newHolePuncher(cfg.Logger)
	return &Manager{cfg: cfg, relays: newRelayKeeper(&cfg, punches), punches: punches}
}

// Options returns the libp2p options that the host must be created with.
func (r *Manager) Options() []libp2p.Option {
	options := []libp2p.Option{libp2p.EnableAutoNATv2()}
	if r.cfg.RelayService { // other libp2p programs use AutoNAT v1 to decide whether they need a relay
		options = append(options, libp2p.ForceReachabilityPublic(), libp2p.EnableNATService())
	} else {
		options = append(options, disableAutoNATv1)
	}
	if r.cfg.PortMapping {
		options = append(options, libp2p.NATManager(func(n network.Network) basichost.NATManager {
			r.portMapper.Store(newPortMapper(func() basichost.NATManager { return basichost.NewNATManager(n) }))
			return r.portMapper.Load()
		}))
	}
	if r.cfg.RelayOff {
		return append(options, libp2p.DisableRelay())
	}
	return options
}

// disableAutoNATv1 forces reachability to Unknown, so that AutoNAT v1 never publishes a result. This package publishes its
// own.
func disableAutoNATv1(c *config.Config) error {
	unknown := network.ReachabilityUnknown
	c.ForceReachability = &unknown
	return nil
}

// Attach connects r to its host, which must be the unwrapped result of libp2p.New.
func (r *Manager) Attach(h host.Host) (err error) {
	c, ok := h.(confirmingHost)
	if !ok {
		return fmt.Errorf("reachability: %T does not report confirmed addresses", h)
	}
	r.events, err = h.EventBus().Subscribe([]any{
		new(event.EvtPeerIdentificationCompleted), new(event.EvtHostReachableAddrsChanged), new(event.EvtLocalAddressesUpdated),
	}, eventbus.Name("p2pnode/reachability"), eventbus.BufSize(256))
	if err != nil {
		return fmt.Errorf("reachability: %w", err)
	}
	if r.emitter, err = h.EventBus().Emitter(new(event.EvtLocalReachabilityChanged), eventbus.Stateful); err != nil {
		return fmt.Errorf("reachability: %w", err)
	}
	if r.relays.emitter, err = h.EventBus().Emitter(new(event.EvtAutoRelayAddrsUpdated), eventbus.Stateful); err != nil {
		return fmt.Errorf("reachability: %w", err)
	}
	r.host.Store(&c)
	r.redialing = newRedialingHost(c)
	r.relays.host, r.relays.held = h, conns.NewClaim(h, conns.Relay)
	return nil
}

// Host returns the attached host, wrapped so that its dials start again when the machine gets a new address. All of a node's
// dials must go through it.
func (r *Manager) Host() host.Host { return r.redialing }

// Run processes the host's events until ctx is done. Attach must have been called.
func (r *Manager) Run(ctx context.Context) error {
	defer r.events.Close()
	defer r.emitter.Close()
	defer r.punches.close()
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() { r.relays.run(ctx) })
	loops.Go(func() { r.recheckLoop(ctx) })
	interfacesChanged := make(chan struct{}, 1)
	loops.Go(func() { r.followInterfaces(ctx, interfacesChanged) })
	if watch := r.cfg.WatchInterfaces; watch != nil {
		loops.Go(func() { watch(ctx, func() { wait.Signal(interfacesChanged) }) })
	}
	for {
		r.update()
		select {
		case <-ctx.Done():
			return nil
		case e := <-r.events.Out():
			if e, ok := e.(event.EvtPeerIdentificationCompleted); ok {
				r.observe(e)
				r.meetRelay(e)
			}
		}
	}
}

// meetRelay starts a search if the identified peer is a relay.
func (r *Manager) meetRelay(e event.EvtPeerIdentificationCompleted) {
	if !slices.Contains(e.Protocols, proto.ProtoIDv2Hop) || addrs.IsCircuit(e.Conn.RemoteMultiaddr()) {
		return
	}
	translated := e.ObservedAddr != nil && !r.cfg.Interfaces.Own(e.ObservedAddr, time.Now())
	if translated || publicAndDirect(e.Conn) {
		r.distantRelay = true
	}
	r.relays.notify()
}

// observe records the address at which a peer observed this host.
func (r *Manager) observe(e event.EvtPeerIdentificationCompleted) {
	if e.ObservedAddr == nil || !r.listensAt(e.Conn.LocalMultiaddr()) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.observed.add(e.ObservedAddr, e.Conn, time.Now())
}

// listensAt reports whether local uses one of the host's listen ports. The observed address of an ephemeral port is not
// dialable.
func (r *Manager) listensAt(local multiaddr.Multiaddr) bool {
	return len(local) > 1 && slices.ContainsFunc((*r.host.Load()).Network().ListenAddresses(), func(addr multiaddr.Multiaddr) bool {
		return len(addr) > 1 && addr[1].Equal(&local[1])
	})
}

// update reclassifies the host, starts hole punching when possible, and emits an event if the status has changed.
func (r *Manager) update() {
	status := r.classify()
	r.mu.Lock()
	old := r.status
	r.status = status
	r.mu.Unlock()
	if r.cfg.HolePunching && !r.cfg.RelayOff {
		r.punches.start(*r.host.Load(), r.publicAddrs)
	}
	if needed := r.needsRelay(status); r.relays.needed.Swap(needed) != needed {
		r.relays.notify()
	}
	if status == old {
		return
	}
	r.cfg.Logger.Info("reachability", "is", statusNames[status], "was", statusNames[old])
	if err := r.emitter.Emit(event.EvtLocalReachabilityChanged{Reachability: status}); err != nil {
		r.cfg.Logger.Warn("cannot emit the reachability event", "error", err)
	}
}

// needsRelay reports whether the host should look for relays. On a flat private network it does not, because a relayed
// connection that happened to win against a direct one would never be replaced.
func (r *Manager) needsRelay(status network.Reachability) bool {
	if r.cfg.RelayOff || status == network.ReachabilityPublic {
		return false
	}
	return status == network.ReachabilityPrivate || r.distantRelay
}

var statusNames = map[network.Reachability]string{
	network.ReachabilityPublic: Public, network.ReachabilityPrivate: Private, network.ReachabilityUnknown: "unknown",
}

// classify returns Public if peers have reached the host or can be expected to, and Private if dial-backs have only failed
// or the host is behind a NAT. It returns Unknown on an isolated network.
func (r *Manager) classify() network.Reachability {
	h, now := *r.host.Load(), time.Now()
	reachable, unreachable, _ := h.ConfirmedAddrs()
	r.mu.Lock()
	seen := r.observed.addrs()
	r.mu.Unlock()
	own := func(addr multiaddr.Multiaddr) bool { return r.cfg.Interfaces.Own(addr, now) }
	outside := func(addr multiaddr.Multiaddr) bool { return !manet.IsPrivateAddr(addr) }
	switch {
	case r.cfg.RelayOnly:
		return network.ReachabilityPrivate
	case len(r.cfg.Announce)+len(reachable) > 0 || slices.ContainsFunc(r.cfg.AnnounceAdd, outside):
		return network.ReachabilityPublic
	case len(unreachable) > 0 || behindNAT(seen, own):
		return network.ReachabilityPrivate
	case slices.ContainsFunc(h.AllAddrs(), func(addr multiaddr.Multiaddr) bool { return manet.IsPublicAddr(addr) && own(addr) }):
		return network.ReachabilityPublic
	}
	return network.ReachabilityUnknown
}

// behindNAT reports whether, for some IP version, every observed address is foreign to this host. A single peer that
// contradicts the others may be lying.
func behindNAT(seen []multiaddr.Multiaddr, own func(multiaddr.Multiaddr) bool) bool {
	return slices.ContainsFunc(seen, func(addr multiaddr.Multiaddr) bool {
		return !slices.ContainsFunc(seen, func(other multiaddr.Multiaddr) bool { return other[0].Code() == addr[0].Code() && own(other) })
	})
}

// publicAddrs returns the addresses for hole punching: the observed addresses and the host's own public ones.
func (r *Manager) publicAddrs() []multiaddr.Multiaddr {
	r.mu.Lock()
	addrs := r.observed.addrs()
	r.mu.Unlock()
	for _, addr := range (*r.host.Load()).AllAddrs() {
		if manet.IsPublicAddr(addr) && !slices.ContainsFunc(addrs, addr.Equal) {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// Unconfirmed reports whether addr is an observed address that no peer has successfully dialled. Advertising it would only
// cause failed dials.
func (r *Manager) Unconfirmed(addr multiaddr.Multiaddr) bool {
	h := r.host.Load()
	if h == nil || !manet.IsPublicAddr(addr) || addrs.IsCircuit(addr) || r.cfg.Interfaces.Own(addr, time.Now()) || r.mapped(addr) {
		return false
	}
	reachable, _, _ := (*h).ConfirmedAddrs()
	return !slices.ContainsFunc(reachable, addr.Equal)
}

// mapped reports whether the gateway claims to forward addr to this host.
func (r *Manager) mapped(addr multiaddr.Multiaddr) bool {
	return slices.ContainsFunc(r.mappings(), func(m Mapping) bool { return m.Outside.Equal(addr) })
}

// mappings returns the ports that the gateway forwards to this host.
func (r *Manager) mappings() (all []Mapping) {
	router, h := r.portMapper.Load(), r.host.Load()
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

// Mapping is a port mapping on the gateway, created by UPnP or NAT-PMP.
type Mapping struct {
	Inside, Outside multiaddr.Multiaddr // the listen address and the external address
}

// Reachability is what a node knows about how peers can reach it.
type Reachability struct {
	// Status is "public" if peers have reached the node or can be expected to, and "private" if they could not or it is
	// behind a NAT. It is "" on an isolated network and in profile local.
	Status string

	Announced                       []multiaddr.Multiaddr // the advertised addresses, including relayed ones; package node fills it in
	Reachable, Unreachable, Untried []multiaddr.Multiaddr // the public addresses, by AutoNAT result
	Seen                            []Sighting            // the observed addresses, newest last
	TCPMapping, UDPMapping          string                // the NAT's mapping behaviour: "same" or "varies"; "" if unknown or without a NAT

	Router   bool      // a gateway that supports UPnP or NAT-PMP was found
	Mappings []Mapping // the ports that it forwards

	Relays      map[peer.ID][]multiaddr.Multiaddr // the circuit addresses of each relay reservation
	HolePunches []HolePunch                       // the latest attempt with each peer, newest last
}

// Reachability returns the current findings, or the zero value if r is nil. Attach must have been called.
func (r *Manager) Reachability() Reachability {
	var all Reachability
	if r == nil {
		return all
	}
	all.Reachable, all.Unreachable, all.Untried = (*r.host.Load()).ConfirmedAddrs()
	if router := r.portMapper.Load(); router != nil {
		all.Router, all.Mappings = router.HasDiscoveredNAT(), r.mappings()
	}
	all.Relays, all.HolePunches = map[peer.ID][]multiaddr.Multiaddr{}, r.punches.last()
	for _, relay := range r.Relays() {
		if relay.Err == nil {
			all.Relays[relay.ID] = relay.Circuits
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.status != network.ReachabilityUnknown {
		all.Status = statusNames[r.status]
	}
	all.Seen = slices.Clone(r.observed)
	all.TCPMapping, all.UDPMapping = r.observed.mapping(true), r.observed.mapping(false)
	return all
}

// AddrsChanged handles new addresses published by a member. It does nothing if r is nil.
func (r *Manager) AddrsChanged(info peer.AddrInfo) {
	if r != nil {
		r.punches.addrsChanged(info)
	}
}

// MembersChanged makes a host that lacks reservations search for relays again. It does nothing if r is nil.
func (r *Manager) MembersChanged() {
	if r != nil && r.relays.needed.Load() {
		r.relays.notify()
	}
}
