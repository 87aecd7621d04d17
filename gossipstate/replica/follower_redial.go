// This file keeps a follower connected to a member that is current.

package replica

import (
	"context"
	"slices"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	"github.com/multiformats/go-multiaddr"
	madns "github.com/multiformats/go-multiaddr-dns"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Limits of a follower's redials. All are guesses.
const (
	redialMin   = time.Second // first delay between attempts; it doubles up to redialMax
	redialMax   = 30 * time.Second
	redialKnown = 8   // nodes whose addresses are remembered
	redialExtra = 2   // members that an attempt dials besides known nodes, which may be full, gone or cut off
	maxNamed    = 256 // dialled peers whose DNS names are kept until it is known whether they are nodes
	maxNames    = 8   // addresses with a DNS name, for each peer
)

// dialledNames records the DNS names under which the host has dialled peers. Identify replaces them in the peerstore
// with the addresses that the peer has at that moment.
type dialledNames struct {
	network.NotifyBundle
	byPeer addrCache
}

// addrCache hides the generic type of an LRU cache, whose methods every importing package would otherwise compile again.
type addrCache interface {
	Add(peer.ID, []multiaddr.Multiaddr) bool
	Get(peer.ID) ([]multiaddr.Multiaddr, bool)
}

// watchDials starts to record the names. Pass the result to StopNotify to end that.
func watchDials(h host.Host) *dialledNames {
	d := &dialledNames{}
	d.byPeer, _ = lru.New[peer.ID, []multiaddr.Multiaddr](maxNamed) // fails only for a size below 1
	d.ConnectedF = func(_ network.Network, c network.Conn) {
		names := namesAmong(h.Peerstore().Addrs(c.RemotePeer()))
		if c.Stat().Direction == network.DirOutbound && len(names) > 0 {
			d.byPeer.Add(c.RemotePeer(), names)
		}
	}
	h.Network().Notify(d)
	return d
}

func namesAmong(addrs []multiaddr.Multiaddr) []multiaddr.Multiaddr {
	names := multiaddr.FilterAddrs(addrs, madns.Matches)
	return names[:min(len(names), maxNames)]
}

// redialer decides when a follower that is not current dials, and whom.
type redialer struct {
	known   []peer.AddrInfo // nodes to which the host has been connected, in the order in which it met them
	next    time.Time       // earliest time of the next attempt
	backoff time.Duration
}

// remember records the present addresses of a node, and keeps its names. The first node is never dropped, because the
// application has chosen it.
func (d *redialer) remember(node peer.AddrInfo) {
	if i := slices.IndexFunc(d.known, func(k peer.AddrInfo) bool { return k.ID == node.ID }); i >= 0 {
		d.known[i].Addrs = multiaddr.Unique(append(node.Addrs, namesAmong(d.known[i].Addrs)...))
		return
	}
	if len(d.known) == redialKnown {
		d.known = slices.Delete(d.known, 1, 2)
	}
	d.known = append(d.known, node)
}

// due reports whether to dial now. The backoff starts over only after the follower has been served for some time, so
// that a node which accepts it and drops it at once is not dialled in a loop.
func (d *redialer) due(served bool, now time.Time) bool {
	if served && now.Sub(d.next) > redialMax {
		d.backoff = 0
	}
	if served || len(d.known) == 0 || now.Before(d.next) {
		return false
	}
	d.backoff = min(max(2*d.backoff, redialMin), redialMax)
	d.next = now.Add(d.backoff)
	return true
}

// rememberNode records the addresses of the node p. The peerstore would drop them soon after a disconnection.
func (t *loop) rememberNode(p peer.ID) {
	h := t.r.host
	var names []multiaddr.Multiaddr
	if t.r.follows {
		names, _ = t.r.dialled.byPeer.Get(p)
	}
	node := peer.AddrInfo{ID: p, Addrs: slices.Concat(names, h.Peerstore().Addrs(p))}
	for _, c := range h.Network().ConnsToPeer(p) {
		if c.Stat().Direction == network.DirOutbound {
			node.Addrs = append(node.Addrs, c.RemoteMultiaddr()) // the node may not advertise the address that reaches it
		}
	}
	t.redial.remember(node)
}

// maintainConnection dials other members while the connected ones cannot make a topic current.
func (t *loop) maintainConnection(now time.Time) {
	if unserved := t.CheckSources(now); t.redial.due(len(unserved) == 0, now) {
		for _, target := range t.redialTargets(unserved[t.rng.IntN(len(unserved))]) {
			t.tasks.spawn(func(ctx context.Context) { t.r.redial(ctx, target) })
		}
	}
}

// redialTargets returns the first node, one other known node, and a few holders of topic that are not connected.
func (t *loop) redialTargets(topic string) []peer.AddrInfo {
	known := slices.Clone(t.redial.known)
	targets := slices.Concat(known[:1], holder.Sample(t.rng, known[1:], 1))
	holders := slices.DeleteFunc(slices.Clone(t.Members().State.Items()), func(m wire.Item) bool {
		if d, _, _ := t.Members().State.Digest(m.Owner); d.Status == wire.Leaving || m.Owner == t.r.self {
			return true
		}
		return t.r.isConnected(PeerOf(m.Owner)) || t.Holding(m.Owner, topic) == holder.Lacks
	})
	for _, member := range holder.Sample(t.rng, holders, redialExtra) {
		targets = append(targets, peer.AddrInfo{ID: t.dialTarget(member.Owner)})
	}
	return targets
}

func (r *Replica) redial(ctx context.Context, target peer.AddrInfo) {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	if s, ok := r.bare.Network().(interface{ Backoff() *swarm.DialBackoff }); ok {
		s.Backoff().Clear(target.ID) // the redialer has its own backoff
	}
	if err := r.bare.Connect(ctx, target); err != nil {
		r.log.Debug("cannot reconnect", "peer", target.ID, "error", err)
	}
}
