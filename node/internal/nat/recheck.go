// This file holds the detection of a change of the NAT's public address.
//
// A QUIC connection survives such a change, and libp2p goes on reporting the address at which it began. Only a new connection
// reveals the new address, so a host behind a NAT opens one from time to time.

package nat

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/transport"
	"github.com/libp2p/go-libp2p/p2p/protocol/identify"
	identifypb "github.com/libp2p/go-libp2p/p2p/protocol/identify/pb"
	"github.com/libp2p/go-msgio/pbio"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
	"github.com/multiformats/go-multistream"
	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

// Limits of the rechecks. All are guesses.
const (
	recheckEvery   = 10 * time.Minute // without a sign of a change
	recheckGap     = 30 * time.Second // between rechecks, once the burst is used up
	recheckBurst   = 6
	recheckPeers   = 2 // asked in one recheck
	recheckTimeout = 3 * time.Second
)

// maxIdentify is the maximum size of an identify message, in bytes, as in libp2p.
const maxIdentify = 8 << 10

// recheckLoop rechecks the observed address until ctx is done: periodically, and after each event that a change would cause, which is
// the loss of a direct connection, the opening of a relayed one, or a failed hole punch.
func (r *Manager) recheckLoop(ctx context.Context) {
	suspected := make(chan struct{}, 1)
	suspect := func(is bool) {
		if is {
			wait.Signal(suspected)
		}
	}
	connections := &network.NotifyBundle{
		ConnectedF:    func(_ network.Network, c network.Conn) { suspect(addrs.IsCircuit(c.RemoteMultiaddr())) },
		DisconnectedF: func(_ network.Network, c network.Conn) { suspect(publicAndDirect(c)) },
	}
	n := (*r.host.Load()).Network()
	n.Notify(connections)
	defer n.StopNotify(connections)
	limit := rate.NewLimiter(rate.Every(recheckGap), recheckBurst)
	for {
		select {
		case <-ctx.Done():
			return
		case <-suspected:
		case <-r.punches.failed:
		case <-time.After(recheckEvery):
		}
		if r.isBehindNAT() && limit.Wait(ctx) == nil {
			r.recheck(ctx, n)
		}
	}
}

func publicAndDirect(c network.Conn) bool {
	return !addrs.IsCircuit(c.RemoteMultiaddr()) && manet.IsPublicAddr(c.RemoteMultiaddr())
}

func (r *Manager) isBehindNAT() bool {
	r.mu.Lock()
	seen := r.observed.addrs()
	r.mu.Unlock()
	return behindNAT(seen, func(addr multiaddr.Multiaddr) bool { return r.cfg.Interfaces.Own(addr, time.Now()) })
}

// recheck asks a few peers at which address they see this host now, and drops the observed addresses that they contradict.
func (r *Manager) recheck(ctx context.Context, n network.Network) {
	ctx, cancel := context.WithTimeout(ctx, recheckTimeout)
	defer cancel()
	began := time.Now()
	var asked sync.WaitGroup
	for _, c := range r.observers(n) {
		asked.Go(func() {
			addr, err := observedAnew(ctx, n, c.RemotePeer(), c.RemoteMultiaddr())
			if err != nil {
				r.cfg.Logger.Debug("cannot recheck the observed address", "peer", c.RemotePeer(), "error", err)
				return
			}
			r.mu.Lock()
			known := r.observed.hasIP(addr)
			r.observed.add(addr, c, time.Now())
			changed := !known && r.observed.hasIP(addr)
			r.mu.Unlock()
			if changed {
				r.cfg.Logger.Info("peers observe this node at a new address", "address", addr)
				for _, p := range n.Peers() {
					r.punches.addrsChanged(peer.AddrInfo{ID: p})
				}
			}
		})
	}
	asked.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.observed.dropContradicted(began)
}

// observers returns up to recheckPeers outbound QUIC connections to public addresses. Protected peers, such as relays and bootstrap
// peers, come first, because others may be behind a NAT that drops packets from a new address. TCP connections need no recheck: they
// break, and their replacements report the new address.
func (r *Manager) observers(n network.Network) []network.Conn {
	usable := slices.DeleteFunc(n.Conns(), func(c network.Conn) bool {
		return c.Stat().Direction != network.DirOutbound || !publicAndDirect(c) || addrs.IsTCP(c.RemoteMultiaddr()) || !r.listensAt(c.LocalMultiaddr())
	})
	rand.Shuffle(len(usable), func(i, j int) { usable[i], usable[j] = usable[j], usable[i] })
	var protected, others []network.Conn
	for _, c := range usable {
		if conns.IsProtected(*r.host.Load(), c.RemotePeer()) {
			protected = append(protected, c)
		} else {
			others = append(others, c)
		}
	}
	return slices.Concat(protected, others)[:min(len(usable), recheckPeers)]
}

// observedAnew opens a second connection to p at addr, and returns the source address that p reports through identify. It dials the
// transport directly, because the swarm would reuse the existing connection.
func observedAnew(ctx context.Context, n network.Network, p peer.ID, addr multiaddr.Multiaddr) (multiaddr.Multiaddr, error) {
	swarm, ok := n.(interface {
		TransportForDialing(multiaddr.Multiaddr) transport.Transport
	})
	if !ok || swarm.TransportForDialing(addr) == nil {
		return nil, errors.New("no transport for the address")
	}
	conn, err := swarm.TransportForDialing(addr).Dial(ctx, addr, p)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	stream, err := conn.OpenStream(ctx)
	if err != nil {
		return nil, err
	}
	if err := multistream.SelectProtoOrFail(identify.ID, stream); err != nil {
		return nil, err
	}
	var reply identifypb.Identify
	if err := pbio.NewDelimitedReader(stream, maxIdentify).ReadMsg(&reply); err != nil {
		return nil, err
	}
	return multiaddr.NewMultiaddrBytes(reply.GetObservedAddr())
}
