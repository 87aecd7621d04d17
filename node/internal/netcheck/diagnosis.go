// This file holds the rules that turn findings into causes and a verdict.

package netcheck

import (
	"fmt"
	"math"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/node/internal/dialback"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/join"
	"github.com/p2pnode/p2pnode/node/internal/nat"
)

// diagnose derives the remaining causes, the status, the verdict and the suggested fix from the findings in c alone.
func (c *Report) diagnose() {
	c.Causes = append([]feature.Problem{}, slices.Concat(c.Causes, c.isolationCauses(), c.relayCauses(), c.announceCauses(), c.udpCauses(), c.inboundCauses(), c.clockCauses())...)
	c.Status, c.Verdict = c.verdict()
	if c.Peer != nil {
		c.Status, c.Verdict = c.peerVerdict()
	}
	if len(c.Causes) > 0 {
		c.Cause, c.ToDo = c.Causes[0].Code, c.Causes[0].Hint
		if c.Status == feature.CheckOK && !c.natMitigated() {
			c.Status = feature.CheckWarn
		}
	}
}

// natMitigated reports whether the only problem is a typical home NAT, which a relay and hole punching compensate for.
func (c *Report) natMitigated() bool {
	return len(c.Causes) == 1 && c.Cause == "inbound-blocked" && c.relayed() && c.Router.UDPMapping == nat.MappingSame
}

func cause(code, hint, format string, args ...any) []feature.Problem {
	return []feature.Problem{{Code: code, Detail: fmt.Sprintf(format, args...), Hint: hint}}
}

// directTransports reports whether peers can reach an advertised address of this node over TCP and over QUIC.
func (c *Report) directTransports() (tcp, udp bool) {
	for _, a := range c.Addresses {
		if a.Verdict == AddrReachable && a.Told {
			tcp, udp = tcp || strings.Contains(a.Addr, "/tcp/"), udp || strings.Contains(a.Addr, "/udp/")
		}
	}
	return tcp, udp
}

func (c *Report) reachable() bool {
	tcp, udp := c.directTransports()
	return tcp || udp
}

// forwarded returns the HOST:PORT at which a NAT forwards connections to this node, if the node advertises no address
// that works. Otherwise it returns "".
func (c *Report) forwarded() string {
	if !c.Router.Before || c.reachable() {
		return ""
	}
	for _, a := range c.Addresses {
		if addr, _ := multiaddr.NewMultiaddr(a.Addr); len(addr) > 1 && a.Verdict == AddrReachable {
			return net.JoinHostPort(addr[0].Value(), addr[1].Value())
		}
	}
	return ""
}

func (c *Report) relayed() bool {
	return slices.ContainsFunc(c.Relays, func(r RelayCheck) bool { return r.Held })
}

// dialsOut reports whether a test dial has succeeded.
func (c *Report) dialsOut() bool {
	return slices.ContainsFunc(c.Dials, func(d dialback.Dial) bool { return d.Why == "" })
}

// isolated reports whether no peer has answered during the test. An open connection proves nothing: it outlives its path by 40 s.
func (c *Report) isolated() bool {
	return !c.dialsOut() && !slices.ContainsFunc(c.DialbackPeers, func(p DialbackPeer) bool { return p.Clock != nil })
}

func (c *Report) isolationCauses() []feature.Problem {
	switch {
	case len(c.Dials) == 0 || !c.isolated():
		return nil
	case c.foreign != "":
		return cause("wrong-network", join.WrongNetworkHint, "%s", c.foreign)
	case c.Peer != nil:
		return nil
	}
	return cause("bootstrap-unreachable", join.UnreachableHint,
		"none of the %d bootstrap addresses is reachable", len(c.Dials))
}

// relayCauses explains why a node that is not directly reachable has no relay.
func (c *Report) relayCauses() []feature.Problem {
	switch {
	case c.reachable() || c.relayed():
		return nil
	case c.forwarded() != "":
		return nil // it needs no relay
	case slices.ContainsFunc(c.Relays, func(r RelayCheck) bool { return r.Full }):
		return cause("relay-full", nat.RelayLimitHint, "this node needs a relay, but every known relay has reached one of its limits")
	case len(c.Relays) > 0:
		return cause("relay-unusable", nat.RelayHint, "no known relay is of use; %s: %s", c.Relays[0].Peer, c.Relays[0].Why)
	case c.Reach != nat.Private || c.isolated():
		return nil
	case c.relayOff:
		return cause("no-relay", "set network.relay to auto", "this node needs a relay, but network.relay is off")
	}
	return cause("no-relay", "run a relay on a publicly reachable machine: p2pnode run --relay-service; or name one with --static-relay",
		"this node needs a relay, but knows none")
}

func (c *Report) announceCauses() (causes []feature.Problem) {
	for _, a := range c.Addresses {
		if !a.Configured || a.Verdict != AddrUnreachable {
			continue
		}
		seen := ""
		if len(c.Router.SeenAs) > 0 {
			seen = "; peers observe this node at " + c.Router.SeenAs[0]
		}
		causes = append(causes, cause("wrong-announce", "correct network.announce, or forward that port to this machine",
			"peers cannot connect to the configured address %s: %s%s", a.Addr, a.Why, seen)...)
	}
	return causes
}

func (c *Report) udpCauses() []feature.Problem {
	if c.UDP != TransportBlocked {
		return nil
	}
	return cause("udp-blocked", "allow outbound UDP in the firewalls of this machine and its network; the node uses TCP until then",
		"peers that are reachable over TCP are not reachable over UDP")
}

// inboundCauses explains which kind of NAT or firewall blocks inbound connections.
func (c *Report) inboundCauses() []feature.Problem {
	refuses := slices.ContainsFunc(c.Addresses, func(a AddressCheck) bool { return a.Verdict == AddrUnreachable && !a.Configured })
	switch {
	case c.reachable() || c.isolated() || !c.Router.Before && !refuses:
		return nil
	case c.Reach != nat.Private && slices.ContainsFunc(c.Addresses, func(a AddressCheck) bool { return a.Configured }):
		return nil // only configured addresses are advertised, and announceCauses covers those
	case c.forwarded() != "":
		return cause("unadvertised-address", "start this node with --announce-add "+c.forwarded(),
			"a 1:1 NAT or a forwarded port leads from %s to this node, which does not advertise it", c.forwarded())
	case c.Router.UDPMapping == nat.MappingVaries || c.Router.UDPMapping == "" && c.Router.TCPMapping == nat.MappingVaries:
		return cause("symmetric-nat", "forward this node's port on the NAT, or configure endpoint-independent mapping",
			"the NAT maps this node to a different port for each destination, so hole punching fails")
	case c.Router.Before:
		return cause("inbound-blocked", "forward this node's port on the NAT, or keep relying on relays and hole punching",
			"the NAT in front of this node drops inbound connections")
	}
	return cause("inbound-blocked", "open this node's port in the firewall of this machine, or of its network",
		"a firewall drops inbound connections: peers observe this node at its own address but cannot dial it")
}

func (c *Report) clockCauses() []feature.Problem {
	if c.Clock == nil || math.Abs(*c.Clock) < c.ClockLimit {
		return nil
	}
	ahead := time.Duration(*c.Clock * float64(time.Second))
	return cause("clock-skew", "enable NTP on the machine whose clock is wrong: timedatectl set-ntp true",
		"this node's clock is %s %s its peers' clocks", ahead.Abs().Round(time.Second), feature.AheadOrBehind(ahead))
}

// verdict summarizes this node's reachability from the network as a whole.
func (c *Report) verdict() (status, text string) {
	tcp, udp := c.directTransports()
	switch {
	case slices.ContainsFunc(c.Causes, func(c feature.Problem) bool { return c.Code == "not-admitted" }):
		if c.isolated() && len(c.Dials) > 0 {
			return feature.CheckFail, "not admitted: this node has reached no member"
		}
		return feature.CheckFail, "not admitted: peers close their connections to this node"
	case c.isolated() && len(c.Dials)+len(c.DialbackPeers) > 0: // addresses and reservations may be those of earlier
		return feature.CheckFail, "isolated: no peer of this network is reachable"
	case tcp && udp:
		return feature.CheckOK, "reachable: peers connect to this node directly"
	case udp:
		return feature.CheckOK, "reachable over UDP only; nodes on networks that block UDP need a relay"
	case tcp:
		return feature.CheckOK, "reachable over TCP only"
	case c.relayed() && c.HolePunch.Worked > 0:
		return feature.CheckOK, fmt.Sprintf("reachable through a relay; %d of %d connections became direct", c.HolePunch.Worked, c.HolePunch.Tried)
	case c.relayed() && c.Router.UDPMapping == nat.MappingSame && !c.noHolePunching:
		return feature.CheckOK, "reachable through a relay; connections become direct if the peer's NAT allows hole punching"
	case c.relayed():
		return feature.CheckOK, "reachable through a relay only"
	case c.forwarded() != "":
		return feature.CheckWarn, "reachable at " + c.forwarded() + ", but only for peers that are given this address"
	case c.isolated():
		return feature.CheckOK, "reachability unknown: no peer is connected to test it"
	case c.Reach == nat.Private || slices.ContainsFunc(c.Addresses, func(a AddressCheck) bool { return a.Verdict == AddrUnreachable }):
		text = "not reachable: peers cannot connect to this node, and it has no relay reservation"
		if c.Reach == nat.Public && !slices.ContainsFunc(c.Addresses, func(a AddressCheck) bool { return a.Configured }) {
			text += "; with --relay only it looks for a relay despite its public address"
		}
		return feature.CheckFail, text
	}
	status, text = feature.CheckOK, "outbound connections work; no peer could test inbound connections"
	if len(c.Dials) > 0 && !c.dialsOut() {
		status, text = feature.CheckWarn, "open connections work, but every test dial failed; no peer could test inbound connections"
	}
	for _, w := range c.DialbackPeers {
		if w.Why != "" {
			return status, text + ": " + w.Why // a retry may succeed soon
		}
	}
	return status, text
}

// peerVerdict summarizes the connectivity between this node and the target peer.
func (c *Report) peerVerdict() (status, text string) {
	out := c.dialsOut()
	in := slices.ContainsFunc(c.DialbackPeers, func(w DialbackPeer) bool {
		return slices.ContainsFunc(w.Dials, func(d dialback.Dial) bool { return d.Why == "" })
	})
	peerNATVaries := slices.ContainsFunc(c.DialbackPeers, func(w DialbackPeer) bool { return w.Mapping == nat.MappingVaries })
	untried := slices.IndexFunc(c.DialbackPeers, func(w DialbackPeer) bool { return w.Why != "" })
	switch {
	case out && in:
		return feature.CheckOK, "each side can connect to the other"
	case out && untried >= 0:
		return feature.CheckOK, "this node can connect to the peer; the reverse direction was not tested: " + c.DialbackPeers[untried].Why
	case out && len(c.DialbackPeers) == 0:
		return feature.CheckOK, "this node can connect to the peer; the reverse direction was not tested: " + c.unasked
	case out && len(c.DialbackPeers[0].Dials) == 0:
		return feature.CheckOK, "this node can connect to the peer; the reverse direction was not tested: the peer has no address to dial"
	case out:
		return feature.CheckOK, "this node can connect to the peer, but the peer cannot connect to this node"
	case in && len(c.Dials) == 0:
		return feature.CheckOK, "the peer can connect to this node; the reverse direction was not tested: this node has no address to dial"
	case in:
		return feature.CheckOK, "the peer can connect to this node, but this node cannot connect to the peer"
	case c.isolated() && c.Peer.Path != "":
		return feature.CheckFail, "the peer answers neither the test on its open connection nor a dial"
	case c.Peer.Path == "direct":
		return feature.CheckOK, "connected directly by hole punching; neither side accepts inbound connections from the other"
	case c.Peer.Path == "relay" && (peerNATVaries || c.Router.UDPMapping == nat.MappingVaries):
		return feature.CheckWarn, "connected through a relay; hole punching is not possible because a NAT uses a different port for each destination"
	case c.Peer.Path == "relay":
		return feature.CheckWarn, "connected through a relay: neither side can connect to the other directly"
	case len(c.Dials) == 0:
		return feature.CheckFail, "not connected: this node knows no direct address of the peer"
	}
	return feature.CheckFail, "not connected: none of the peer's addresses is reachable"
}
