// This file moves peers to QUIC when the path to them silently drops large packets. TCP stalls on such a path, whereas QUIC starts with
// small packets and tests larger ones.

package p2phost

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/transport"
	"github.com/libp2p/go-libp2p/p2p/transport/tcp"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/cache"
)

// All are guesses.
const (
	preferQUICFor = 24 * time.Hour
	refuseTCPFor  = 2 * time.Second // after a stall, so that the peer's own redial falls back to QUIC too
	maxBlackHoles = 1024
	maxMTUTests   = 32 // at a time
)

// Paths remembers the IP addresses to which TCP has stalled because of the MTU. It is safe for concurrent use.
type Paths struct {
	stalls chan network.Conn
	holes  cache.LRU[netip.Addr, BlackHole]
}

// BlackHole is a path that silently drops large packets.
type BlackHole struct {
	Addr multiaddr.Multiaddr // the TCP address of the peer at its end
	MTU  int                 // see BlackHoleMTU
	At   time.Time           // of the latest stall
}

// NewPaths returns a Paths that knows no path yet.
func NewPaths() *Paths {
	holes := cache.New[netip.Addr, BlackHole](maxBlackHoles)
	return &Paths{stalls: make(chan network.Conn, maxMTUTests), holes: holes}
}

// NewTCP is the constructor of a TCP transport that briefly refuses the peers to which TCP has just stalled.
func (p *Paths) NewTCP(upgrader transport.Upgrader, resources network.ResourceManager) (*tcp.TcpTransport, error) {
	return tcp.NewTCPTransport(refusingUpgrader{upgrader, p}, resources, nil)
}

// AvoidsTCP reports whether TCP has lately stalled at the IP address of addr.
func (p *Paths) AvoidsTCP(addr multiaddr.Multiaddr) bool { return p.stalledWithin(addr, preferQUICFor) }

// Silent reports a connection that gets no acknowledgements. Run tests whether the MTU is the cause.
func (p *Paths) Silent(c network.Conn) {
	if !addrs.IsTCP(c.RemoteMultiaddr()) {
		return
	}
	select {
	case p.stalls <- c:
	default: // it is reported again
	}
}

// Latest returns the path on which TCP has stalled last; ok is false if there is none.
func (p *Paths) Latest() (hole BlackHole, ok bool) {
	if all := p.holes.Values(); len(all) > 0 {
		hole = all[len(all)-1]
	}
	return hole, time.Since(hole.At) < preferQUICFor
}

func (p *Paths) stalledWithin(addr multiaddr.Multiaddr, d time.Duration) bool {
	ip, _ := addrs.IP(addr)
	hole, ok := p.holes.Peek(ip)
	return ok && time.Since(hole.At) < d
}

// Run replaces the stalled connections of h until ctx is done. It returns nil.
func (p *Paths) Run(ctx context.Context, h host.Host, log *slog.Logger) error {
	var tests errgroup.Group
	tests.SetLimit(maxMTUTests)
	for {
		select {
		case <-ctx.Done():
			return tests.Wait()
		case c := <-p.stalls:
			tests.TryGo(func() error { p.replace(ctx, h, c, log); return nil }) // otherwise c is reported again
		}
	}
}

// replace closes the stalled connection conn and dials its peer again, if the MTU is the cause.
func (p *Paths) replace(ctx context.Context, h host.Host, conn network.Conn, log *slog.Logger) {
	info := h.Peerstore().PeerInfo(conn.RemotePeer())
	listener := tcpListener(conn, info.Addrs)
	ip, _ := addrs.IP(listener)
	hole, _ := p.holes.Peek(ip)
	if !p.stalledWithin(listener, preferQUICFor) {
		if hole.MTU = BlackHoleMTU(ctx, listener); hole.MTU == 0 {
			return
		}
		log.Warn("TCP has stalled on a path that drops large packets, so this node prefers QUIC there: lower the interface's MTU",
			"peer", info.ID, "ip", ip, "mtu", hole.MTU)
	}
	p.holes.Add(ip, BlackHole{Addr: listener, MTU: hole.MTU, At: time.Now()})
	_ = conn.Close() // it is unusable even on error

	// If identify itself has stalled, the peer's QUIC address is unknown. By default it has the same port.
	port, _ := listener.ValueForProtocol(multiaddr.P_TCP)
	if quic, err := multiaddr.NewMultiaddr("/udp/" + port + "/quic-v1"); err == nil && len(info.Addrs) <= 1 {
		info.Addrs = append(info.Addrs, listener[:1].Encapsulate(quic))
	}
	if err := bootstrap.Dial(ctx, h, info); err != nil {
		log.Debug("cannot redial a peer after TCP has stalled", "error", err)
	}
}

// tcpListener returns the address at which the peer of conn most likely accepts TCP connections over the same path.
func tcpListener(conn network.Conn, advertised []multiaddr.Multiaddr) multiaddr.Multiaddr {
	remote := conn.RemoteMultiaddr()
	i := slices.IndexFunc(advertised, func(a multiaddr.Multiaddr) bool { return len(a) == 2 && addrs.IsTCP(a) && a[0].Equal(&remote[0]) })
	if i < 0 || conn.Stat().Direction == network.DirOutbound {
		return remote // libp2p also dials from its listening port
	}
	return advertised[i]
}

type refusingUpgrader struct {
	transport.Upgrader
	paths *Paths
}

func (u refusingUpgrader) UpgradeGatedMaListener(t transport.Transport, l transport.GatedMaListener) transport.Listener {
	return u.Upgrader.UpgradeGatedMaListener(t, refusingListener{l, u.paths})
}

type refusingListener struct {
	transport.GatedMaListener
	paths *Paths
}

func (l refusingListener) Accept() (manet.Conn, network.ConnManagementScope, error) {
	for {
		conn, scope, err := l.GatedMaListener.Accept()
		if err != nil || !l.paths.stalledWithin(conn.RemoteMultiaddr(), refuseTCPFor) {
			return conn, scope, err
		}
		conn.Close()
		scope.Done()
	}
}
