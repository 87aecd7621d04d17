// This file holds the access exchange. On each new connection both sides request the authorities' lists, and answer if the other side
// is a member. The gate then decides whether the peer is served.

package replica

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/x/rate"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/gossipstate/internal/syncer"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/progress"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/readers"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/session"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	listTimeout = 10 * time.Second // without progress; with a non-member, for the whole exchange
	listAsks    = 4                // requests per connection and listTimeout; a list may name further authorities, whose lists are requested next
	listGrace   = 2 * time.Second  // for a non-member to present an invite, or for its grant to arrive, before it is disconnected
	listRetry   = 5 * time.Second  // before a non-member that was refused may connect again, unless the lists have changed

	// firstListTimeout bounds the exchange of a node without a list with a peer that it has dialled, and cannot recognize as a
	// member yet. Guess: 1.9 MB at 128 kbit/s.
	firstListTimeout = 2 * time.Minute

	nonMemberRate  = 4 // connections per second on which lists are exchanged with non-members. Guess
	nonMemberBurst = 32
	// One subnet (IPv4 /24, IPv6 /48) gets only part of that. A member whose grant has not arrived here yet looks like a non-member, and
	// other non-members must not be able to lock it out.
	subnetRate  = 1
	subnetBurst = 16

	// After a burst, one refused peer is logged in each refusalLogEvery, and the others only at debug level. Guess.
	refusalLogEvery = time.Minute
	refusalLogBurst = 5
)

func newNonMemberLimiter() *rate.Limiter {
	share := rate.Limit{RPS: subnetRate, Burst: subnetBurst}
	return &rate.Limiter{
		GlobalLimit: rate.Limit{RPS: nonMemberRate, Burst: nonMemberBurst},
		SubnetRateLimiter: rate.SubnetLimiter{
			IPv4SubnetLimits: []rate.SubnetLimit{{PrefixLength: 24, Limit: share}},
			IPv6SubnetLimits: []rate.SubnetLimit{{PrefixLength: 48, Limit: share}},
			GracePeriod:      time.Minute,
		},
	}
}

// ipOf returns the IP address with which addr begins, or the zero value if there is none.
func ipOf(addr multiaddr.Multiaddr) netip.Addr {
	raw, _ := manet.ToIP(addr)
	ip, _ := netip.AddrFromSlice(raw)
	return ip.Unmap()
}

func (r *Replica) accessProtocol() protocol.ID {
	return protocol.ID("/p2pnode/" + r.cfg.Network + "/access/1.0.0")
}

// startAccessExchange runs the exchange on every existing and new connection of the host until stop is called. It does not use the host's
// event bus, which misses a peer that reconnects before its disconnection was noticed.
func (r *Replica) startAccessExchange(tasks *tasks) (stop func()) {
	start := func(_ network.Network, c network.Conn) {
		if r.cfg.OwnsHost { // otherwise see exchangeAsGuest
			tasks.spawn(func(ctx context.Context) { r.exchangeLists(ctx, c) })
		}
	}
	connections := &network.NotifyBundle{ConnectedF: start, DisconnectedF: func(_ network.Network, c network.Conn) { r.gate.connClosed(c) }}
	r.bare.Network().Notify(connections)
	for _, c := range r.bare.Network().Conns() {
		start(nil, c)
	}
	return func() { r.bare.Network().StopNotify(connections) }
}

// listContext bounds an exchange on c. Only that with a member lasts for as long as it makes progress.
func (r *Replica) listContext(parent context.Context, c network.Conn) (context.Context, context.CancelFunc) {
	limit := listTimeout
	if !r.gate.holdsList() && c.Stat().Direction == network.DirOutbound {
		limit = firstListTimeout
	}
	ctx, stop := progress.WithTimeout(parent, listTimeout)
	ctx, cancel := r.boundNonMember(ctx, c.RemotePeer(), limit)
	return ctx, func() {
		cancel()
		stop()
	}
}

// boundNonMember returns a context that ends after limit, unless p is a member by then.
func (r *Replica) boundNonMember(parent context.Context, p peer.ID, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(parent)
	timer := time.AfterFunc(limit, func() {
		if !r.gate.Admits(p) {
			cancel()
		}
	})
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}

// exchangeLists exchanges lists on c, and then disconnects the peer if it is not a member. It reports whether the peer is a
// member and has not refused this node.
func (r *Replica) exchangeLists(running context.Context, c network.Conn) bool {
	ctx, cancel := r.listContext(running, c)
	defer cancel()
	p := c.RemotePeer()
	known := r.gate.Admits(p)
	if !known && r.cfg.KeepNonMember != nil && r.cfg.KeepNonMember(ctx, c) {
		return false
	}
	if r.gate.mayBeReader(p) && r.settleReader(ctx, c) {
		return false
	}
	// Without a list, members look like non-members.
	if !r.gate.Admits(p) && (r.gate.holdsList() || c.Stat().Direction == network.DirInbound) {
		if r.gate.denied(p) {
			r.disconnect(p, "told", c)
			return false
		}
		over := false
		if r.do(ctx, func(t *loop) { over = !t.nonMembers.Allow(ipOf(c.RemoteMultiaddr())) }) != nil {
			return false
		}
		if over && !r.gate.admitOverRate(ctx, c) {
			r.disconnect(p, "over_rate", c)
			return false
		}
	}
	refused := r.requestLists(ctx, c)
	if r.gate.awaitGrant(ctx, c, listGrace) != nil {
		if r.gate.hasSlot(c) {
			return false
		}
		r.gate.noteRefused(c)
		if v := r.gate.exchange(c); v.requests > 0 && !v.invited {
			r.gate.deny(p)
		}
		if !c.IsClosed() && running.Err() == nil {
			r.disconnect(p, "not_member", r.gate.withSilentConns(c, r.bare.Network())...)
		}
		return false
	}
	if !known {
		r.counters.one(CountAccess, "admitted")
		r.do(ctx, func(t *loop) { t.connected(p) })
	}
	return !refused
}

// requestLists fetches the lists on c, and reports whether the peer has refused this node.
func (r *Replica) requestLists(ctx context.Context, c network.Conn) (refused bool) {
	versions := r.gate.peerVersions(c)
	for asks := 0; asks < listAsks; {
		changed, partial, err := r.askList(ctx, c)
		if refused = closedAsNonMember(err); refused {
			r.do(ctx, func(t *loop) { t.listsRefused(c.RemotePeer(), versions.Load()) })
		}
		if partial {
			continue
		}
		if asks++; err != nil || !changed {
			break // even after an error, the list that this node holds decides
		}
	}
	return refused
}

// listsRefused handles a peer that has said that this node is not a member. versions are those of holder.RefusedBy.
func (t *loop) listsRefused(p peer.ID, versions *[]wire.Want) {
	if !t.asksFeedOf(p) {
		by, _ := linkID(p)
		t.feed.published = nil
		t.holder.RefusedBy(by, versions)
	}
}

// settleReader reports whether c needs no exchange, because its peer is a reader or has been sent to other members.
func (r *Replica) settleReader(ctx context.Context, c network.Conn) bool {
	r.gate.awaitReader(ctx, c)
	r.addFurtherConn(c)
	if v := r.gate.exchange(c); v.referred && !v.invited && !r.gate.Admits(c.RemotePeer()) {
		r.disconnect(c.RemotePeer(), "referred", c)
		return true
	}
	return r.gate.hasSlot(c) || c.IsClosed()
}

// disconnect closes connections of the non-member p with an error code that tells it why, and counts and logs the reason.
// On an application's host it ends only the guarded streams.
func (r *Replica) disconnect(p peer.ID, why string, conns ...network.Conn) {
	// A peer that has become a reader meanwhile stays, unless it still has the streams of a member.
	if why != "revoked" && slices.ContainsFunc(conns, r.gate.hasSlot) {
		return
	}
	r.counters.one(CountAccess, why)
	code := network.ConnGated
	switch {
	case why == "over_rate", why == "referred":
		code = network.ConnRateLimited
	case !r.gate.holdsList(), r.IsReader():
		code = network.ConnNoError // this node does not know who is a member
	}
	if why == "not_member" && code == network.ConnGated && r.refusals.Allow() {
		r.log.Warn("refused a peer that is not a member", "peer", p, "reason", why, "hint", "to admit it, run on an authority: p2pnode access grant "+p.String())
	} else {
		r.log.Debug("connection closed", "peer", p, "reason", why)
	}
	for _, c := range conns {
		if r.cfg.OwnsHost {
			_ = c.CloseWithError(code) // the connection is closed even if the transport reports an error
		} else {
			r.gate.resetStreams(c)
		}
	}
}

// askList requests newer versions of the authorities' state on c, and reports whether any were applied. partial means
// that the answer has brought new parts of a large list, and ended before the last.
func (r *Replica) askList(ctx context.Context, c network.Conn) (changed, partial bool, err error) {
	stream, err := openOn(network.WithAllowLimitedConn(ctx, syncService), c, r.accessProtocol())
	if err != nil {
		return false, false, err
	}
	defer resetWith(ctx, stream)()
	if err := r.withSession(ctx, stream, nil, func(ctx context.Context, s *session.Session) error {
		err := s.AskLists(ctx)
		result := s.Result(err == nil)
		changed, partial = result.Repaired > 0, s.Truncated && result.Staged > 0
		return err
	}); err != nil {
		stream.Reset()
		r.countFault(err)
		return false, false, err
	}
	return changed, partial, stream.Close()
}

// serveList answers a request for the authorities' lists. They come with the rest of the authorities' state on members, such as tags,
// so the request of a non-member waits until the peer is admitted or exchangeLists closes the connection.
func (r *Replica) serveList(ctx context.Context, stream network.Stream) {
	// The peer does not acknowledge what it reads here, so only the deadlines of the frames can judge a member's progress.
	ctx, cancel := r.boundNonMember(ctx, stream.Conn().RemotePeer(), listTimeout)
	defer cancel()
	defer resetWith(ctx, stream)()
	refused, seemedUnguarded := false, r.gate.isUnguarded(stream.Conn())
	r.updateProof(stream.Conn(), func(v *exchangeState) {
		if time.Since(v.since) > listTimeout {
			v.requests, v.since = 0, time.Now()
		}
		v.requests++
		refused = v.requests > listAsks
	})
	if seemedUnguarded { // it has answered identify while it was starting
		r.do(ctx, func(t *loop) { t.connected(stream.Conn().RemotePeer()) })
	}
	subscribes := func(s *readers.Slot) bool { return s.Conn == stream.Conn() && !s.Syncs }
	if len(r.readers.Remove(subscribes)) > 0 && r.cfg.OwnsHost { // see addSubscriber
		r.do(context.WithoutCancel(ctx), func(t *loop) {
			t.tasks.spawn(func(ctx context.Context) { r.exchangeLists(ctx, stream.Conn()) })
		})
	}
	if refused || r.gate.holdsList() && r.gate.awaitGrant(ctx, stream.Conn(), 2*listGrace) != nil {
		r.counters.one(CountAccess, "refused")
		r.gate.refuse(stream)
		return
	}
	if err := r.withSession(ctx, stream, nil, func(ctx context.Context, s *session.Session) error {
		theirs, err := s.AnswerLists(ctx)
		if err != nil {
			return err
		}
		r.gate.peerVersions(stream.Conn()).Store(&theirs)
		if _, err := s.Receive(); err == nil { // wait until the peer has read everything, since the connection may be closed next
			return syncer.ErrUnexpectedFrame
		}
		return nil
	}); err != nil {
		r.countFault(err)
		r.counters.one(CountAccess, "failed")
		stream.Reset()
		return
	}
	r.counters.one(CountAccess, "served")
	stream.Close()
}

// closedAsNonMember reports whether err means that the peer closed the connection or stream because this host is not a member.
func closedAsNonMember(err error) bool {
	return errors.Is(err, &network.ConnError{Remote: true, ErrorCode: network.ConnGated}) ||
		errors.Is(err, &network.StreamError{Remote: true, ErrorCode: network.StreamGated})
}

// notAdmitted returns the error of a host that the network refuses.
func (t *loop) notAdmitted() error {
	r := t.r
	if t.wantsFeed() {
		return t.readerRefusal()
	}
	if t.refusedAsOutsider {
		return fmt.Errorf("%w: network %q accepts no unknown peer from the Internet; ask its operator for an invite, or to run it with --open",
			ErrNotAdmitted, r.cfg.Network)
	}
	if _, err := OwnerOf(r.host.ID()); err != nil {
		return fmt.Errorf("%w: network %q admits only members, and a member needs an Ed25519 key, which %s does not have",
			ErrNotAdmitted, r.cfg.Network, r.host.ID())
	}
	if r.gate == nil {
		return fmt.Errorf("%w: network %q is private: set Config.Gate, and ask an authority to run p2pnode access grant %s",
			ErrNotAdmitted, r.cfg.Network, r.host.ID())
	}
	return fmt.Errorf("%w: network %q admits only members; ask an authority to run p2pnode access grant %s", ErrNotAdmitted, r.cfg.Network, r.host.ID())
}
