// This file holds the rules that turn netcheck findings into causes and a verdict.

package node

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// diagnose derives the remaining causes, the status, the verdict and the suggested fix from the findings in c alone.
func (c *Netcheck) diagnose() {
	c.Causes = append([]Cause{}, slices.Concat(c.Causes, c.isolationCauses(), c.relayCauses(), c.announceCauses(), c.udpCauses(), c.inboundCauses(), c.clockCauses())...)
	c.Status, c.Verdict = c.verdict()
	if c.Peer != nil {
		c.Status, c.Verdict = c.peerVerdict()
	}
	if len(c.Causes) > 0 {
		c.Cause, c.ToDo = c.Causes[0].Code, c.Causes[0].Hint
		if c.Status == CheckOK && !c.natMitigated() {
			c.Status = CheckWarn
		}
	}
}

// natMitigated reports whether the only problem is a typical home NAT, which a relay and hole punching compensate for.
func (c *Netcheck) natMitigated() bool {
	return len(c.Causes) == 1 && c.Cause == CodeInboundBlocked && c.relayed() && c.Router.UDPMapping == NATSame
}

func cause(code, hint, format string, args ...any) []Cause {
	return []Cause{{Code: code, Detail: fmt.Sprintf(format, args...), Hint: hint}}
}

// directTransports reports whether peers can reach an advertised address of this node over TCP and over QUIC.
func (c *Netcheck) directTransports() (tcp, udp bool) {
	for _, a := range c.Addresses {
		if a.Verdict == AddrReachable && a.Told {
			tcp, udp = tcp || strings.Contains(a.Addr, "/tcp/"), udp || strings.Contains(a.Addr, "/udp/")
		}
	}
	return tcp, udp
}

func (c *Netcheck) reachable() bool {
	tcp, udp := c.directTransports()
	return tcp || udp
}

func (c *Netcheck) relayed() bool {
	return slices.ContainsFunc(c.Relays, func(r RelayCheck) bool { return r.Held })
}

// isolated reports whether all test dials failed and no peer that could dial back is connected.
func (c *Netcheck) isolated() bool {
	return !slices.ContainsFunc(c.Dials, func(d Dial) bool { return d.Why == "" }) && len(c.Witnesses) == 0
}

func (c *Netcheck) isolationCauses() []Cause {
	switch {
	case len(c.Dials) == 0 || !c.isolated():
		return nil
	case c.foreign != "":
		return cause(CodeWrongNetwork, wrongNetworkHint, "%s", c.foreign)
	case c.Peer != nil:
		return nil
	}
	return cause(CodeBootstrapUnreachable, unreachableHint,
		"none of the %d bootstrap addresses is reachable", len(c.Dials))
}

// relayCauses explains why a node that is not directly reachable has no relay.
func (c *Netcheck) relayCauses() []Cause {
	switch {
	case c.Reach != ReachPrivate || c.reachable() || c.relayed() || c.isolated():
		return nil
	case slices.ContainsFunc(c.Relays, func(r RelayCheck) bool { return r.Full }):
		return cause(CodeRelayFull, "run another relay on a publicly reachable machine: p2pnode run --relay-service",
			"this node needs a relay, but every known relay is out of reservations")
	case len(c.Relays) == 0:
		return cause(CodeNoRelay, "run a relay on a publicly reachable machine: p2pnode run --relay-service",
			"this node needs a relay, but knows none")
	}
	return nil
}

func (c *Netcheck) announceCauses() (causes []Cause) {
	for _, a := range c.Addresses {
		if !a.Configured || a.Verdict != AddrUnreachable {
			continue
		}
		seen := ""
		if len(c.Router.SeenAs) > 0 {
			seen = "; peers observe this node at " + c.Router.SeenAs[0]
		}
		causes = append(causes, cause(CodeWrongAnnounce, "correct network.announce, or forward that port to this machine",
			"peers cannot connect to the configured address %s: %s%s", a.Addr, a.Why, seen)...)
	}
	return causes
}

func (c *Netcheck) udpCauses() []Cause {
	if c.UDP != TransportBlocked {
		return nil
	}
	return cause(CodeUDPBlocked, "allow outbound UDP in the firewalls of this machine and its network; the node uses TCP until then",
		"peers that are reachable over TCP are not reachable over UDP")
}

// inboundCauses explains which kind of NAT or firewall blocks inbound connections.
func (c *Netcheck) inboundCauses() []Cause {
	refuses := slices.ContainsFunc(c.Addresses, func(a AddressCheck) bool { return a.Verdict == AddrUnreachable && !a.Configured })
	switch {
	case c.reachable() || c.isolated() || !c.Router.Before && !refuses:
		return nil
	case c.Reach != ReachPrivate && slices.ContainsFunc(c.Addresses, func(a AddressCheck) bool { return a.Configured }):
		return nil // only configured addresses are advertised, and announceCauses covers those
	case c.Router.UDPMapping == NATVaries || c.Router.UDPMapping == "" && c.Router.TCPMapping == NATVaries:
		return cause(CodeSymmetricNAT, "forward this node's port on the NAT, or configure endpoint-independent mapping",
			"the NAT maps this node to a different port for each destination, so hole punching fails")
	case c.Router.Before:
		return cause(CodeInboundBlocked, "forward this node's port on the NAT, or keep relying on relays and hole punching",
			"the NAT in front of this node drops inbound connections")
	}
	return cause(CodeInboundBlocked, "open this node's port in the firewall of this machine, or of its network",
		"a firewall drops inbound connections: peers observe this node at its own address but cannot dial it")
}

func (c *Netcheck) clockCauses() []Cause {
	if c.Clock == nil || math.Abs(*c.Clock) < c.ClockLimit {
		return nil
	}
	ahead := time.Duration(*c.Clock * float64(time.Second))
	return cause(CodeClockSkew, "enable NTP on the machine whose clock is wrong: timedatectl set-ntp true",
		"this node's clock is %s %s its peers' clocks", ahead.Abs().Round(time.Second), aheadOrBehind(ahead))
}

// verdict summarizes this node's reachability from the network as a whole.
func (c *Netcheck) verdict() (status, text string) {
	tcp, udp := c.directTransports()
	switch {
	case slices.ContainsFunc(c.Causes, func(c Cause) bool { return c.Code == CodeNotAdmitted }):
		return CheckFail, "not admitted: peers close their connections to this node"
	case tcp && udp:
		return CheckOK, "reachable: peers connect to this node directly"
	case udp:
		return CheckOK, "reachable over UDP only; nodes on networks that block UDP need a relay"
	case tcp:
		return CheckOK, "reachable over TCP only"
	case c.relayed() && c.HolePunch.Worked > 0:
		return CheckOK, fmt.Sprintf("reachable through a relay; %d of %d connections became direct", c.HolePunch.Worked, c.HolePunch.Tried)
	case c.relayed() && c.Router.UDPMapping == NATSame:
		return CheckOK, "reachable through a relay; connections become direct if the peer's NAT allows hole punching"
	case c.relayed():
		return CheckOK, "reachable through a relay only"
	case len(c.Dials) > 0 && c.isolated():
		return CheckFail, "isolated: no peer of this network is reachable"
	case c.isolated():
		return CheckOK, "reachability unknown: no peer is connected to test it"
	case c.Reach == ReachPrivate || slices.ContainsFunc(c.Addresses, func(a AddressCheck) bool { return a.Verdict == AddrUnreachable }):
		text = "not reachable: peers cannot connect to this node, and it has no relay reservation"
		if c.Reach == ReachPublic && !slices.ContainsFunc(c.Addresses, func(a AddressCheck) bool { return a.Configured }) {
			text += " yet; it will detect this and look for a relay within a minute"
		}
		return CheckFail, text
	}
	text = "outbound connections work; no peer could test inbound connections"
	for _, w := range c.Witnesses {
		if w.Why != "" {
			return CheckOK, text + ": " + w.Why // a retry may succeed soon
		}
	}
	return CheckOK, text
}

// peerVerdict summarizes the connectivity between this node and the target peer.
func (c *Netcheck) peerVerdict() (status, text string) {
	out := slices.ContainsFunc(c.Dials, func(d Dial) bool { return d.Why == "" })
	in := slices.ContainsFunc(c.Witnesses, func(w Witness) bool {
		return slices.ContainsFunc(w.Dials, func(d Dial) bool { return d.Why == "" })
	})
	peerNATVaries := slices.ContainsFunc(c.Witnesses, func(w Witness) bool { return w.Mapping == NATVaries })
	untried := slices.IndexFunc(c.Witnesses, func(w Witness) bool { return w.Why != "" })
	switch {
	case out && in:
		return CheckOK, "each side can connect to the other"
	case out && untried >= 0:
		return CheckOK, "this node can connect to the peer; the reverse direction was not tested: " + c.Witnesses[untried].Why
	case out:
		return CheckOK, "this node can connect to the peer, but the peer cannot connect to this node"
	case in:
		return CheckOK, "the peer can connect to this node, but this node cannot connect to the peer"
	case c.Peer.Path == "direct":
		return CheckOK, "connected directly by hole punching; neither side accepts inbound connections from the other"
	case c.Peer.Path == "relay" && (peerNATVaries || c.Router.UDPMapping == NATVaries):
		return CheckWarn, "connected through a relay; hole punching is not possible because a NAT uses a different port for each destination"
	case c.Peer.Path == "relay":
		return CheckWarn, "connected through a relay: neither side can connect to the other directly"
	}
	return CheckFail, "not connected: none of the peer's addresses is reachable"
}
