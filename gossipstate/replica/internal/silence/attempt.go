package silence

// This file holds one attempt to replace a connection.

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/ping"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multistream"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/probe"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

const (
	stagger      = 100 * time.Millisecond // between the dials of one attempt; guess
	reachTimeout = 5 * time.Second        // for all of them, as for one dial of libp2p

	// grace is the shortest time for which the old connection must stay silent after the peer has answered elsewhere. A peer that
	// was frozen, or a path that was down, answers on both. Guess.
	grace = time.Second
	// longGrace replaces grace where a mistake is likelier or costs more. It is how long yamux waits for the answer to a keep-alive.
	longGrace = 10 * time.Second
	// pingHeadStart is how long a ping may take before any dial. Most missed peers are only late. Guess.
	pingHeadStart = time.Second
)

// ownProtocols begin the IDs of the streams that their users open again by themselves.
var ownProtocols = []string{"/p2pnode/", "/libp2p/"}

type attempt struct {
	*Monitor
	conn   network.Conn
	acks   acks // when the attempt began
	byPing bool // the peer was missed; otherwise the connection gets no acknowledgements
}

// run closes the connection and dials its peer again, if the peer answers only elsewhere.
func (a attempt) run(running context.Context) {
	var pinging sync.WaitGroup
	defer pinging.Wait()
	ctx, answered := context.WithCancel(running)
	defer answered()
	headStart := a.acks.timeout // the packets may only just have left
	if a.byPing {
		headStart += pingHeadStart
		pinging.Go(func() {
			if answersPing(ctx, a.conn) {
				answered()
			}
		})
	}
	if !wait.Sleep(ctx, headStart) || a.isAnswered() {
		return
	}
	began := time.Now()
	addr, reached := a.reachElsewhere(ctx)
	if !reached || a.isAnswered() {
		return
	}
	if !wait.Sleep(ctx, max(a.grace(), 2*time.Since(began))) || a.isAnswered() {
		return
	}
	a.cfg.Log.Info("replacing a connection that gets no answers", "peer", a.conn.RemotePeer(), "address", a.conn.RemoteMultiaddr())
	if a.cfg.Silent != nil {
		a.cfg.Silent(a.conn)
	}
	info := peer.AddrInfo{ID: a.conn.RemotePeer(), Addrs: append(a.otherTransport(), addr)}
	why := conns.CloseDead(a.cfg.Prober.Host, a.conn)
	if addr == nil {
		return
	}
	if err := bootstrap.Dial(network.WithAllowLimitedConn(running, "silence"), a.cfg.Prober.Host, why, info); err != nil {
		a.cfg.Log.Debug("cannot replace a silent connection", "error", err)
	}
}

// isAnswered reports whether the transport has shown an answer since the attempt began, or the connection has ended.
func (a attempt) isAnswered() bool {
	if a.conn.IsClosed() {
		return true
	}
	now := a.reader.read(a.conn)
	if a.byPing {
		return now.heard != a.acks.heard // over TCP, the ping may wait behind a large transfer
	}
	return now.received != a.acks.received
}

func (a attempt) grace() time.Duration {
	restsOnPingAlone := a.byPing && !a.acks.isTCP
	if restsOnPingAlone || conns.CarriesOthers(a.conn, ownProtocols...) {
		return longGrace
	}
	return grace
}

// reachElsewhere reports whether the peer answers on another connection: an open one, or a new one at the returned address.
func (a attempt) reachElsewhere(ctx context.Context) (_ multiaddr.Multiaddr, reached bool) {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	var tries sync.WaitGroup
	var first sync.Once
	var at multiaddr.Multiaddr
	try := func(addr multiaddr.Multiaddr, answers func() bool) {
		tries.Go(func() {
			if answers() {
				first.Do(func() { at, reached = addr, true })
				cancel()
			}
		})
		wait.Sleep(ctx, stagger)
	}
	p := a.conn.RemotePeer()
	for _, other := range a.cfg.Prober.Host.Network().ConnsToPeer(p) {
		if other != a.conn {
			try(nil, func() bool { return answersPing(ctx, other) })
		}
	}
	for _, addr := range a.addresses() {
		try(addr, func() bool { return ctx.Err() == nil && a.cfg.Prober.Handshake(ctx, p, addr) == nil })
	}
	tries.Wait()
	return at, reached
}

// addresses returns where to dial the peer. The silent address comes last: it works if only this machine's end has changed.
func (a attempt) addresses() []multiaddr.Multiaddr {
	p, silent := a.conn.RemotePeer(), a.conn.RemoteMultiaddr()
	dialled := a.conn.Stat().Direction == network.DirOutbound
	if !dialled && !a.cfg.IsNode(p) {
		return nil
	}
	all := append(a.cfg.Prober.Dialable(p, nil), a.otherTransport()...)
	if dialled || slices.ContainsFunc(all, silent.Equal) {
		all = append(slices.DeleteFunc(all, silent.Equal), silent)
	}
	return slices.DeleteFunc(all, func(addr multiaddr.Multiaddr) bool { return !a.cfg.Prober.Host.Network().CanDial(p, addr) })
}

// otherTransport guesses the address of the peer's other transport, if the connection has failed before identify could name it. By
// default, TCP and QUIC have the same port.
func (a attempt) otherTransport() []multiaddr.Multiaddr {
	silent := a.conn.RemoteMultiaddr()
	isIdentified := len(a.cfg.Prober.Host.Peerstore().Addrs(a.conn.RemotePeer())) > 1
	if isIdentified || a.conn.Stat().Direction != network.DirOutbound || probe.IsRelayed(silent) || len(silent) < 2 {
		return nil
	}
	other := "/tcp/" + silent[1].Value()
	if probe.IsTCP(silent) {
		other = "/udp/" + silent[1].Value() + "/quic-v1"
	}
	addr, err := multiaddr.NewMultiaddr(silent[0].String() + other)
	if err != nil {
		return nil
	}
	return []multiaddr.Multiaddr{addr}
}

// answersPing reports whether the peer reacts to a ping on c. A refusal is an answer too.
func answersPing(ctx context.Context, c network.Conn) bool {
	stream, err := c.NewStream(network.WithAllowLimitedConn(ctx, "silence"))
	if err != nil {
		return ctx.Err() == nil && !c.IsClosed() // a limit of this host says nothing about the path
	}
	defer stream.Reset()
	defer context.AfterFunc(ctx, func() { stream.Reset() })()
	err = multistream.SelectProtoOrFail(ping.ID, stream)
	if reset, ok := errors.AsType[*network.StreamError](err); ok {
		return reset.Remote
	}
	return err == nil || errors.Is(err, multistream.ErrNotSupported[string]{})
}
