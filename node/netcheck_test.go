package node

import (
	"context"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	madns "github.com/multiformats/go-multiaddr-dns"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/node/internal/dialback"
)

func TestNetcheckAsksOthersToDialBack(t *testing.T) {
	a := start(t, localConfig(t, "a"))
	cfg := localConfig(t, "b")
	cfg.Network.Bootstrap = []string{a.address()}
	b := start(t, cfg)
	require.NoError(t, b.Replica().AwaitSync(deadline(t))) // so there is a witness
	c, err := b.Netcheck(deadline(t), "")
	require.NoError(t, err)
	require.Equal(t, []Cause{}, c.Causes, "not null in JSON")
	require.Equal(t, CheckOK, c.Status)
	require.Len(t, c.Witnesses, 1)
	require.Equal(t, a.Info().ID.String(), c.Witnesses[0].Peer)
	require.Len(t, c.Addresses, 2, "TCP and QUIC")
	for _, addr := range c.Addresses {
		require.Equal(t, AddrReachable, addr.Verdict, addr)
	}
	require.InDelta(t, 0, *c.Clock, 1)

	b.awaitStatus(t, a.Info().ID, "alive")
	c, err = a.Netcheck(deadline(t), b.Info().ID)
	require.NoError(t, err)
	require.Equal(t, "direct", c.Peer.Path)
	require.Equal(t, "each side can connect to the other", c.Verdict)
	c, err = a.Netcheck(deadline(t), b.Info().ID)
	require.NoError(t, err)
	require.Equal(t, "each side can connect to the other", c.Verdict, "asked again at once")

	// A rate-limited peer sends only its greeting.
	b.host.SetStreamHandler(dialback.Protocol(cfg.Network.Name), func(s network.Stream) {
		defer s.Close()
		fmt.Fprintf(s, `{"clock":%d,"busy":true}`, time.Now().UnixMilli())
	})
	c, err = a.Netcheck(deadline(t), b.Info().ID)
	require.NoError(t, err)
	require.Contains(t, c.Witnesses[0].Why, "ask again in 5s")
	require.Contains(t, c.Verdict, "the reverse direction was not tested")
	require.Empty(t, c.Witnesses[0].Dials)
	require.NotNil(t, c.Clock)
	c, err = a.Netcheck(deadline(t), "")
	require.NoError(t, err)
	require.Contains(t, c.Verdict, "ask again in 5s")
}

func TestNetcheckWithoutANode(t *testing.T) {
	a := start(t, localConfig(t, "a"))
	cfg := localConfig(t, "b")
	cfg.Network.Bootstrap = []string{a.address()}
	about, err := bootstrap.Parse(a.address())
	require.NoError(t, err)
	for _, peer := range []*peer.AddrInfo{nil, &about} {
		c, err := NetcheckWithout(deadline(t), cfg, Options{}, peer)
		require.NoError(t, err)
		require.Equal(t, CheckOK, c.Status, c.Verdict)
		require.Equal(t, TransportWorks, c.UDP)
		require.Equal(t, TransportWorks, c.TCP)
	}
	require.NoDirExists(t, cfg.DataDir, "it leaves nothing behind")
	members, err := a.Replica().Members(deadline(t))
	require.NoError(t, err)
	require.Len(t, members, 1, "it takes no part")

	cfg.Network.Bootstrap = []string{"/ip4/127.0.0.1/tcp/1/p2p/" + a.Info().ID.String()}
	c, err := NetcheckWithout(deadline(t), cfg, Options{}, nil)
	require.NoError(t, err)
	require.Equal(t, CheckFail, c.Status)
	require.Equal(t, CodeBootstrapUnreachable, c.Cause)

	cfg = a.cfg // others would take the host for the node that runs: it has its key
	_, err = NetcheckWithout(deadline(t), cfg, Options{}, nil)
	requireCode(t, err, CodeDataDirLocked, ExitConflict)
}

func TestVerdicts(t *testing.T) {
	const at, other, inside = "/ip4/203.0.113.9/udp/4747/quic-v1", "/ip4/203.0.113.9/tcp/4747", "/ip4/192.168.1.2/tcp/4747"
	reached := []AddressCheck{{Addr: at, Verdict: AddrReachable, Told: true}, {Addr: other, Verdict: AddrReachable, Told: true}}
	works := []Dial{{Peer: "A", Addr: at}}
	router := func(mapping string) RouterCheck { return RouterCheck{Before: true, UDPMapping: mapping} }
	place, full := []RelayCheck{{Peer: "R", Held: true}}, []RelayCheck{{Peer: "R", Full: true}}
	hour := 3600.0
	for name, c := range map[string]struct {
		found  Netcheck
		status string
		causes []string
	}{
		"all is well":             {Netcheck{Dials: works, Addresses: reached}, CheckOK, nil},
		"the first of a network":  {Netcheck{}, CheckOK, nil},
		"cut off":                 {Netcheck{Dials: []Dial{{Addr: at, Why: "no answer"}}}, CheckFail, []string{CodeBootstrapUnreachable}},
		"another network":         {Netcheck{Dials: []Dial{{Addr: at, Why: "x"}}, foreign: "x"}, CheckFail, []string{CodeWrongNetwork}},
		"UDP blocked":             {Netcheck{Dials: works, Addresses: reached, UDP: TransportBlocked}, CheckWarn, []string{CodeUDPBlocked}},
		"behind a router":         {Netcheck{Dials: works, Reach: ReachPrivate, Router: router(NATSame), Relays: place}, CheckOK, []string{CodeInboundBlocked}},
		"symmetric":               {Netcheck{Dials: works, Reach: ReachPrivate, Router: router(NATVaries), Relays: place}, CheckWarn, []string{CodeSymmetricNAT}},
		"the relay is full":       {Netcheck{Dials: works, Reach: ReachPrivate, Router: router(NATSame), Relays: full}, CheckFail, []string{CodeRelayFull, CodeInboundBlocked}},
		"no relay":                {Netcheck{Dials: works, Reach: ReachPrivate, Router: router(NATVaries)}, CheckFail, []string{CodeNoRelay, CodeSymmetricNAT}},
		"a forwarded port":        {Netcheck{Dials: works, Reach: ReachPublic, Router: router(NATSame), Addresses: reached}, CheckOK, nil},
		"a firewall":              {Netcheck{Dials: works, Addresses: []AddressCheck{{Addr: at, Verdict: AddrUnreachable, Told: true}}}, CheckFail, []string{CodeInboundBlocked}},
		"a wrong address is told": {Netcheck{Dials: works, Addresses: []AddressCheck{{Addr: at, Verdict: AddrUnreachable, Told: true, Configured: true}, {Addr: other, Verdict: AddrReachable}}}, CheckFail, []string{CodeWrongAnnounce}},
		"one more is wrong":       {Netcheck{Dials: works, Addresses: append([]AddressCheck{{Addr: inside, Verdict: AddrUnreachable, Told: true, Configured: true}}, reached...)}, CheckWarn, []string{CodeWrongAnnounce}},
		"the clock":               {Netcheck{Dials: works, Addresses: reached, Clock: &hour, ClockLimit: 60}, CheckWarn, []string{CodeClockSkew}},
		"not admitted":            {Netcheck{Dials: works, Addresses: reached, Causes: []Cause{{Code: CodeNotAdmitted, Detail: "x", Hint: "y"}}}, CheckFail, []string{CodeNotAdmitted}},
		"nobody could try":        {Netcheck{Dials: works, Addresses: []AddressCheck{{Addr: inside, Verdict: AddrUntried, Told: true}}}, CheckOK, nil},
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
		var witnesses []Witness
		for _, offset := range offsets {
			witnesses = append(witnesses, Witness{Clock: &offset})
		}
		require.Equal(t, want, *medianClockOffset(witnesses), "%v", offsets)
	}
}

func TestStatusWarnsOfANodeThatNobodyReaches(t *testing.T) {
	place := map[peer.ID][]multiaddr.Multiaddr{"R": nil}
	require.Empty(t, reachProblems(Reachability{}, time.Hour), "not known")
	require.Empty(t, reachProblems(Reachability{Status: ReachPrivate, Relays: place}, time.Hour))
	require.Empty(t, reachProblems(Reachability{Status: ReachPrivate}, time.Second), "it looks for a relay")
	warned := reachProblems(Reachability{Status: ReachPrivate}, time.Hour)
	require.Len(t, warned, 1)
	require.Equal(t, "p2pnode netcheck", warned[0].Hint)
}

func TestATransportIsBlockedWhenThePeerAnswersOverTheOther(t *testing.T) {
	udp, tcp := Dial{Peer: "A", Addr: "/ip4/203.0.113.9/udp/1/quic-v1", Why: "no answer"}, Dial{Peer: "A", Addr: "/ip4/203.0.113.9/tcp/1"}
	require.Equal(t, TransportBlocked, transportState([]Dial{udp, tcp}, false))
	require.Equal(t, TransportWorks, transportState([]Dial{udp, tcp}, true))
	require.Empty(t, transportState([]Dial{udp}, false), "the peer may be down")
	require.Empty(t, transportState([]Dial{tcp}, false))
	other := Dial{Peer: "B", Addr: "/ip4/203.0.113.8/udp/1/quic-v1"}
	require.Equal(t, TransportWorks, transportState([]Dial{udp, tcp, other}, false))
}

func TestNobodyHasANodeSearchItsOwnNetworkByName(t *testing.T) {
	names, err := madns.NewResolver(madns.WithDefaultResolver(&madns.MockResolver{
		IP: map[string][]net.IPAddr{"a.example.org": {{IP: net.IPv4(127, 0, 0, 2)}}},
	}))
	require.NoError(t, err)
	system := madns.DefaultResolver
	t.Cleanup(func() { madns.DefaultResolver = system })
	madns.DefaultResolver = names

	const told = "/dns4/a.example.org/tcp/1"
	cfg := localConfig(t, "b")
	cfg.Profile = ProfileLAN
	cfg.Network.MDNS, cfg.Network.UPnP = false, false
	b := start(t, cfg)
	cfg = localConfig(t, "a")
	cfg.Network.Bootstrap, cfg.Network.Announce = []string{b.address()}, []string{told}
	a := start(t, cfg)
	b.awaitStatus(t, a.Info().ID, "alive")
	w := a.dialback.Ask(deadline(t), b.Info().ID)
	require.Len(t, w.Dials, 1, w.Why)
	require.Equal(t, told, w.Dials[0].Addr)
	require.Contains(t, w.Dials[0].Why, "does not allow")
}

func TestUntilEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		began := time.Now()
		waitUntil(ctx, time.Minute, func() bool { return false })
		waitUntil(t.Context(), time.Second, func() bool { return false })
		require.LessOrEqual(t, time.Since(began), 2*time.Second)
	})
}
