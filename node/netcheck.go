// This file holds the connectivity report and the tests that fill it in.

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

	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/dialback"
	"github.com/p2pnode/p2pnode/node/internal/nat"
)

// Values of AddressCheck.Verdict.
const (
	AddrReachable   = "reachable"
	AddrUnreachable = "unreachable"
	AddrUntried     = "not tested"
)

// Values of Netcheck.UDP and Netcheck.TCP.
const (
	TransportWorks   = "works"
	TransportBlocked = "blocked" // peers that are reachable over the other transport are not reachable over this one
)

// Netcheck is a report on this node's outbound and inbound connectivity, as returned by the API and --json. Lists are never
// null.
type Netcheck struct {
	Schema string `json:"schema"` // p2pnode.netcheck/v1
	ID     string `json:"id"`

	Status  string  `json:"status" enum:"ok,warn,fail"` // fail: peers cannot connect to this node, or the target peer is unreachable
	Cause   string  `json:"cause"`                      // code of the first cause; "" if there is none
	Causes  []Cause `json:"causes"`                     // the problems found, most severe first
	Verdict string  `json:"verdict"`
	ToDo    string  `json:"to_do"` // the suggested fix; "" if there is none

	UDP        string         `json:"udp"` // works or blocked; "" if unknown
	TCP        string         `json:"tcp"`
	Reach      string         `json:"reachability"` // the node's own estimate: public or private; "" if unknown
	Router     RouterCheck    `json:"router"`
	Addresses  []AddressCheck `json:"addresses"`
	Relays     []RelayCheck   `json:"relays"`
	HolePunch  PunchCheck     `json:"hole_punching"`
	Dials      []Dial         `json:"dials"`     // test dials of the bootstrap peers, or of the target peer
	Witnesses  []Witness      `json:"witnesses"` // the peers that were asked to dial back
	Clock      *float64       `json:"clock_offset_seconds"`
	ClockLimit float64        `json:"clock_limit_seconds"`

	Peer *PeerCheck `json:"peer,omitempty"` // the target peer, if one was given

	foreign string // why a peer that answered a test dial is not part of this network
}

// Dial is the result of a test dial of exactly one address of a peer.
type Dial struct {
	Peer    string  `json:"peer"`
	Addr    string  `json:"addr"` // multiaddr without /p2p/
	Seconds float64 `json:"seconds"`
	SeenAs  string  `json:"seen_as,omitempty"` // the source address that the peer observed
	Why     string  `json:"why,omitempty"`     // why the dial failed; empty on success
}

// Witness is a dial-back peer: a peer that was asked to dial this node, together with its response.
type Witness struct {
	Peer    string   `json:"peer"`
	Clock   *float64 `json:"clock_offset_seconds"` // how far this node's wall clock is ahead of the peer's; null if it did not respond
	Status  string   `json:"reachability"`         // the peer's own reachability: public or private; "" if unknown
	Mapping string   `json:"udp_mapping"`          // the mapping behaviour of the peer's NAT: same or varies; "" if unknown or without a NAT
	Dials   []Dial   `json:"dials"`                // its dials of this node's advertised addresses
	Why     string   `json:"why,omitempty"`        // why the response is incomplete
}

// dialsOf converts dial results to their public type. The result is never nil.
func dialsOf(results []dialback.Dial) []Dial {
	dials := make([]Dial, len(results))
	for i, d := range results {
		dials[i] = Dial{Peer: d.Peer, Addr: d.Addr, Seconds: d.Seconds, SeenAs: d.SeenAs, Why: d.Why}
	}
	return dials
}

func witnessOf(id peer.ID, r dialback.Response) Witness {
	return Witness{Peer: id.String(), Clock: r.Clock, Status: r.Status, Mapping: r.Mapping, Dials: dialsOf(r.Dials), Why: r.Why}
}

// Cause is one connectivity problem.
type Cause struct {
	Code   string `json:"code"` // an error code; see Explain
	Detail string `json:"detail"`
	Hint   string `json:"hint"`
}

// RouterCheck describes the NAT in front of this node.
type RouterCheck struct {
	Before     bool     `json:"before"`      // there is a NAT: peers observe an address that is not this node's own
	SeenAs     []string `json:"seen_as"`     // observed IP addresses, newest first
	UDPMapping string   `json:"udp_mapping"` // same (endpoint-independent) or varies; "" if unknown
	TCPMapping string   `json:"tcp_mapping"`
	Forwards   bool     `json:"forwards"` // the gateway supports UPnP or NAT-PMP
	Forwarded  []string `json:"forwarded"`
}

// AddressCheck is the result for one address of this node.
type AddressCheck struct {
	Addr       string `json:"addr"`
	Verdict    string `json:"verdict" enum:"reachable,unreachable,not tested"`
	Told       bool   `json:"told"`       // the address is advertised
	Configured bool   `json:"configured"` // it comes from network.announce or network.announce_add
	Why        string `json:"why,omitempty"`
}

// RelayCheck is the result for one relay.
type RelayCheck struct {
	Peer string `json:"peer"`
	Held bool   `json:"held"`          // this node holds a reservation, so peers can reach it through the relay
	Full bool   `json:"full"`          // the relay has no reservations left
	Why  string `json:"why,omitempty"` // why this node has no reservation
}

// PunchCheck counts hole punching attempts. Only the latest attempt with each peer is counted.
type PunchCheck struct {
	Tried  int `json:"tried"`
	Worked int `json:"worked"`
}

// PeerCheck describes the connection to the target peer.
type PeerCheck struct {
	ID        string `json:"id"`
	Path      string `json:"path" enum:",direct,relay"` // "" if not connected
	Transport string `json:"transport"`
	Addr      string `json:"addr"`
}

const (
	dialbackPeers    = 3
	maxNetcheckDials = 16 // addresses dialled by one netcheck
)

// Netcheck tests this node's connectivity. It dials the bootstrap peers, asks up to three peers to dial back, and adds what
// the node has already observed. If about is not empty, it tests the path to that peer in both directions instead. It takes
// about 7 s if an address does not respond, and 5 s longer if a peer is rate-limiting dial-back requests.
func (n *Node) Netcheck(ctx context.Context, about peer.ID) (Netcheck, error) {
	var connectErr error
	if about != "" {
		connectErr = n.Connect(ctx, peer.AddrInfo{ID: about})
	}
	c := Netcheck{
		Schema: "p2pnode.netcheck/v1", ID: n.info.ID.String(), ClockLimit: n.cfg.Membership.MaxClockSkew.Seconds(),
	}
	asked := n.dialback.Peers(dialbackPeers)
	if about != "" {
		asked = []peer.ID{about}
	}
	if connectErr != nil {
		asked = nil
	}
	c.Witnesses = make([]Witness, len(asked))
	var wg sync.WaitGroup
	for i, id := range asked {
		wg.Go(func() { c.Witnesses[i] = witnessOf(id, n.dialback.Ask(ctx, id)) })
	}
	var dials []dialback.Dial
	wg.Go(func() { dials = n.testDials(ctx, about) })
	wg.Go(func() { c.Relays = n.checkRelays(ctx) })
	wg.Wait()
	if err := ctx.Err(); err != nil {
		return Netcheck{}, err
	}
	c.Dials = dialsOf(dials)
	r := n.Reachability()
	c.Reach, c.Router = r.Status, n.checkRouter(r)
	c.Addresses = n.checkAddresses(r, c.Witnesses)
	if mapping := dialback.ObservedMapping(dials); mapping != "" && c.Router.Before {
		c.Router.UDPMapping = mapping
	}
	c.UDP, c.TCP = transportState(c.Dials, false), transportState(c.Dials, true)
	for i, d := range c.Dials {
		if id, err := peer.Decode(d.Peer); err == nil && d.Why == "" && n.networkFilter.Reason(id) != "" {
			c.foreign = n.networkFilter.Reason(id)
			c.Dials[i].Why = c.foreign
		}
	}
	c.HolePunch.Tried = len(r.HolePunches)
	for _, p := range r.HolePunches {
		if p.Err == "" {
			c.HolePunch.Worked++
		}
	}
	c.Clock = medianClockOffset(c.Witnesses)
	if about != "" {
		c.Peer = n.checkPeer(about)
	}
	c.Causes = append(n.accessCauses(ctx), n.mtuCauses(ctx, c.Dials, about == "")...)
	c.diagnose()
	return c, nil
}

// accessCauses reports whether the access list keeps peers from connecting to this node.
func (n *Node) accessCauses(ctx context.Context) []Cause {
	causes := []Cause{}
	select {
	case <-n.ready:
	default:
		return causes // the replica is not running yet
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

// netcheckTargets returns the peers to test-dial: the peer about if it is given, and otherwise the bootstrap peers and a few
// connected peers. The latter are included because a bootstrap peer may be configured with a single transport.
func (n *Node) netcheckTargets(about peer.ID, seeds []peer.AddrInfo) (targets []peer.AddrInfo) {
	ids := n.dialback.Peers(dialbackPeers)
	if about != "" {
		ids = []peer.ID{about}
	} else {
		targets = seeds
	}
	for _, id := range ids {
		conns := n.host.Network().ConnsToPeer(id)
		switch {
		case len(conns) == 0:
			targets = append(targets, n.host.Peerstore().PeerInfo(id))
		case about != "" || !addrs.IsCircuit(addrs.BestConn(conns).RemoteMultiaddr()): // a direct dial of a relayed peer is expected to fail
			targets = append(targets, peer.AddrInfo{ID: id, Addrs: n.dialback.AdvertisedBy(id, addrs.BestConn(conns).RemoteMultiaddr())})
		}
	}
	left := maxNetcheckDials
	seen := map[string]bool{}
	for i := range targets {
		t := &targets[i]
		t.Addrs = slices.DeleteFunc(slices.Clone(t.Addrs), func(addr multiaddr.Multiaddr) bool {
			key := t.ID.String() + addr.String()
			if t.ID == n.info.ID || addrs.IsCircuit(addr) || seen[key] || left == 0 {
				return true
			}
			seen[key] = true
			left--
			return false
		})
	}
	return targets
}

// transportState returns the state of TCP, or of QUIC if tcp is false, according to the test dials.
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

// checkRelays lists this node's reservations. If it needs one and has none, it requests one from the known relays to find
// out why.
func (n *Node) checkRelays(ctx context.Context) []RelayCheck {
	checks := []RelayCheck{}
	r := n.Reachability()
	for id := range r.Relays {
		checks = append(checks, RelayCheck{Peer: id.String(), Held: true})
	}
	if len(checks) > 0 || r.Status != ReachPrivate || n.cfg.Network.Relay == RelayOff {
		return checks
	}
	known := n.nat.RelayCandidates(ctx)
	for _, info := range known[:min(len(known), nat.RelaysWanted)] {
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
		if ip, ok := addrs.IP(seen.Addr); ok && !slices.Contains(c.SeenAs, ip.String()) {
			c.SeenAs = append(c.SeenAs, ip.String())
		}
		c.Before = c.Before || !n.interfaces.Own(seen.Addr, time.Now())
	}
	for _, m := range r.Mappings {
		c.Forwarded = append(c.Forwarded, m.Outside.String())
	}
	return c
}

// checkAddresses reports for each direct address of this node whether peers can reach it. Dial-back results take precedence
// over earlier AutoNAT results.
func (n *Node) checkAddresses(r Reachability, witnesses []Witness) []AddressCheck {
	checks := []AddressCheck{}
	configured := addrs.MustParse(slices.Concat(n.cfg.Network.Announce, n.cfg.Network.AnnounceAdd))
	all := multiaddr.Unique(slices.Concat(r.Announced, r.Reachable, r.Unreachable, r.Untried))
	slices.SortFunc(all, multiaddr.Multiaddr.Compare)
	for _, addr := range all {
		if addrs.IsCircuit(addr) || manet.IsIPLoopback(addr) && n.cfg.Profile != ProfileLocal {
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
		c.applyDialbacks(witnesses)
		checks = append(checks, c)
	}
	return checks
}

// applyDialbacks updates the verdict from the dial-back results. One successful dial outweighs any number of failures.
func (c *AddressCheck) applyDialbacks(witnesses []Witness) {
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

// medianClockOffset returns the median of how far this node's clock is ahead of the dial-back peers' clocks, or nil if there
// is no sample. With an even number of samples it picks the value closest to 0 between the middle two, because two peers
// that disagree prove nothing about this node.
func medianClockOffset(witnesses []Witness) *float64 {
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
	addr := addrs.BestConn(conns).RemoteMultiaddr()
	c.Path, c.Transport, c.Addr = "direct", transport(addr), addr.String()
	if addrs.IsCircuit(addr) {
		c.Path = "relay"
	}
	return c
}
