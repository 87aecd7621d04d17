package node

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// judge fills in what follows from the findings: more causes, status, verdict and what to do. It looks at nothing else.
func (c *Netcheck) judge() {
	c.Causes = append([]Cause{}, slices.Concat(c.Causes, c.cutOff(), c.noRelay(), c.wrongAnnounce(), c.udpBlocked(), c.closed(), c.wrongClock())...)
	c.Status, c.Verdict = c.verdict()
	if c.Peer != nil {
		c.Status, c.Verdict = c.peerVerdict()
	}
	if len(c.Causes) > 0 {
		c.Cause, c.ToDo = c.Causes[0].Code, c.Causes[0].Hint
		if c.Status == CheckOK && !c.helped() {
			c.Status = CheckWarn
		}
	}
}

// helped says that nothing is wrong but a router as most homes have one, and that a relay and hole punching make up for it.
func (c *Netcheck) helped() bool {
	return len(c.Causes) == 1 && c.Cause == CodeInboundBlocked && c.relayed() && c.Router.UDPMapping == NATSame
}

func cause(code, hint, format string, args ...any) []Cause {
	return []Cause{{Code: code, Detail: fmt.Sprintf(format, args...), Hint: hint}}
}

// directly says whether others connect to this node over TCP, and over QUIC, at an address that they are told of.
func (c *Netcheck) directly() (tcp, udp bool) {
	for _, a := range c.Addresses {
		if a.Verdict == AddrReachable && a.Told {
			tcp, udp = tcp || strings.Contains(a.Addr, "/tcp/"), udp || strings.Contains(a.Addr, "/udp/")
		}
	}
	return tcp, udp
}

func (c *Netcheck) reached() bool {
	tcp, udp := c.directly()
	return tcp || udp
}

func (c *Netcheck) relayed() bool {
	return slices.ContainsFunc(c.Relays, func(r RelayCheck) bool { return r.Held })
}

// alone says whether no peer answers that was dialled, and none is connected that could dial back.
func (c *Netcheck) alone() bool {
	return !slices.ContainsFunc(c.Dials, func(d Dial) bool { return d.Why == "" }) && len(c.Witnesses) == 0
}

func (c *Netcheck) cutOff() []Cause {
	switch {
	case len(c.Dials) == 0 || !c.alone():
		return nil
	case c.foreign != "":
		return cause(CodeWrongNetwork, wrongNetworkHint, "%s", c.foreign)
	case c.Peer != nil:
		return nil
	}
	return cause(CodeBootstrapUnreachable, unreachableHint,
		"none of the %d addresses of bootstrap peers answers", len(c.Dials))
}

// noRelay is for a node that needs a relay: nobody reaches it directly.
func (c *Netcheck) noRelay() []Cause {
	switch {
	case c.Reach != ReachPrivate || c.reached() || c.relayed() || c.alone():
		return nil
	case slices.ContainsFunc(c.Relays, func(r RelayCheck) bool { return r.Full }):
		return cause(CodeRelayFull, "run another relay: p2pnode run --relay-service, on a machine that everybody reaches",
			"this node needs a relay, and those that it knows have no place left")
	case len(c.Relays) == 0:
		return cause(CodeNoRelay, "run one: p2pnode run --relay-service, on a machine that everybody reaches",
			"this node needs a relay, and knows none")
	}
	return nil
}

func (c *Netcheck) wrongAnnounce() (causes []Cause) {
	for _, a := range c.Addresses {
		if !a.Configured || a.Verdict != AddrUnreachable {
			continue
		}
		seen := ""
		if len(c.Router.SeenAs) > 0 {
			seen = "; others see this node at " + c.Router.SeenAs[0]
		}
		causes = append(causes, cause(CodeWrongAnnounce, "correct network.announce, or forward that port to this machine",
			"the configuration has others told of %s, where they cannot connect: %s%s", a.Addr, a.Why, seen)...)
	}
	return causes
}

func (c *Netcheck) udpBlocked() []Cause {
	if c.UDP != TransportBlocked {
		return nil
	}
	return cause(CodeUDPBlocked, "let UDP out, in the firewall of this machine and of its network; TCP does until then",
		"peers that answer over TCP do not over UDP")
}

// closed is for a node to which others cannot connect for what is before it.
func (c *Netcheck) closed() []Cause {
	refuses := slices.ContainsFunc(c.Addresses, func(a AddressCheck) bool { return a.Verdict == AddrUnreachable && !a.Configured })
	switch {
	case c.reached() || c.alone() || !c.Router.Before && !refuses:
		return nil
	case c.Reach != ReachPrivate && slices.ContainsFunc(c.Addresses, func(a AddressCheck) bool { return a.Configured }):
		return nil // that is all it tells others of, and wrongAnnounce has said it
	case c.Router.UDPMapping == NATVaries || c.Router.UDPMapping == "" && c.Router.TCPMapping == NATVaries:
		return cause(CodeSymmetricNAT, "forward this node's port in the router, or have it map ports the same for all destinations",
			"the router shows this node at another port to each destination: holes cannot be punched")
	case c.Router.Before:
		return cause(CodeInboundBlocked, "forward this node's port to this machine in the router, or leave it so",
			"the router before this node lets nobody in who was not asked")
	}
	return cause(CodeInboundBlocked, "open this node's port in the firewall of this machine, or of its network",
		"a firewall lets nobody in: this node is seen at its own address, but cannot be dialled there")
}

func (c *Netcheck) wrongClock() []Cause {
	if c.Clock == nil || math.Abs(*c.Clock) < c.ClockLimit {
		return nil
	}
	ahead := time.Duration(*c.Clock * float64(time.Second))
	return cause(CodeClockSkew, "turn on NTP on the machine that is wrong: timedatectl set-ntp true",
		"this node's clock is %s %s those of others", ahead.Abs().Round(time.Second), aheadOrBehind(ahead))
}

// verdict is about this node and all others.
func (c *Netcheck) verdict() (status, text string) {
	tcp, udp := c.directly()
	switch {
	case slices.ContainsFunc(c.Causes, func(c Cause) bool { return c.Code == CodeNotAdmitted }):
		return CheckFail, "not admitted: others close their connections to this node"
	case tcp && udp:
		return CheckOK, "reachable: others connect to this node directly"
	case udp:
		return CheckOK, "reachable over UDP only; nodes on networks that block UDP need a relay"
	case tcp:
		return CheckOK, "reachable over TCP only"
	case c.relayed() && c.HolePunch.Worked > 0:
		return CheckOK, fmt.Sprintf("reachable through a relay; %d of %d connections became direct", c.HolePunch.Worked, c.HolePunch.Tried)
	case c.relayed() && c.Router.UDPMapping == NATSame:
		return CheckOK, "reachable through a relay, from where connections become direct if the other side's router allows it"
	case c.relayed():
		return CheckOK, "reachable through a relay only"
	case len(c.Dials) > 0 && c.alone():
		return CheckFail, "cut off: nobody of this network answers"
	case c.alone():
		return CheckOK, "nobody is connected who could tell whether this node is reachable"
	case c.Reach == ReachPrivate || slices.ContainsFunc(c.Addresses, func(a AddressCheck) bool { return a.Verdict == AddrUnreachable }):
		text = "not reachable: nobody can connect to this node, and it has no place at a relay"
		if c.Reach == ReachPublic && !slices.ContainsFunc(c.Addresses, func(a AddressCheck) bool { return a.Configured }) {
			text += " yet: it looks for one once it has noticed, within a minute"
		}
		return CheckFail, text
	}
	text = "this node reaches others; whether they reach it nobody could try"
	for _, w := range c.Witnesses {
		if w.Why != "" {
			return CheckOK, text + ": " + w.Why // it may be asked again soon
		}
	}
	return CheckOK, text
}

// peerVerdict is about this node and one other.
func (c *Netcheck) peerVerdict() (status, text string) {
	out := slices.ContainsFunc(c.Dials, func(d Dial) bool { return d.Why == "" })
	in := slices.ContainsFunc(c.Witnesses, func(w Witness) bool {
		return slices.ContainsFunc(w.Dials, func(d Dial) bool { return d.Why == "" })
	})
	far := slices.ContainsFunc(c.Witnesses, func(w Witness) bool { return w.Mapping == NATVaries })
	untried := slices.IndexFunc(c.Witnesses, func(w Witness) bool { return w.Why != "" })
	switch {
	case out && in:
		return CheckOK, "each side can connect to the other"
	case out && untried >= 0:
		return CheckOK, "this node can connect to the peer; the other way was not tried: " + c.Witnesses[untried].Why
	case out:
		return CheckOK, "this node can connect to the peer, not the other way round"
	case in:
		return CheckOK, "the peer can connect to this node, not the other way round"
	case c.Peer.Path == "direct":
		return CheckOK, "connected directly, though neither side could open such a connection by itself: a hole was punched"
	case c.Peer.Path == "relay" && (far || c.Router.UDPMapping == NATVaries):
		return CheckWarn, "connected through a relay, and it stays so: a router gives each destination another port"
	case c.Peer.Path == "relay":
		return CheckWarn, "connected through a relay: neither side can connect to the other directly"
	}
	return CheckFail, "not connected: no address of the peer leads to it"
}
