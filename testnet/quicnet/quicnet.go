// Package quicnet only supports tests. It connects real libp2p hosts over a simulated QUIC network, in virtual time.
//
// Not a supported API: it may change in any release.
package quicnet

import (
	"cmp"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/p2p/transport/quicreuse"
	"github.com/libp2p/go-libp2p/x/simlibp2p"
	"github.com/marcopolo/simnet"
	"github.com/quic-go/quic-go"
	"github.com/stretchr/testify/require"
)

// Lost is the latency of a packet that never arrives.
const Lost = 1000 * time.Hour

// Network is a simulated network. It is closed when its test ends.
type Network struct {
	t   *testing.T
	sim *simnet.Simnet
}

// New starts a network in which latency decides the delay of each packet. It may be called concurrently.
func New(t *testing.T, latency func(*simnet.Packet) time.Duration) *Network {
	sim := &simnet.Simnet{LatencyFunc: latency, Logger: slog.New(slog.DiscardHandler)}
	sim.Start()
	t.Cleanup(sim.Close)
	return &Network{t, sim}
}

// Ends returns the IP addresses of a packet's sender and receiver.
func Ends(p *simnet.Packet) (from, to net.IP) {
	return p.From.(*net.UDPAddr).IP, p.To.(*net.UDPAddr).IP
}

// Transport returns the option that attaches a host by a link of the given speed. 0 means 100 Mbit/s.
func (n *Network) Transport(bitsPerSecond int) libp2p.Option {
	return simlibp2p.QUICSimnet(n.sim, linkOf(bitsPerSecond))
}

// TransportThrough is like Transport, but the host uses the socket that wrap returns.
func (n *Network) TransportThrough(bitsPerSecond int, wrap func(*simnet.SimConn) net.PacketConn) libp2p.Option {
	var source sourceIP
	listen := func(_ string, addr *net.UDPAddr) (net.PacketConn, error) {
		source.ip.Store(&addr.IP)
		return wrap(n.sim.NewEndpoint(addr, linkOf(bitsPerSecond))), nil
	}
	return libp2p.QUICReuse(func(reset quic.StatelessResetKey, token quic.TokenGeneratorKey) (*quicreuse.ConnManager, error) {
		manager, err := quicreuse.NewConnManager(reset, token, quicreuse.OverrideListenUDP(listen),
			quicreuse.OverrideSourceIPSelector(func() (quicreuse.SourceIPSelector, error) { return &source, nil }))
		if err == nil {
			n.t.Cleanup(func() { _ = manager.Close() })
		}
		return manager, err
	})
}

// sourceIP makes a host dial from the address on which it listens.
type sourceIP struct{ ip atomic.Pointer[net.IP] }

func (s *sourceIP) PreferredSourceIPForDestination(*net.UDPAddr) (net.IP, error) {
	return *s.ip.Load(), nil
}

func linkOf(bitsPerSecond int) simnet.NodeBiDiLinkSettings {
	link := simnet.LinkSettings{BitsPerSecond: cmp.Or(bitsPerSecond, 100e6)}
	return simnet.NodeBiDiLinkSettings{Downlink: link, Uplink: link}
}

// Host returns a host without resource limits that listens on UDP port 8000 of ip. The caller must close it.
func (n *Network) Host(ip string, bitsPerSecond int, options ...libp2p.Option) host.Host {
	n.t.Helper()
	h, err := libp2p.New(
		libp2p.ListenAddrStrings("/ip4/"+ip+"/udp/8000/quic-v1"),
		n.Transport(bitsPerSecond),
		libp2p.DisableIdentifyAddressDiscovery(),
		libp2p.ResourceManager(&network.NullResourceManager{}),
		libp2p.ChainOptions(options...),
	)
	require.NoError(n.t, err)
	return h
}
