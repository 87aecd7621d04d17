// This file keeps a follower connected to a node, and tells it when the network's authorities refuse it.

package replica

import (
	"context"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Limits of a follower's redials. All are guesses.
const (
	redialMin   = time.Second // first delay between attempts; it doubles up to redialMax
	redialMax   = 30 * time.Second
	redialKnown = 8 // nodes whose addresses are remembered
	redialExtra = 2 // other nodes that an attempt dials besides the latest one, which may be full or gone
)

// redialer decides when a follower that is connected to no node dials.
type redialer struct {
	known   []peer.AddrInfo // nodes to which the host has been connected, the latest one last
	next    time.Time       // earliest time of the next attempt
	backoff time.Duration
}

func (d *redialer) remember(node peer.AddrInfo) {
	d.known = append(slices.DeleteFunc(d.known, func(k peer.AddrInfo) bool { return k.ID == node.ID }), node)
	d.known = d.known[max(0, len(d.known)-redialKnown):]
}

// due reports whether to dial now. The backoff starts over only after a connection has lasted, so that a node which accepts the follower
// and drops it at once is not dialled in a loop.
func (d *redialer) due(connected bool, now time.Time) bool {
	if connected && now.Sub(d.next) > redialMax {
		d.backoff = 0
	}
	if connected || len(d.known) == 0 || now.Before(d.next) {
		return false
	}
	d.backoff = min(max(2*d.backoff, redialMin), redialMax)
	d.next = now.Add(d.backoff)
	return true
}

// rememberNode records the addresses of p if it is a node of the network. The peerstore would drop them soon after a disconnection.
func (t *loop) rememberNode(p peer.ID) {
	h := t.r.host
	if beats, err := h.Peerstore().SupportsProtocols(p, t.r.beatProtocol()); err != nil || len(beats) == 0 {
		return
	}
	node := h.Peerstore().PeerInfo(p)
	for _, c := range h.Network().ConnsToPeer(p) {
		if c.Stat().Direction == network.DirOutbound {
			node.Addrs = append(node.Addrs, c.RemoteMultiaddr()) // the node may not advertise the address that reaches it
		}
	}
	t.redial.remember(node)
}

// redialNodes dials the latest node and a few random others, if the follower has lost all nodes.
func (t *loop) redialNodes(now time.Time) {
	if !t.redial.due(t.randomLink(func(l *link) bool { return l.TakesBeats }) != nil, now) {
		return
	}
	last := len(t.redial.known) - 1
	targets := append(slices.Clone(sample(t.redial.known[:last], redialExtra)), t.redial.known[last])
	for _, member := range sample(t.members().state.Items(), redialExtra+1-len(targets)) {
		if d, _, _ := t.members().state.Digest(member.Owner); d.Status != wire.Leaving && member.Owner != t.r.self {
			targets = append(targets, peer.AddrInfo{ID: t.dialTarget(member.Owner)})
		}
	}
	for _, target := range targets {
		t.tasks.spawn(func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, openTimeout)
			defer cancel()
			if s, ok := t.r.bare.Network().(interface{ Backoff() *swarm.DialBackoff }); ok {
				s.Backoff().Clear(target.ID) // the redialer has its own backoff
			}
			if err := t.r.bare.Connect(ctx, target); err != nil {
				t.r.log.Debug("cannot reconnect", "peer", target.ID, "error", err)
			}
		})
	}
}

// AwaitSync blocks until the follower has received everything that one peer holds, and each topic that this peer lacks from a member
// that has it, if one can be reached. Unlike Ready, it does not give up after
// Config.FirstSync. In a network with authorities, it returns ErrNotAdmitted for as long as the host is refused; the follower keeps
// redialling, and so joins when it has been granted membership. It returns ErrMemoryFull for as long as any state does not fit into
// Config.MaxMemory. Other errors: ErrStopped, or that of ctx.
func (f *Follower) AwaitSync(ctx context.Context) error {
	var synced, refused, exceeded chan struct{}
	if err := f.r.do(ctx, func(t *loop) { synced, refused, exceeded = t.firstSync, t.refused, t.memory.exceeded }); err != nil {
		return err
	}
	select {
	case <-refused:
	case <-exceeded:
	case <-synced:
		if err := f.r.awaitHolders(ctx); err != nil {
			return err
		}
	case <-ctx.Done():
		return ctx.Err()
	case <-f.r.idle:
		return ErrStopped
	}
	select {
	case <-refused:
		return f.r.notAdmitted()
	default:
		return f.r.checkExceeded(exceeded)
	}
}

// maintainConnection is a follower's part of the maintenance that runs every second.
func (t *loop) maintainConnection(now time.Time) {
	if list := t.access.list; list != nil && list.Held() && !list.Member(t.r.self) {
		t.setRefused(true)
	}
	t.redialNodes(now)
}
