package node

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/client"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/pb"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/bootstrap"
)

// Verdicts about an address of this node.
const (
	AddrReachable   = "reachable"
	AddrUnreachable = "unreachable"
	AddrUntried     = "not tested"
)

// States of a transport, seen from this node.
const (
	TransportWorks   = "works"
	TransportBlocked = "blocked" // peers that answer over the other one do not over this
)

// Netcheck is how this node reaches others and others reach it, as the API and --json show it. Lists are never null.
type Netcheck struct {
	Schema string `json:"schema"` // p2pnode.netcheck/v1
	ID     string `json:"id"`

	Status  string  `json:"status" enum:"ok,warn,fail"` // fail: nobody can connect to this node, or to the peer it was about
	Cause   string  `json:"cause"`                      // code of the first of causes; "": none
	Causes  []Cause `json:"causes"`                     // what is in the way, the gravest first
	Verdict string  `json:"verdict"`
	ToDo    string  `json:"to_do"` // "": nothing

	UDP        string         `json:"udp"` // works, blocked; "": not known
	TCP        string         `json:"tcp"`
	Reach      string         `json:"reachability"` // as the node tells its own parts: public, private; "": not known
	Router     RouterCheck    `json:"router"`
	Addresses  []AddressCheck `json:"addresses"`
	Relays     []RelayCheck   `json:"relays"`
	HolePunch  PunchCheck     `json:"hole_punching"`
	Dials      []Dial         `json:"dials"`     // of the bootstrap peers, or of the peer that it was about
	Witnesses  []Witness      `json:"witnesses"` // that were asked to dial back
	Clock      *float64       `json:"clock_offset_seconds"`
	ClockLimit float64        `json:"clock_limit_seconds"`

	Peer *PeerCheck `json:"peer,omitempty"` // the peer that it was about

	foreign string // why one of dials, that answers, is of no use
}

// Cause is one thing that is wrong.
type Cause struct {
	Code   string `json:"code"` // a slug of `p2pnode errors`
	Detail string `json:"detail"`
	Hint   string `json:"hint"`
}

// RouterCheck is about a router that translates addresses.
type RouterCheck struct {
	Before     bool     `json:"before"`      // others see this node at an address that is not its own
	SeenAs     []string `json:"seen_as"`     // IP addresses, the newest first
	UDPMapping string   `json:"udp_mapping"` // same for every destination, varies; "": not known
	TCPMapping string   `json:"tcp_mapping"`
	Forwards   bool     `json:"forwards"` // it forwards ports when it is asked, by UPnP or NAT-PMP
	Forwarded  []string `json:"forwarded"`
}

// AddressCheck is about one address of this node.
type AddressCheck struct {
	Addr       string `json:"addr"`
	Verdict    string `json:"verdict" enum:"reachable,unreachable,not tested"`
	Told       bool   `json:"told"`       // others are told of it
	Configured bool   `json:"configured"` // by network.announce or announce_add
	Why        string `json:"why,omitempty"`
}

// RelayCheck is about one relay.
type RelayCheck struct {
	Peer string `json:"peer"`
	Held bool   `json:"held"`          // this node has a place there: others reach it through the relay
	Full bool   `json:"full"`          // it has none left
	Why  string `json:"why,omitempty"` // this node has no place
}

// PunchCheck is the record of making direct connections of relayed ones, with each peer the last time.
type PunchCheck struct {
	Tried  int `json:"tried"`
	Worked int `json:"worked"`
}

// PeerCheck is about the way to one peer.
type PeerCheck struct {
	ID        string `json:"id"`
	Path      string `json:"path" enum:",direct,relay"` // "": not connected
	Transport string `json:"transport"`
	Addr      string `json:"addr"`
}

const (
	witnessesAsked = 3
	netcheckDials  = 16 // addresses that are dialled, at most
)

// Netcheck finds out how this node reaches others and others reach it: by dialling its bootstrap peers, by asking up to three
// peers to dial back, and from what it has learnt before. With about it is the way to that peer that is looked at, from both sides.
// It takes some 7 s where something does not answer, and 5 s more when a peer has just dialled back.
func (n *Node) Netcheck(ctx context.Context, about peer.ID) (Netcheck, error) {
	var connectErr error
	if about != "" {
		connectErr = n.Connect(ctx, peer.AddrInfo{ID: about})
	}
	c := Netcheck{
		Schema: "p2pnode.netcheck/v1", ID: n.info.ID.String(), ClockLimit: n.cfg.Membership.MaxClockSkew.Seconds(),
	}
	asked := n.witnesses(witnessesAsked)
	if about != "" {
		asked = []peer.ID{about}
	}
	if connectErr != nil {
		asked = nil
	}
	c.Witnesses = make([]Witness, len(asked))
	var wg sync.WaitGroup
	for i, id := range asked {
		wg.Go(func() { c.Witnesses[i] = n.askDialback(ctx, id) })
	}
	wg.Go(func() { c.Dials = n.scout(ctx, n.gater, n.netcheckTargets(about)) })
	wg.Go(func() { c.Relays = n.checkRelays(ctx) })
	wg.Wait()
	if err := ctx.Err(); err != nil {
		return Netcheck{}, err
	}
	r := n.Reachability()
	c.Reach, c.Router = r.Status, n.checkRouter(r)
	c.Addresses = n.checkAddresses(r, c.Witnesses)
	if mapping := mappingSeen(c.Dials); mapping != "" && c.Router.Before {
		c.Router.UDPMapping = mapping
	}
	c.UDP, c.TCP = transportState(c.Dials, false), transportState(c.Dials, true)
	for i, d := range c.Dials {
		if id, err := peer.Decode(d.Peer); err == nil && d.Why == "" && n.stray.foreign(id) != "" {
			c.foreign = n.stray.foreign(id)
			c.Dials[i].Why = c.foreign
		}
	}
	c.HolePunch.Tried = len(r.HolePunches)
	for _, p := range r.HolePunches {
		if p.Err == "" {
			c.HolePunch.Worked++
		}
	}
	c.Clock = clockOf(c.Witnesses)
	if about != "" {
		c.Peer = n.checkPeer(about)
	}
	c.Causes = n.notAdmitted(ctx)
	c.judge()
	return c, nil
}

// notAdmitted is why the authorities of the network keep others from this node, if they do.
func (n *Node) notAdmitted(ctx context.Context) []Cause {
	causes := []Cause{}
	select {
	case <-n.ready:
	default:
		return causes // it takes part in nothing yet
	}
	list, err := n.replica.Access(ctx)
	if err != nil {
		return causes
	}
	for _, p := range n.accessProblems(list) {
		causes = append(causes, Cause{Code: p.Code, Detail: p.Detail, Hint: p.Hint})
	}
	return causes
}

// netcheckTargets are whom to dial: the bootstrap peers and, since those may be given with one address alone, the first of the
// connected peers; or only the peer that it is about.
func (n *Node) netcheckTargets(about peer.ID) (targets []peer.AddrInfo) {
	ids := n.witnesses(witnessesAsked)
	if about != "" {
		ids = []peer.ID{about}
	} else {
		targets, _ = bootstrap.ParseAll(n.cfg.Network.Bootstrap) // it was valid at the start
	}
	for _, id := range ids {
		conns := n.host.Network().ConnsToPeer(id)
		switch {
		case len(conns) == 0:
			targets = append(targets, n.host.Peerstore().PeerInfo(id))
		case about != "" || !isCircuit(best(conns).RemoteMultiaddr()): // who is relayed would not answer, and no wonder
			targets = append(targets, peer.AddrInfo{ID: id, Addrs: n.toldBy(id, best(conns).RemoteMultiaddr())})
		}
	}
	left := netcheckDials
	seen := map[string]bool{}
	for i := range targets {
		t := &targets[i]
		t.Addrs = slices.DeleteFunc(slices.Clone(t.Addrs), func(addr multiaddr.Multiaddr) bool {
			key := t.ID.String() + addr.String()
			if t.ID == n.info.ID || isCircuit(addr) || seen[key] || left == 0 {
				return true
			}
			seen[key] = true
			left--
			return false
		})
	}
	return targets
}

// transportState is how TCP or else QUIC does in dials of peers.
func transportState(dials []Dial, tcp bool) string {
	is := func(d Dial, tcp bool) bool { return strings.Contains(d.Addr, "/tcp/") == tcp }
	if slices.ContainsFunc(dials, func(d Dial) bool { return d.Why == "" && is(d, tcp) }) {
		return TransportWorks
	}
	for _, d := range dials {
		if is(d, tcp) && slices.ContainsFunc(dials, func(other Dial) bool {
			return other.Peer == d.Peer && other.Why == "" && is(other, !tcp)
		}) {
			return TransportBlocked
		}
	}
	return ""
}

// checkRelays looks at the relays where this node has a place and, if it needs one and has none, asks those that it knows why.
func (n *Node) checkRelays(ctx context.Context) []RelayCheck {
	checks := []RelayCheck{}
	r := n.Reachability()
	for id := range r.Relays {
		checks = append(checks, RelayCheck{Peer: id.String(), Held: true})
	}
	if len(checks) > 0 || r.Status != ReachPrivate || n.cfg.Network.Relay == RelayOff {
		return checks
	}
	known := n.reachability.relays.free(ctx)
	for _, info := range known[:min(len(known), relaysWanted)] {
		check := RelayCheck{Peer: info.ID.String()}
		_, err := client.Reserve(ctx, n.host, info)
		refused := client.ReservationError{}
		switch {
		case err == nil:
			check.Why = "a reservation is available; this node will take it within 30 s"
		case errors.As(err, &refused) && (refused.Status == pb.Status_RESERVATION_REFUSED || refused.Status == pb.Status_RESOURCE_LIMIT_EXCEEDED):
			check.Full, check.Why = true, "it has no reservations left"
		case errors.As(err, &refused) && refused.Status == pb.Status_PERMISSION_DENIED:
			check.Why = "it denied this node a reservation"
		default:
			check.Why = err.Error()
		}
		checks = append(checks, check)
	}
	return checks
}

func (n *Node) checkRouter(r Reachability) RouterCheck {
	c := RouterCheck{UDPMapping: r.UDPMapping, TCPMapping: r.TCPMapping, Forwards: r.Router, SeenAs: []string{}, Forwarded: []string{}}
	for _, seen := range slices.Backward(r.Seen) {
		if ip, ok := ipOf(seen.Addr); ok && !slices.Contains(c.SeenAs, ip.String()) {
			c.SeenAs = append(c.SeenAs, ip.String())
		}
		c.Before = c.Before || !n.interfaces.own(seen.Addr, time.Now())
	}
	for _, m := range r.Mappings {
		c.Forwarded = append(c.Forwarded, m.Outside.String())
	}
	return c
}

// checkAddresses says of each direct address of this node whether others reach it there: as witnesses say now, or else as AutoNAT
// found before.
func (n *Node) checkAddresses(r Reachability, witnesses []Witness) []AddressCheck {
	checks := []AddressCheck{}
	configured := multiaddrs(slices.Concat(n.cfg.Network.Announce, n.cfg.Network.AnnounceAdd))
	all := multiaddr.Unique(slices.Concat(r.Announced, r.Reachable, r.Unreachable, r.Untried))
	slices.SortFunc(all, multiaddr.Multiaddr.Compare)
	for _, addr := range all {
		if isCircuit(addr) || manet.IsIPLoopback(addr) && n.cfg.Profile != ProfileLocal {
			continue
		}
		c := AddressCheck{
			Addr: addr.String(), Verdict: AddrUntried, Told: slices.ContainsFunc(r.Announced, addr.Equal),
			Configured: slices.ContainsFunc(configured, addr.Equal),
		}
		if slices.ContainsFunc(r.Reachable, addr.Equal) {
			c.Verdict = AddrReachable
		} else if slices.ContainsFunc(r.Unreachable, addr.Equal) {
			c.Verdict, c.Why = AddrUnreachable, "peers could not dial it back"
		}
		c.hear(witnesses)
		checks = append(checks, c)
	}
	return checks
}

// hear has what witnesses say count: one that reached the address is right, whatever hinders others.
func (c *AddressCheck) hear(witnesses []Witness) {
	heard := false
	for _, w := range witnesses {
		for _, d := range w.Dials {
			switch {
			case d.Addr != c.Addr:
			case d.Why == "":
				c.Verdict, c.Why = AddrReachable, ""
				return
			case !heard:
				heard = true
				c.Verdict, c.Why = AddrUnreachable, d.Why
			}
		}
	}
}

// clockOf is the median of how far this node's clock is ahead of the witnesses'; nil without any. Between two in the middle it is
// as near 0 as it can be: one witness against another says nothing of this node.
func clockOf(witnesses []Witness) *float64 {
	var offsets []float64
	for _, w := range witnesses {
		if w.Clock != nil {
			offsets = append(offsets, *w.Clock)
		}
	}
	if len(offsets) == 0 {
		return nil
	}
	slices.Sort(offsets)
	median := min(max(0, offsets[(len(offsets)-1)/2]), offsets[len(offsets)/2])
	return &median
}

func (n *Node) checkPeer(id peer.ID) *PeerCheck {
	c := &PeerCheck{ID: id.String()}
	conns := n.host.Network().ConnsToPeer(id)
	if len(conns) == 0 {
		return c
	}
	addr := best(conns).RemoteMultiaddr()
	c.Path, c.Transport, c.Addr = "direct", transport(addr), addr.String()
	if isCircuit(addr) {
		c.Path = "relay"
	}
	return c
}
