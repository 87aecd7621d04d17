package netcheck

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/internal/dialback"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/nat"
)

func TestVerdicts(t *testing.T) {
	const at, other, inside = "/ip4/203.0.113.9/udp/4747/quic-v1", "/ip4/203.0.113.9/tcp/4747", "/ip4/192.168.1.2/tcp/4747"
	reached := []AddressCheck{{Addr: at, Verdict: AddrReachable, Told: true}, {Addr: other, Verdict: AddrReachable, Told: true}}
	works, fails := []dialback.Dial{{Peer: "A", Addr: at}}, []dialback.Dial{{Addr: at, Why: "no answer"}}
	router := func(mapping string) RouterCheck { return RouterCheck{Before: true, UDPMapping: mapping} }
	place, full := []RelayCheck{{Peer: "R", Held: true}}, []RelayCheck{{Peer: "R", Full: true}}
	hour := 3600.0
	for name, c := range map[string]struct {
		found  Report
		status string
		causes []string
	}{
		"all is well":             {Report{Dials: works, Addresses: reached}, feature.CheckOK, nil},
		"the first of a network":  {Report{}, feature.CheckOK, nil},
		"cut off":                 {Report{Dials: []dialback.Dial{{Addr: at, Why: "no answer"}}}, feature.CheckFail, []string{"bootstrap-unreachable"}},
		"cut off a moment ago":    {Report{Dials: fails, DialbackPeers: []DialbackPeer{{}}, Addresses: reached}, feature.CheckFail, []string{"bootstrap-unreachable"}},
		"the relay is cut off":    {Report{DialbackPeers: []DialbackPeer{{}}, Relays: place}, feature.CheckFail, nil},
		"only old connections":    {Report{Dials: fails, DialbackPeers: []DialbackPeer{{Clock: new(0.0)}}, ClockLimit: 60}, feature.CheckWarn, nil},
		"another network":         {Report{Dials: []dialback.Dial{{Addr: at, Why: "x"}}, foreign: "x"}, feature.CheckFail, []string{"wrong-network"}},
		"UDP blocked":             {Report{Dials: works, Addresses: reached, UDP: TransportBlocked}, feature.CheckWarn, []string{"udp-blocked"}},
		"behind a router":         {Report{Dials: works, Reach: nat.Private, Router: router(nat.MappingSame), Relays: place}, feature.CheckOK, []string{"inbound-blocked"}},
		"symmetric":               {Report{Dials: works, Reach: nat.Private, Router: router(nat.MappingVaries), Relays: place}, feature.CheckWarn, []string{"symmetric-nat"}},
		"the relay is full":       {Report{Dials: works, Reach: nat.Private, Router: router(nat.MappingSame), Relays: full}, feature.CheckFail, []string{"relay-full", "inbound-blocked"}},
		"no relay":                {Report{Dials: works, Reach: nat.Private, Router: router(nat.MappingVaries)}, feature.CheckFail, []string{"no-relay", "symmetric-nat"}},
		"a forwarded port":        {Report{Dials: works, Reach: nat.Public, Router: router(nat.MappingSame), Addresses: reached}, feature.CheckOK, nil},
		"a firewall":              {Report{Dials: works, Addresses: []AddressCheck{{Addr: at, Verdict: AddrUnreachable, Told: true}}}, feature.CheckFail, []string{"inbound-blocked"}},
		"a wrong address is told": {Report{Dials: works, Addresses: []AddressCheck{{Addr: at, Verdict: AddrUnreachable, Told: true, Configured: true}, {Addr: other, Verdict: AddrReachable}}}, feature.CheckFail, []string{"wrong-announce"}},
		"one more is wrong":       {Report{Dials: works, Addresses: append([]AddressCheck{{Addr: inside, Verdict: AddrUnreachable, Told: true, Configured: true}}, reached...)}, feature.CheckWarn, []string{"wrong-announce"}},
		"the clock":               {Report{Dials: works, Addresses: reached, Clock: &hour, ClockLimit: 60}, feature.CheckWarn, []string{"clock-skew"}},
		"not admitted":            {Report{Dials: works, Addresses: reached, Causes: []feature.Problem{{Code: "not-admitted", Detail: "x", Hint: "y"}}}, feature.CheckFail, []string{"not-admitted"}},
		"nobody could try":        {Report{Dials: works, Addresses: []AddressCheck{{Addr: inside, Verdict: AddrUntried, Told: true}}}, feature.CheckOK, nil},
	} {
		t.Run(name, func(t *testing.T) {
			c.found.diagnose()
			codes := []string(nil)
			for _, cause := range c.found.Causes {
				require.NotEmpty(t, cause.Detail)
				codes = append(codes, cause.Code)
			}
			require.Equal(t, c.causes, codes)
			require.Equal(t, c.status, c.found.Status, c.found.Verdict)
			if len(codes) > 0 {
				require.Equal(t, codes[0], c.found.Cause)
				require.NotEmpty(t, c.found.ToDo)
			}
		})
	}
}

func TestOneWrongClockOfTwoIsNotBlamedOnThisNode(t *testing.T) {
	for want, offsets := range map[float64][]float64{1: {1, 3600}, -1: {-3600, -1}, 0: {-3600, 3600}, -3600: {-3601, -3600, 0}} {
		var peers []DialbackPeer
		for _, offset := range offsets {
			peers = append(peers, DialbackPeer{Clock: &offset})
		}
		require.Equal(t, want, *medianClockOffset(peers), "%v", offsets)
	}
}

func TestATransportIsBlockedWhenThePeerAnswersOverTheOther(t *testing.T) {
	udp, tcp := dialback.Dial{Peer: "A", Addr: "/ip4/203.0.113.9/udp/1/quic-v1", Why: "no answer"}, dialback.Dial{Peer: "A", Addr: "/ip4/203.0.113.9/tcp/1"}
	require.Equal(t, TransportBlocked, transportState([]dialback.Dial{udp, tcp}, false))
	require.Equal(t, TransportWorks, transportState([]dialback.Dial{udp, tcp}, true))
	require.Empty(t, transportState([]dialback.Dial{udp}, false), "the peer may be down")
	require.Empty(t, transportState([]dialback.Dial{tcp}, false))
	other := dialback.Dial{Peer: "B", Addr: "/ip4/203.0.113.8/udp/1/quic-v1"}
	require.Equal(t, TransportWorks, transportState([]dialback.Dial{udp, tcp, other}, false))
}
