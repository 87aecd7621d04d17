// Package probe dials a peer directly to find out whether it is running. A probe ends in one of three results: the peer was reached,
// its TCP port refused the connection, or it is unreachable.
//
// Probes bypass the libp2p swarm, which may still consider a dead peer connected, or may be backing off from dialling it.
package probe

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/transport"
	"github.com/libp2p/go-libp2p/p2p/protocol/ping"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/bootstrap/errno"
	"github.com/p2pnode/p2pnode/discovery/addrrank"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

// Prober probes peers from one host. Its methods are safe for concurrent use, and no goroutine outlives the call that started it.
type Prober struct {
	Host    host.Host
	Rule    *addrrank.Rule
	Timeout time.Duration // for one call of Reach, ListenAddr or Refuses
}

// attempt is the result of trying one path to a peer.
type attempt struct {
	conclusive bool  // a refusal on this path is evidence that the peer has stopped
	err        error // nil if the peer answered and proved its identity
}

// Reach tries all of addrs concurrently. If there is a connection to p, it pings that instead of making new handshakes with the same
// host. port is the TCP address at which p is known to listen, or nil.
//
// The answer is PortRefused if port refuses the connection or, when port is nil, if every host in addrs does. This detects a killed
// process, of which a QUIC connection shows no sign.
func (pr *Prober) Reach(ctx context.Context, p peer.ID, addrs []multiaddr.Multiaddr, port multiaddr.Multiaddr) liveness.Answer {
	ctx, cancel := context.WithTimeout(ctx, pr.Timeout)
	if port != nil && !slices.ContainsFunc(addrs, port.Equal) {
		addrs = append(addrs, port)
	}
	results := make(chan attempt, len(addrs)+1)
	var attempts sync.WaitGroup
	defer attempts.Wait()
	defer cancel()
	pending, conclusive := len(addrs), conclusiveAddrs(addrs, port)
	conns, pingFailed := pr.Host.Network().ConnsToPeer(p), make(chan struct{})
	for _, addr := range addrs {
		attempts.Go(func() {
			a := attempt{conclusive: slices.ContainsFunc(conclusive, addr.Equal)}
			if pingGoesTo(conns, addr) {
				a.err = pr.yieldToPing(ctx, addr, a.conclusive, pingFailed)
			}
			if a.err == nil {
				a.err = pr.Handshake(ctx, p, addr)
			}
			// The kernel may close the listener of a killed process last. It then accepts the connection and resets it.
			if a.conclusive && a.err != nil && !errno.Is(a.err, syscall.ECONNREFUSED) && pr.Refuses(ctx, addr) {
				a.err = syscall.ECONNREFUSED
			}
			results <- a
		})
	}
	if len(conns) > 0 {
		pending++
		attempts.Go(func() {
			err := pr.ping(ctx, p)
			if err != nil {
				close(pingFailed)
			}
			results <- attempt{err: err}
		})
	}
	return judgeAttempts(ctx, results, pending, len(conclusive))
}

// pingGoesTo reports whether a ping over conns is certain to go to the host of addr. If there are several connections, the ping may
// use a stale one to an earlier process.
func pingGoesTo(conns []network.Conn, addr multiaddr.Multiaddr) bool {
	return len(conns) == 1 && hostOf(conns[0].RemoteMultiaddr()) == hostOf(addr)
}

// yieldToPing delays a handshake at addr until the ping has failed. If it returns an error, that is the result of the attempt.
//
// Most probed peers are late because they are overloaded, and handshakes add to the load: on an overloaded machine they were a third
// of all work (measured). A plain TCP connection is enough to detect a refusal.
func (pr *Prober) yieldToPing(ctx context.Context, addr multiaddr.Multiaddr, conclusive bool, pingFailed <-chan struct{}) error {
	if conclusive && pr.Refuses(ctx, addr) {
		return syscall.ECONNREFUSED
	}
	select {
	case <-pingFailed:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// judgeAttempts derives the answer from the results of the pending attempts. The answer is PortRefused only if all the conclusive
// ones among them are refused and no other succeeds within the grace period.
func judgeAttempts(ctx context.Context, results <-chan attempt, pending, conclusive int) liveness.Answer {
	start := time.Now()
	verdict := liveness.Unreachable
	var grace <-chan time.Time
	for refused := conclusive > 0; pending > 0; pending-- {
		select {
		case a := <-results:
			if a.err == nil {
				return liveness.Reached
			}
			if a.conclusive {
				conclusive--
				refused = refused && errno.Is(a.err, syscall.ECONNREFUSED)
			}
			if refused && conclusive == 0 && grace == nil {
				verdict = liveness.PortRefused
				grace = time.After(2*time.Since(start) + policy.RefusedGrace)
			}
		case <-grace:
			return verdict
		case <-ctx.Done():
			return verdict
		}
	}
	return verdict
}

// ListenAddr returns the first of addrs at which p itself answers over TCP, or nil if there is none. It may modify addrs.
func (pr *Prober) ListenAddr(ctx context.Context, p peer.ID, addrs []multiaddr.Multiaddr) multiaddr.Multiaddr {
	ctx, cancel := context.WithTimeout(ctx, pr.Timeout)
	defer cancel()
	addrs = slices.DeleteFunc(addrs, func(addr multiaddr.Multiaddr) bool { return !IsTCP(addr) || !manet.IsThinWaist(addr) })
	for _, c := range pr.Host.Network().ConnsToPeer(p) {
		if c.Stat().Direction == network.DirOutbound && slices.ContainsFunc(addrs, c.RemoteMultiaddr().Equal) {
			return c.RemoteMultiaddr() // p has already answered there
		}
	}
	answered := make(chan multiaddr.Multiaddr, len(addrs))
	for _, addr := range addrs {
		go func() {
			if pr.Handshake(ctx, p, addr) != nil {
				addr = nil
			}
			answered <- addr
		}()
	}
	var first multiaddr.Multiaddr
	for range addrs { // wait for every goroutine
		if addr := <-answered; addr != nil && first == nil {
			first = addr
			cancel()
		}
	}
	return first
}

// Refuses reports whether a plain TCP connection to port is refused.
func (pr *Prober) Refuses(ctx context.Context, port multiaddr.Multiaddr) bool {
	ctx, cancel := context.WithTimeout(ctx, pr.Timeout)
	defer cancel()
	var d manet.Dialer
	conn, err := d.DialContext(ctx, port)
	if err != nil {
		return errno.Is(err, syscall.ECONNREFUSED)
	}
	_ = conn.Close()
	return false
}

var errNoTransport = errors.New("no transport for the address")

// Connect opens a connection to p at addr that the swarm does not know about. The caller must close it.
func (pr *Prober) Connect(ctx context.Context, p peer.ID, addr multiaddr.Multiaddr) (transport.CapableConn, error) {
	swarm, ok := pr.Host.Network().(interface {
		TransportForDialing(multiaddr.Multiaddr) transport.Transport
	})
	if !ok {
		return nil, errNoTransport
	}
	tr := swarm.TransportForDialing(addr)
	if tr == nil || !tr.CanDial(addr) {
		return nil, errNoTransport
	}
	return tr.Dial(ctx, addr, p)
}

// Handshake connects to p at addr and closes the connection.
func (pr *Prober) Handshake(ctx context.Context, p peer.ID, addr multiaddr.Multiaddr) error {
	conn, err := pr.Connect(ctx, p, addr)
	if err != nil {
		return err
	}
	_ = conn.Close() // only the handshake matters
	return nil
}

// ping pings p once over an existing connection.
func (pr *Prober) ping(ctx context.Context, p peer.ID) error {
	ctx, cancel := context.WithCancel(network.WithNoDial(ctx, "liveness"))
	results := ping.Ping(ctx, pr.Host, p)
	result, ok := <-results
	cancel()
	for range results { // wait for the goroutine of ping.Ping to end
	}
	if !ok {
		return ctx.Err()
	}
	return result.Error
}
