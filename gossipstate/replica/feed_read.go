// This file fetches the published topics of a network that has not admitted this node.

package replica

import (
	"context"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/public"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/session"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// feedPause is the shortest time between two rounds of syncs. Guess.
const feedPause = 250 * time.Millisecond

// IsReader reports whether this node reads published topics without being a member. It then refuses all writes.
func (r *Replica) IsReader() bool { return r.gate.IsReader(r.host.ID()) }

// feedPeer is a syncPeer on whose stream the topic members stands for the public lists.
type feedPeer struct{ syncPeer }

func (p feedPeer) Domain(topic string) wire.Domain {
	if topic == wire.Members {
		return public.Domain(p.r.cfg.Network)
	}
	return p.r.domain(topic)
}

func (r *Replica) readFeedsSoon() {
	select {
	case r.feedDue <- struct{}{}:
	default:
	}
}

// readFeeds syncs with the connected peers that serve readers, until this node is a member. After each cause for a
// sync, the interval grows again to Config.AntiEntropy.
func (r *Replica) readFeeds(ctx context.Context) {
	for interval := r.cfg.AntiEntropy; ; {
		select {
		case <-ctx.Done():
		case <-r.feedDue:
			interval = policy.SyncBackoffMin
		case <-time.After(interval):
			interval = min(2*interval, r.cfg.AntiEntropy)
		}
		mayRead := false
		if r.do(ctx, func(t *loop) { mayRead = t.MayRead() }) != nil || !mayRead {
			return
		}
		sources := slices.DeleteFunc(r.bare.Network().Conns(), func(c network.Conn) bool { return !r.offersFeed(c) })
		for _, c := range sources {
			greeting, err := r.readFeed(ctx, c.RemotePeer())
			r.do(ctx, func(t *loop) { t.feedEnded(c.RemotePeer(), greeting, err) })
			if greeting.Status == session.StatusMember && r.IsReader() {
				r.requestLists(ctx, c)
			}
		}
		if len(sources) > 0 {
			pause(ctx, feedPause)
		}
	}
}

// offersFeed reports whether the peer on c serves readers, and is a member or was chosen by this host.
func (r *Replica) offersFeed(c network.Conn) bool {
	p := c.RemotePeer()
	return r.speaks(p, r.feedProtocol()) && (c.Stat().Direction == network.DirOutbound || r.gate.Admits(p))
}

// readFeed runs one feed stream.
func (r *Replica) readFeed(ctx context.Context, p peer.ID) (g session.Greeting, err error) {
	ctx, cancel := context.WithTimeout(ctx, sessionTimeout)
	defer cancel()
	open := network.WithNoDial(network.WithAllowLimitedConn(ctx, syncService), syncService)
	stream, err := r.bare.NewStream(open, p, r.feedProtocol())
	if err != nil {
		return g, err
	}
	defer stream.Close()
	defer resetWith(ctx, stream)()
	s, err := session.Attach(stream, feedPeer{syncPeer{r, p}})
	if err != nil {
		return g, err
	}
	defer s.Framer.Release()
	if g, err = s.AskFeed(); err != nil || g.Status != session.StatusReader {
		return g, err
	}
	id, _ := linkID(p) // no list names the zero ID
	if err := r.do(ctx, func(t *loop) { s.Sync = t.NewSync(id) }); err != nil {
		return g, err
	}
	return g, s.ReadFeed(ctx)
}

func (t *loop) feedEnded(p peer.ID, g session.Greeting, err error) {
	id, _ := linkID(p)
	if err != nil || g.Status != session.StatusReader || !t.r.isConnected(p) {
		t.r.log.Debug("cannot read the published topics", "peer", p, "status", g.Status, "error", err)
		t.LoseSource(id)
	}
	if g.Status == session.StatusRefused && t.Reads() {
		t.RefusedBy(id, nil)
	}
	if g.Status == session.StatusReader || g.Status == session.StatusFull {
		t.rememberNode(p)
		t.rememberReferrals(g.Peers)
	}
	if t.HasRead() {
		t.noteFirstSync()
	}
}

// rememberReferrals adds the members that a greeting names to those that this node dials when it is not served.
func (t *loop) rememberReferrals(texts []string) {
	named := map[peer.ID][]multiaddr.Multiaddr{}
	for _, text := range texts[:min(len(texts), maxReferred*maxReferAddrs)] {
		if member, err := peer.AddrInfoFromString(text); err == nil && member.ID != t.redial.known[0].ID {
			named[member.ID] = append(named[member.ID], member.Addrs...)
		}
	}
	for id, addrs := range named {
		t.redial.remember(peer.AddrInfo{ID: id, Addrs: t.r.prober.Dialable(id, addrs)})
	}
}

// updateReading removes the links of a node that has become a reader, and creates those of one that has become a
// member.
func (t *loop) updateReading() {
	r := t.r
	switch {
	case t.Reads() == r.IsReader():
		return
	case t.Reads():
		r.gate.reading.Store(r)
	default:
		r.gate.reading.Store(nil)
	}
	if t.tasks == nil {
		return // the replica is still starting
	}
	for _, p := range r.host.Network().Peers() {
		t.disconnected(p)
		t.connected(p)
	}
}
