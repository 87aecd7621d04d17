package silence

// This file holds one attempt to replace a connection.

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/ping"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multistream"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/gossipstate/internal/wait"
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
var ownProtocols = []string{"/p2pnode/", "/meshsub/", "/floodsub/", "/ipfs/id/", "/ipfs/ping/", "/libp2p/"}

type attempt struct {
	*Monitor
	conn network.Conn
	acks acks // when the attempt began
}

// run closes the connection and dials its peer again, if the peer answers only elsewhere.
func (a attempt) run(running context.Context) {
	var pinging sync.WaitGroup
	defer pinging.Wait()
	ctx, answered := context.WithCancel(running)
	defer answered()
	if a.acks.known {
		a.cfg.Silent(a.conn)
	} else {
		pinging.Go(func() {
			if answersPing(ctx, a.conn) {
				answered()
			}
		})
		wait.Sleep(ctx, pingHeadStart)
	}
	began := time.Now()
	addr, reached := a.reachElsewhere(ctx)
	if !reached || a.hasAcks() {
		return
	}
	if !wait.Sleep(ctx, max(a.grace(), 2*time.Since(began))) || a.hasAcks() {
		return
	}
	a.cfg.Log.Info("replacing a connection that gets no answers", "peer", a.conn.RemotePeer(), "address", a.conn.RemoteMultiaddr())
	_ = a.conn.Close() // it is unusable even on error
	if addr == nil {
		return
	}
	info := peer.AddrInfo{ID: a.conn.RemotePeer(), Addrs: []multiaddr.Multiaddr{addr}}
	if err := bootstrap.Dial(network.WithAllowLimitedConn(running, "silence"), a.cfg.Prober.Host, info); err != nil {
		a.cfg.Log.Debug("cannot replace a silent connection", "error", err)
	}
}

// hasAcks reports whether the connection has got an acknowledgement since the attempt began, or has ended.
func (a attempt) hasAcks() bool {
	return a.conn.IsClosed() || a.reader.read(a.conn).received != a.acks.received
}

func (a attempt) grace() time.Duration {
	isApplications := func(s network.Stream) bool {
		id := string(s.Protocol())
		return id != "" && !slices.ContainsFunc(ownProtocols, func(prefix string) bool { return strings.HasPrefix(id, prefix) })
	}
	if !a.acks.known || slices.ContainsFunc(a.conn.GetStreams(), isApplications) {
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
	all := a.cfg.Prober.Dialable(p, nil)
	if dialled || slices.ContainsFunc(all, silent.Equal) {
		all = append(slices.DeleteFunc(all, silent.Equal), silent)
	}
	return slices.DeleteFunc(all, func(addr multiaddr.Multiaddr) bool { return !a.cfg.Prober.Host.Network().CanDial(p, addr) })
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
