package replica

import (
	"cmp"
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
	"github.com/multiformats/go-multistream"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// On each new connection both sides ask for the lists of the authorities, whoever the other one is; then the gate decides.

const (
	listTimeout = 10 * time.Second // for the whole exchange
	listAsks    = 4                // times that a peer may ask on one connection: a list may name authorities whose own is to come
	listGrace   = 2 * time.Second  // for who is no member to ask
	listRetry   = 5 * time.Second  // until who was told that it is no member may come to ask again, if the list is the same

	nonMemberRate  = 4 // connections a second of peers that are no members, to exchange lists with. Guess
	nonMemberBurst = 32
	// What one subnet (IPv4 /24, IPv6 /48) has of that: a member whose grant is not known here yet is a stranger too, and must not be
	// kept out by another.
	subnetRate  = 1
	subnetBurst = 16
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

// ipOf is the IP address with which addr begins; the zero one when there is none.
func ipOf(addr multiaddr.Multiaddr) netip.Addr {
	raw, _ := manet.ToIP(addr)
	ip, _ := netip.AddrFromSlice(raw)
	return ip.Unmap()
}

func (r *Replica) accessProtocol() protocol.ID {
	return protocol.ID("/p2pnode/" + r.cfg.Network + "/access/1.0.0")
}

// startAccessExchange has the exchange begin on every connection of the host, there already or new, until stop is called. The host's events
// won't do for that: they pass over a peer that is back before its end was noticed.
func (r *Replica) startAccessExchange(tasks *tasks) (stop func()) {
	greet := func(_ network.Network, c network.Conn) {
		tasks.spawn(func(ctx context.Context) { r.exchangeLists(ctx, c) })
	}
	connections := &network.NotifyBundle{ConnectedF: greet, DisconnectedF: func(_ network.Network, c network.Conn) { r.gate.connClosed(c) }}
	r.bare.Network().Notify(connections)
	for _, c := range r.bare.Network().Conns() {
		greet(nil, c)
	}
	return func() { r.bare.Network().StopNotify(connections) }
}

// exchangeLists exchanges lists with the peer at the other end of c, which is new, and closes c if it is no member after that.
func (r *Replica) exchangeLists(ctx context.Context, c network.Conn) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	p := c.RemotePeer()
	known := r.gate.Admits(p)
	if !known {
		if r.gate.denied(p) {
			r.disconnect(p, "told", c.Close)
			return
		}
		over := false
		if r.do(ctx, func(t *loop) { over = !t.strangers.Allow(ipOf(c.RemoteMultiaddr())) }) != nil {
			return
		}
		if over {
			r.disconnect(p, "over_rate", c.Close)
			return
		}
	}
	for range listAsks {
		if news, err := r.askList(ctx, c); err != nil || !news {
			break // whatever the reason: the list that is here decides
		}
	}
	grace, cancel := context.WithTimeout(ctx, listGrace)
	defer cancel()
	if r.gate.await(grace, p, func() bool { return r.gate.served(c) || c.IsClosed() }) != nil {
		if r.gate.served(c) {
			r.gate.deny(p)
		}
		if !c.IsClosed() && (ctx.Err() == nil || errors.Is(ctx.Err(), context.DeadlineExceeded)) {
			r.disconnect(p, "not_member", c.Close)
		}
		return
	}
	if !known {
		r.counters.one(CountAccess, "admitted")
		r.do(ctx, func(t *loop) { t.connected(p) })
	}
}

// disconnect closes one connection of p, or all.
func (r *Replica) disconnect(p peer.ID, why string, disconnect func() error) {
	r.counters.one(CountAccess, why)
	r.log.Debug("connection closed", "peer", p, "reason", why)
	_ = disconnect() // it is closed, whatever its transport says
}

// askList has the other end of c send what it has newer of the authorities; news says whether that was anything.
func (r *Replica) askList(ctx context.Context, c network.Conn) (news bool, err error) {
	stream, err := r.openList(ctx, c)
	if err != nil {
		return false, err
	}
	defer resetWith(ctx, stream)()
	s := &session{r: r, peer: c.RemotePeer(), lists: true}
	if err := s.askList(ctx, stream); err != nil {
		stream.Reset()
		r.countFault(err)
		return false, err
	}
	return s.repaired > 0, stream.Close()
}

// openList opens an access stream on c, where a host would take any connection of the peer: one may be closing.
func (r *Replica) openList(ctx context.Context, c network.Conn) (network.Stream, error) {
	stream, err := c.NewStream(network.WithAllowLimitedConn(ctx, syncService))
	if err != nil {
		return nil, err
	}
	defer resetWith(ctx, stream)()
	err = stream.SetProtocol(r.accessProtocol())
	if err == nil {
		err = multistream.SelectProtoOrFail(r.accessProtocol(), stream)
	}
	if err != nil {
		stream.Reset()
		return nil, err
	}
	return stream, nil
}

func (s *session) askList(ctx context.Context, stream network.Stream) error {
	if err := s.attach(stream); err != nil {
		return err
	}
	defer s.framer.release()
	ask := wire.SyncWants{Topic: wire.Members}
	if err := s.do(ctx, func(t *loop) {
		for _, id := range t.access.Authorities() {
			if id == t.r.self && !t.r.gate.Admits(s.peer) {
				continue // ask for the whole copy: this authority may have lost the peer's grant with its store
			}
			if d, _, held := t.members().state.Digest(id); held {
				ask.Wants = append(ask.Wants, wire.Want{Owner: id, Generation: d.Generation, Version: d.Version})
			}
		}
	}); err != nil {
		return err
	}
	slices.SortFunc(ask.Wants, func(a, b wire.Want) int { return a.Owner.Compare(b.Owner) })
	ask.Wants = ask.Wants[:min(len(ask.Wants), wire.MaxFrameItems)]
	if err := s.send(&wire.SyncFrame{Wants: &ask}); err != nil {
		return err
	}
	return s.takeUpdates(ctx, wire.Members, expected{update: anyUpdate})
}

// serveList answers a peer that asks for the lists of the authorities, member or not.
func (r *Replica) serveList(ctx context.Context, stream network.Stream) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	defer resetWith(ctx, stream)()
	refused := false
	r.gate.updateExchange(stream.Conn(), func(v *exchangeState) {
		v.requests++
		refused = v.requests > listAsks
	})
	if refused {
		r.counters.one(CountAccess, "refused")
		stream.Reset()
		return
	}
	s := &session{r: r, peer: stream.Conn().RemotePeer(), lists: true}
	if err := s.answerList(ctx, stream); err != nil {
		r.countFault(err)
		r.counters.one(CountAccess, "failed")
		stream.Reset()
		return
	}
	r.counters.one(CountAccess, "served")
	stream.Close()
}

func (s *session) answerList(ctx context.Context, stream network.Stream) error {
	if err := s.attach(stream); err != nil {
		return err
	}
	defer s.framer.release()
	f, err := s.receive()
	if err != nil {
		return err
	}
	if f.Wants == nil || f.Wants.Topic != wire.Members || f.Wants.Digests {
		return fmt.Errorf("%w: frame out of turn", wire.ErrMalformed)
	}
	if err := checkWants(f.Wants.Wants); err != nil {
		return err
	}
	var wants []wire.Want
	if err := s.do(ctx, func(t *loop) {
		s.budget = t.budgetOf(stream.Conn())
		for _, id := range t.access.Authorities() { // of nobody else
			want := wire.Want{Owner: id}
			if i := slices.IndexFunc(f.Wants.Wants, func(w wire.Want) bool { return w.Owner == id }); i >= 0 {
				want = f.Wants.Wants[i]
			}
			d, _, _ := t.members().state.Digest(id)
			if cmp.Or(cmp.Compare(d.Generation, want.Generation), cmp.Compare(d.Version, want.Version)) > 0 {
				wants = append(wants, want)
			}
		}
	}); err != nil {
		return err
	}
	if err := s.sendUpdates(ctx, wire.Members, wants, false); err != nil {
		return err
	}
	if _, err := s.receive(); err == nil { // until the other side has it all: its connection may be closed after this
		return fmt.Errorf("%w: frame out of turn", wire.ErrMalformed)
	}
	s.r.gate.updateExchange(stream.Conn(), func(v *exchangeState) { v.served = true })
	return nil
}

// unwanted is the reason for which the access list lets nothing of another owner be held that it signed in that generation, ""
// for none.
func (t *loop) unwanted(tt *topicState, owner gossipstate.ID, g gossipstate.Generation) string {
	switch {
	case t.access == nil:
		return ""
	case !t.access.Held() && !(tt.name == wire.Members && t.access.Authority(owner)):
		return "no_access_list"
	case !t.access.Member(owner):
		return "not_member"
	case t.access.Forgotten(owner, g):
		return "forgotten_by_authority"
	}
	return ""
}
