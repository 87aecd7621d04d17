package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	ma "github.com/multiformats/go-multiaddr"
	madns "github.com/multiformats/go-multiaddr-dns"
	"github.com/stretchr/testify/require"
)

func TestParseSeed(t *testing.T) {
	for text, want := range map[string]string{
		"127.0.0.1:4747":            "[/ip4/127.0.0.1/udp/4747/quic-v1 /ip4/127.0.0.1/tcp/4747]",
		"[2001:db8::7]:1":           "[/ip6/2001:db8::7/udp/1/quic-v1 /ip6/2001:db8::7/tcp/1]",
		" p2pnode.default.svc:47\n": "[/dns/p2pnode.default.svc/udp/47/quic-v1 /dns/p2pnode.default.svc/tcp/47]",
		"/dns4/localhost/tcp/4747":  "[/dns4/localhost/tcp/4747]",
		"boot":                      "[/dns/boot/udp/4747/quic-v1 /dns/boot/tcp/4747]",
		"::1":                       "[/ip6/::1/udp/4747/quic-v1 /ip6/::1/tcp/4747]",
		"[::1]":                     "[/ip6/::1/udp/4747/quic-v1 /ip6/::1/tcp/4747]",
		"/dnsaddr/boot.example":     "[/dnsaddr/boot.example]",
	} {
		info, err := ParseSeed(text)
		require.NoError(t, err, text)
		require.Empty(t, info.ID, text)
		require.Equal(t, want, fmt.Sprint(info.Addrs))
	}
	for text, slug := range map[string]string{
		"": slugBadMultiaddr, "4747": slugBadMultiaddr, "10.0.0.256": slugBadMultiaddr, idA[:20]: slugBadMultiaddr, "boot.example:0": slugBadMultiaddr, ":4747": slugBadMultiaddr,
		"http://boot.example:80": slugBadMultiaddr, "a/tcp/1:80": slugBadMultiaddr, idA: slugBadMultiaddr,
		"0.0.0.0:4747": slugUnusableMultiaddr, "/ip4/127.0.0.1": slugUnusableMultiaddr, "/ip4/127.0.0.1/tcp/1/ws": slugUnusableMultiaddr,
		"/ip4/127.0.0.1/tcp/1/p2p/": slugMissingPeerID, "/ip4/127.0.0.1/tcp/1/p2p/" + idB + "/p2p-circuit": slugMissingPeerID,
	} {
		_, err := ParseSeed(text)
		var e *AddrError
		require.ErrorAs(t, err, &e, text)
		require.Equal(t, slug, e.Slug, text)
	}
	infos, err := ParseSeeds([]string{"a:1", "/ip4/127.0.0.1/tcp/1/p2p/" + idA, "b:1", "a:1"})
	require.NoError(t, err)
	require.Len(t, infos, 3, "names stay apart, and repeated ones are dropped")
	require.Equal(t, idA, infos[1].ID.String())
}

func FuzzParseSeed(f *testing.F) {
	for _, s := range []string{"a:1", "[::1]:1", "/dnsaddr/a", "/ip4/127.0.0.1/tcp/1/p2p/" + idA} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		info, err := ParseSeed(s)
		if strict, strictErr := Parse(s); strictErr == nil {
			require.NoError(t, err)
			require.Equal(t, strict, info)
		}
		if err != nil {
			require.ErrorAs(t, err, new(*AddrError))
		} else {
			require.NotEmpty(t, info.Addrs)
		}
	})
}

// service is a name server with one name, whose addresses change.
type service struct {
	names
	mu    sync.Mutex
	addrs []net.IPAddr
}

func (s *service) set(ips ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addrs = nil
	for _, ip := range ips {
		s.addrs = append(s.addrs, net.IPAddr{IP: net.ParseIP(ip)})
	}
}

func (s *service) LookupIPAddr(context.Context, string) ([]net.IPAddr, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.addrs, nil
}

// join runs a Dialer for the name of s on h until the test ends.
func (s *service) join(t *testing.T, h host.Host) *Dialer {
	t.Helper()
	resolver, err := madns.NewResolver(madns.WithDefaultResolver(s))
	require.NoError(t, err)
	cfg := DefaultConfig()
	cfg.Resolver = swarm.ResolverFromMaDNS{Resolver: resolver}
	cfg.Addrs, err = ParseSeeds([]string{"/dns4/pods.example/udp/8000/quic-v1"})
	require.NoError(t, err)
	d, err := New(h, cfg)
	require.NoError(t, err)
	done := make(chan error, 1)
	go func() { done <- d.Run(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-done) })
	return d
}

func (n simNet) newHost(t *testing.T, ip string) host.Host {
	key, _ := newKey(t)
	return n.host(t, ip, key)
}

func linked(a, b host.Host) bool { return a.Network().Connectedness(b.ID()) == network.Connected }

func TestDialerTriesEveryAddressOfAName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sim, dns := newSimNet(t), new(service)
		h, a, b := sim.newHost(t, "1.0.0.1"), sim.newHost(t, "1.0.0.2"), sim.newHost(t, "1.0.0.3")
		dns.set("1.0.0.9", "1.0.0.1", "1.0.0.2", "1.0.0.3")
		d := dns.join(t, h)
		within(t, time.Second, "joined without waiting for the silent address", func() bool {
			return linked(h, a) && linked(h, b) && d.State().Connected == 1
		})
		require.Equal(t, 1, d.State().Wanted)
		if h.ConnManager().IsProtected(b.ID(), "") {
			a, b = b, a
		}
		require.True(t, h.ConnManager().IsProtected(a.ID(), ""))
		require.False(t, h.ConnManager().IsProtected(b.ID(), ""), "one connection is kept")

		late := sim.newHost(t, "1.0.0.4")
		dns.set("1.0.0.1", "1.0.0.2", "1.0.0.3", "1.0.0.4")
		within(t, time.Minute, "a new address was tried", func() bool { return linked(h, late) })

		time.Sleep(time.Second) // until that scan has ended
		replacement := sim.newHost(t, "1.0.0.5")
		dns.set("1.0.0.1", "1.0.0.5")
		require.NoError(t, a.Close())
		within(t, 5*time.Second, "the replacement was found", func() bool { return h.ConnManager().IsProtected(replacement.ID(), "") })
		require.False(t, h.ConnManager().IsProtected(a.ID(), ""))
	})
}

func TestHostIsFirstNodeIfBootstrapNameResolvesOnlyToItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sim, dns := newSimNet(t), new(service)
		h := sim.newHost(t, "1.0.0.1")
		dns.set("1.0.0.1", "1.0.0.2")
		d := dns.join(t, h)
		within(t, time.Minute, "an attempt failed", func() bool { return d.Counters().Timeout > 0 })
		require.Equal(t, 1, d.State().Wanted, "the silent address may be a node of an existing network")
		require.Contains(t, d.State().Failures["/dns4/pods.example/udp/8000/quic-v1"], "no answer in")

		dns.set("1.0.0.1")
		within(t, time.Minute, "no bootstrap peer is wanted", func() bool { return d.State().Wanted == 0 })
		own, _ := d.OwnAddrs(t.Context())
		require.Equal(t, h.Addrs(), own)

		dns.set("1.0.0.1", "1.0.0.2")
		time.Sleep(time.Minute)
		require.Zero(t, d.State().Wanted, "a second node that is starting does not make the first unready")
		second := sim.newHost(t, "1.0.0.2")
		within(t, time.Minute, "joined", func() bool { return linked(h, second) && d.State().Connected == 1 })
		require.Equal(t, 1, d.State().Wanted)
	})
}

// rejecting is a host that connects to every peer and then rejects it, as one with an access list does.
type rejecting struct{ host.Host }

func (h rejecting) Connect(ctx context.Context, info peer.AddrInfo) error {
	return errors.Join(h.Host.Connect(ctx, info), errors.New("not admitted"))
}

func TestRejectedPeerDoesNotSatisfyBootstrapName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sim, dns := newSimNet(t), new(service)
		h, other := sim.newHost(t, "1.0.0.1"), sim.newHost(t, "1.0.0.2")
		dns.set("1.0.0.2")
		d := dns.join(t, rejecting{h})
		within(t, time.Minute, "two attempts failed", func() bool { return d.Counters().Other >= 2 })
		require.Zero(t, d.State().Connected)
		require.Equal(t, map[string]string{"/dns4/pods.example/udp/8000/quic-v1": "not admitted"}, d.State().Failures)
		require.False(t, h.ConnManager().IsProtected(other.ID(), ""))
	})
}

func TestIdentifyOverEachTransport(t *testing.T) {
	h := loopbackHost(t, "/ip4/127.0.0.1/tcp/0")
	other := loopbackHost(t, "/ip4/127.0.0.1/tcp/0", "/ip4/127.0.0.1/udp/0/quic-v1")
	for _, addr := range other.Addrs() {
		var found peer.ID
		require.Eventually(t, func() bool {
			return Identify(t.Context(), h, []ma.Multiaddr{addr}, func(info peer.AddrInfo) { found = info.ID }) == nil
		}, time.Minute, 10*time.Millisecond, addr)
		require.Equal(t, other.ID(), found)
	}
	require.Equal(t, peer.IDSlice{h.ID()}, h.Peerstore().PeersWithAddrs(), "the random IDs are forgotten")
}
