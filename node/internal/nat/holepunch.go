// This file holds the hole puncher and its retry rules.

package nat

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/p2p/protocol/holepunch"
	"github.com/libp2p/go-libp2p/p2p/protocol/identify"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/cache"
)

const (
	// punchTimeout limits one direct dial. It allows for two intercontinental round trips and a lost packet (guess).
	// libp2p's default of 10 s would delay hole punching by that long for a peer that advertises an unreachable address.
	punchTimeout   = 3 * time.Second
	maxPunches     = 64          // peers whose latest attempt is remembered
	punchBusyDelay = time.Second // before retrying an attempt that was refused because another was running

	// punchRetryAge is the age of a relayed connection at which hole punching is first retried. Further retries happen each
	// time the age doubles, because the obstacle may be temporary, but some NATs never allow hole punching.
	punchRetryAge = 15 * time.Second

	// relayLinger is how long a relayed connection stays open after a direct one is established, so that the peer can notice
	// the new one.
	relayLinger = 500 * time.Millisecond
)

// HolePunch is an attempt to upgrade a relayed connection to a direct one.
type HolePunch struct {
	Peer   peer.ID
	At     time.Time     // when the attempt ended
	Took   time.Duration // measured from the opening of the relayed connection
	Dialed bool          // a plain dial succeeded, so no hole punch was needed
	Err    string        // why the attempt failed; empty on success
}

// holePuncher upgrades relayed connections to direct ones and records the results. It starts libp2p's service as soon as a
// public address is known. libp2p itself polls for one every 5 s and ignores connections opened before then.
type holePuncher struct {
	log  *slog.Logger
	done chan struct{}
	wg   sync.WaitGroup // background retries and closes

	failed chan struct{} // holds a token after a failed attempt
	offers cache.LRU[peer.ID, offer]
	public func() []multiaddr.Multiaddr // set by start

	mu       sync.Mutex
	host     host.Host
	service  *holepunch.Service // nil until there is a public address
	recent   []HolePunch        // the latest attempt with each peer, newest last
	retrying map[peer.ID]bool   // peers being retried by addrsChanged; true if their addresses changed again meanwhile
}

func newHolePuncher(log *slog.Logger) *holePuncher {
	offers := cache.New[peer.ID, offer](maxPunches)
	return &holePuncher{
		log: log, offers: offers, retrying: map[peer.ID]bool{},
		done: make(chan struct{}), failed: make(chan struct{}, 1),
	}
}

// identifyHost is a host that exposes its identify service.
type identifyHost interface {
	host.Host
	IDService() identify.IDService
}

// resettingHost resets a stream when the context that opened it ends. libp2p's hole puncher and relay client would
// otherwise wait a minute for a silent peer.
type resettingHost struct{ host.Host }

func (h resettingHost) NewStream(ctx context.Context, id peer.ID, protocols ...protocol.ID) (network.Stream, error) {
	s, err := h.Host.NewStream(ctx, id, protocols...)
	if err != nil {
		return nil, err
	}
	return resettingStream{s, context.AfterFunc(ctx, func() { _ = s.Reset() })}, nil
}

type resettingStream struct {
	network.Stream
	closed func() bool
}

func (s resettingStream) Close() error {
	s.closed()
	return s.Stream.Close()
}

// punchingHost ends a direct dial when the peer's last connection ends. All dials of a peer share their failures while any of them
// runs, so a redial would not try the relay again until the direct one had timed out.
type punchingHost struct{ host.Host }

func (h punchingHost) Connect(ctx context.Context, info peer.AddrInfo) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	endIfDisconnected := func() {
		if len(h.Network().ConnsToPeer(info.ID)) == 0 {
			cancel()
		}
	}
	notifee := &network.NotifyBundle{DisconnectedF: func(network.Network, network.Conn) { endIfDisconnected() }}
	h.Network().Notify(notifee)
	defer h.Network().StopNotify(notifee)
	endIfDisconnected()
	return h.Host.Connect(ctx, info)
}

// start starts the service if a public address is known and it is not yet running.
func (p *holePuncher) start(h identifyHost, public func() []multiaddr.Multiaddr) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.service != nil || len(public()) == 0 {
		return
	}
	p.host, p.public = h, public
	h.Network().Notify(&network.NotifyBundle{ConnectedF: p.connected})
	var err error
	p.service, err = holepunch.NewService(punchingHost{resettingHost{h}}, h.IDService(), public,
		holepunch.WithTracer(p), holepunch.WithAddrFilter(p), holepunch.DirectDialTimeout(punchTimeout))
	if err != nil {
		p.log.Warn("cannot start hole punching; connections stay relayed", "error", err)
		return
	}
	p.wg.Go(func() { p.retryLoop(h.Network(), p.service) })
}

// retryLoop retries hole punching with peers that still have only relayed connections. libp2p's first attempt has ended by
// then. As in libp2p, the side that accepted the connection initiates.
func (p *holePuncher) retryLoop(n network.Network, service *holepunch.Service) {
	every := time.NewTicker(punchRetryAge)
	defer every.Stop()
	for {
		select {
		case <-p.done:
			return
		case <-every.C:
		}
		for _, id := range n.Peers() {
			if retryDue(n.ConnsToPeer(id), time.Now()) {
				p.wg.Go(func() { _ = service.DirectConnect(id) }) // Trace receives the result
			}
		}
	}
}

// addrsChanged immediately retries a relayed peer that has published new addresses. Its gateway may have just created a port
// mapping, which takes a few seconds after startup. It is also called, without addresses, when this host's own have changed.
func (p *holePuncher) addrsChanged(info peer.AddrInfo) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.service == nil || p.stopped() {
		return
	}
	conns, service := p.host.Network().ConnsToPeer(info.ID), p.service
	if len(conns) == 0 || direct(conns) {
		return
	}
	p.host.Peerstore().AddAddrs(info.ID, info.Addrs, peerstore.TempAddrTTL)
	if _, tried := p.retrying[info.ID]; tried {
		p.retrying[info.ID] = true
		return
	}
	p.retrying[info.ID] = false
	p.wg.Go(func() {
		// A running attempt uses only the old addresses and may take many seconds. Trace receives each result.
		for p.needsRetry(info.ID, service.DirectConnect(info.ID)) {
			select {
			case <-time.After(punchBusyDelay):
			case <-p.done:
				return
			}
		}
	})
}

// needsRetry reports whether a peer must be tried again with its new addresses after an attempt that returned err. If not,
// it stops tracking the peer.
func (p *holePuncher) needsRetry(id peer.ID, err error) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.retrying[id] && !errors.Is(err, holepunch.ErrHolePunchActive) {
		delete(p.retrying, id)
		return false
	}
	p.retrying[id] = false
	return true
}

// retryDue reports whether this side should retry hole punching, given all connections to a peer. It must be called once per
// punchRetryAge.
func retryDue(conns []network.Conn, now time.Time) bool {
	due := false
	for _, c := range conns {
		if !addrs.IsCircuit(c.RemoteMultiaddr()) {
			return false
		}
		age := int(now.Sub(c.Stat().Opened) / punchRetryAge)
		due = due || c.Stat().Direction == network.DirInbound && age > 0 && age&(age-1) == 0
	}
	return due
}

// direct reports whether any of conns is not relayed.
func direct(conns []network.Conn) bool {
	return slices.ContainsFunc(conns, func(c network.Conn) bool { return !addrs.IsCircuit(c.RemoteMultiaddr()) })
}

// stopped reports whether close has been called. The caller must hold mu, so that close waits for any goroutine the caller
// then starts.
func (p *holePuncher) stopped() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// close stops hole punching and waits for its goroutines.
func (p *holePuncher) close() {
	p.mu.Lock()
	close(p.done)
	service := p.service
	p.mu.Unlock()
	if service != nil {
		if err := service.Close(); err != nil {
			p.log.Debug("hole punching did not shut down cleanly", "error", err)
		}
	}
	p.wg.Wait()
}

// connected closes one of two relayed connections when both sides have dialled each other at the same time. libp2p's hole
// puncher may pick either connection, and the peer refuses a request on the one that the requester dialled.
func (p *holePuncher) connected(_ network.Network, c network.Conn) {
	if !addrs.IsCircuit(c.RemoteMultiaddr()) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped() {
		return
	}
	p.wg.Go(func() {
		for _, c := range redundantRelayed(p.host.ID(), c.RemotePeer(), p.host.Network().ConnsToPeer(c.RemotePeer())) {
			_ = c.Close() // the connection is unusable even on error
		}
	})
}

// redundantRelayed returns the relayed connections dialled by the peer with the higher id, if the other peer dialled one
// that is at least as good. Both sides reach the same result.
func redundantRelayed(self, remote peer.ID, conns []network.Conn) (out []network.Conn) {
	kept := network.DirInbound
	if self < remote {
		kept = network.DirOutbound
	}
	for _, c := range conns {
		if addrs.IsCircuit(c.RemoteMultiaddr()) && c.Stat().Direction != kept && slices.ContainsFunc(conns, func(k network.Conn) bool {
			return addrs.IsCircuit(k.RemoteMultiaddr()) && k.Stat().Direction == kept && (!k.Stat().Limited || c.Stat().Limited)
		}) {
			out = append(out, c)
		}
	}
	return out
}

// Trace implements holepunch.EventTracer.
func (p *holePuncher) Trace(e *holepunch.Event) {
	punch := HolePunch{Peer: e.Remote, At: time.Unix(0, e.Timestamp)}
	switch e := e.Evt.(type) {
	case *holepunch.DirectDialEvt:
		if !e.Success {
			return // a hole punch follows
		}
		punch.Dialed = true
	case *holepunch.EndHolePunchEvt:
		punch.Err = e.Error
	case *holepunch.ProtocolErrorEvt:
		punch.Err = e.Error
	default:
		return
	}
	for _, c := range p.host.Network().ConnsToPeer(punch.Peer) {
		if addrs.IsCircuit(c.RemoteMultiaddr()) {
			punch.Took = max(punch.Took, punch.At.Sub(c.Stat().Opened))
		}
	}
	if punch.Err != "" {
		wait.Signal(p.failed)
	}
	p.log.Debug("hole punch", "peer", punch.Peer, "took", punch.Took, "error", punch.Err)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.recent = slices.DeleteFunc(p.recent, func(old HolePunch) bool { return old.Peer == punch.Peer })
	p.recent = append(p.recent, punch)
	p.recent = p.recent[max(0, len(p.recent)-maxPunches):]
	if punch.Err == "" && !p.stopped() {
		p.wg.Go(func() { p.closeRelayed(p.host, punch.Peer) })
	}
}

// closeRelayed closes the relayed connections to a peer that now has a direct one. Their streams would otherwise keep using
// the relay.
func (p *holePuncher) closeRelayed(h host.Host, id peer.ID) {
	select {
	case <-time.After(relayLinger):
	case <-p.done:
		return
	}
	conns := h.Network().ConnsToPeer(id)
	if !direct(conns) {
		return
	}
	for _, c := range conns {
		if addrs.IsCircuit(c.RemoteMultiaddr()) {
			_ = c.Close() // the connection is unusable even on error
		}
	}
}

// last returns the latest attempt with each peer, newest last.
func (p *holePuncher) last() []HolePunch {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.recent)
}
