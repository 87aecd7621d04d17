package node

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
)

const (
	// punchTimeout bounds one try to connect directly: two round trips to the other side of the world, and a lost packet. libp2p's
	// 10 s would keep a peer that tells an address which nobody reaches from being punched for as long (guess).
	punchTimeout = 3 * time.Second
	maxPunches   = 64          // peers of which the last is remembered
	punchPause   = time.Second // after a try that was refused, since another one ran

	// punchAgain is how old a relayed connection is when its peer is punched anew, then twice as old, and so on: what was in the way
	// may be gone, and behind some routers nothing helps.
	punchAgain = 15 * time.Second

	// relayedFor is how long a relayed connection lives on beside a direct one: the other side learns of that a moment later.
	relayedFor = 500 * time.Millisecond
)

// HolePunch is an attempt to turn a relayed connection into a direct one.
type HolePunch struct {
	Peer   peer.ID
	At     time.Time     // of its end
	Took   time.Duration // since the relayed connection was there
	Dialed bool          // the peer could be dialled: no hole was needed
	Err    string        // why it is relayed still; empty: it is direct
}

// punches turn relayed connections into direct ones, and remember how that went. libp2p would begin when it has found a public
// address, for which it looks every 5 s, and leave alone the connections that came before: here it begins with the address.
type punches struct {
	log   *slog.Logger
	ended chan struct{}
	wg    sync.WaitGroup // connections to be closed

	mu      sync.Mutex
	host    host.Host
	service *holepunch.Service // nil until there is a public address
	recent  []HolePunch        // the last of each peer, the newest last
	moving  map[peer.ID]bool   // those that moved tries; true: they told other addresses since it began
}

func newPunches(log *slog.Logger) *punches {
	return &punches{log: log, ended: make(chan struct{}), moving: map[peer.ID]bool{}}
}

// identifying is libp2p's host.
type identifying interface {
	host.Host
	IDService() identify.IDService
}

// punchHost is the host of libp2p's hole puncher, whose streams end with it: it would wait a minute for a peer that says nothing.
type punchHost struct{ host.Host }

func (h punchHost) NewStream(ctx context.Context, id peer.ID, protocols ...protocol.ID) (network.Stream, error) {
	s, err := h.Host.NewStream(ctx, id, protocols...)
	if err != nil {
		return nil, err
	}
	return punchStream{s, context.AfterFunc(ctx, func() { _ = s.Reset() })}, nil // ctx ends with the hole puncher
}

type punchStream struct {
	network.Stream
	closed func() bool
}

func (s punchStream) Close() error {
	s.closed()
	return s.Stream.Close()
}

// start begins to punch, if there is an address to tell others and it has not begun.
func (p *punches) start(h identifying, public func() []multiaddr.Multiaddr) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.service != nil || len(public()) == 0 {
		return
	}
	p.host = h
	h.Network().Notify(&network.NotifyBundle{ConnectedF: p.connected})
	var err error
	p.service, err = holepunch.NewService(punchHost{h}, h.IDService(), public,
		holepunch.WithTracer(p), holepunch.DirectDialTimeout(punchTimeout))
	if err != nil {
		p.log.Warn("cannot start hole punching; connections stay relayed", "error", err)
		return
	}
	p.wg.Go(func() { p.persist(h.Network(), p.service) })
}

// persist punches peers anew that are still connected through a relay alone. As in libp2p, whose first try ended by then, the side that
// was dialled begins.
func (p *punches) persist(n network.Network, service *holepunch.Service) {
	every := time.NewTicker(punchAgain)
	defer every.Stop()
	for {
		select {
		case <-p.ended:
			return
		case <-every.C:
		}
		for _, id := range n.Peers() {
			if dueAgain(n.ConnsToPeer(id), time.Now()) {
				p.wg.Go(func() { _ = service.DirectConnect(id) }) // Trace is told how it went
			}
		}
	}
}

// moved tries a relayed peer at once that tells new addresses: its router may forward a port by now, for which it takes some seconds
// to ask.
func (p *punches) moved(info peer.AddrInfo) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.service == nil || p.over() {
		return
	}
	conns, service := p.host.Network().ConnsToPeer(info.ID), p.service
	if len(conns) == 0 || direct(conns) {
		return
	}
	p.host.Peerstore().AddAddrs(info.ID, info.Addrs, peerstore.TempAddrTTL)
	if _, tried := p.moving[info.ID]; tried {
		p.moving[info.ID] = true
		return
	}
	p.moving[info.ID] = false
	p.wg.Go(func() {
		// A try that runs knows only the old addresses, and may go on for many seconds. Trace is told how each went.
		for p.movedSince(info.ID, service.DirectConnect(info.ID)) {
			select {
			case <-time.After(punchPause):
			case <-p.ended:
				return
			}
		}
	})
}

// movedSince says whether a peer must be tried again for its new addresses, after a try that ended with err. If not, it is forgotten.
func (p *punches) movedSince(id peer.ID, err error) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.moving[id] && !errors.Is(err, holepunch.ErrHolePunchActive) {
		delete(p.moving, id)
		return false
	}
	p.moving[id] = false
	return true
}

// dueAgain says whether the peer of conns, all there are, should be punched again by this side. It is asked once in punchAgain.
func dueAgain(conns []network.Conn, now time.Time) bool {
	due := false
	for _, c := range conns {
		if !isCircuit(c.RemoteMultiaddr()) {
			return false
		}
		age := int(now.Sub(c.Stat().Opened) / punchAgain)
		due = due || c.Stat().Direction == network.DirInbound && age > 0 && age&(age-1) == 0
	}
	return due
}

// direct says whether one of conns goes through no relay.
func direct(conns []network.Conn) bool {
	return slices.ContainsFunc(conns, func(c network.Conn) bool { return !isCircuit(c.RemoteMultiaddr()) })
}

// over says whether punching has ended. The caller holds mu, so that what it starts then is waited for.
func (p *punches) over() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

// close ends punching.
func (p *punches) close() {
	p.mu.Lock()
	close(p.ended)
	service := p.service
	p.mu.Unlock()
	if service != nil {
		if err := service.Close(); err != nil {
			p.log.Debug("hole punching did not shut down cleanly", "error", err)
		}
	}
	p.wg.Wait()
}

// connected sees to it that each side does not keep a relayed connection to the other, as when both learn of each other at the same
// moment: libp2p's hole puncher asks over any of them, and on the one that it dialled itself it is refused.
func (p *punches) connected(_ network.Network, c network.Conn) {
	if !isCircuit(c.RemoteMultiaddr()) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.over() {
		return
	}
	p.wg.Go(func() {
		for _, c := range surplus(p.host.ID(), c.RemotePeer(), p.host.Network().ConnsToPeer(c.RemotePeer())) {
			_ = c.Close() // it is gone either way
		}
	})
}

// surplus are the relayed connections that the peer with the higher id dialled, when the other one dialled one as good. Both sides
// choose the same.
func surplus(self, remote peer.ID, conns []network.Conn) (out []network.Conn) {
	kept := network.DirInbound
	if self < remote {
		kept = network.DirOutbound
	}
	for _, c := range conns {
		if isCircuit(c.RemoteMultiaddr()) && c.Stat().Direction != kept && slices.ContainsFunc(conns, func(k network.Conn) bool {
			return isCircuit(k.RemoteMultiaddr()) && k.Stat().Direction == kept && (!k.Stat().Limited || c.Stat().Limited)
		}) {
			out = append(out, c)
		}
	}
	return out
}

// Trace implements holepunch.EventTracer.
func (p *punches) Trace(e *holepunch.Event) {
	punch := HolePunch{Peer: e.Remote, At: time.Unix(0, e.Timestamp)}
	switch e := e.Evt.(type) {
	case *holepunch.DirectDialEvt:
		if !e.Success {
			return // it goes on to punch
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
		if isCircuit(c.RemoteMultiaddr()) {
			punch.Took = max(punch.Took, punch.At.Sub(c.Stat().Opened))
		}
	}
	p.log.Debug("hole punch", "peer", punch.Peer, "took", punch.Took, "error", punch.Err)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.recent = slices.DeleteFunc(p.recent, func(old HolePunch) bool { return old.Peer == punch.Peer })
	p.recent = append(p.recent, punch)
	p.recent = p.recent[max(0, len(p.recent)-maxPunches):]
	if punch.Err == "" && !p.over() {
		p.wg.Go(func() { p.leaveRelay(p.host, punch.Peer) })
	}
}

// leaveRelay closes the relayed connections to a peer that is connected directly: what runs on them would go on at the relay's cost.
func (p *punches) leaveRelay(h host.Host, id peer.ID) {
	select {
	case <-time.After(relayedFor):
	case <-p.ended:
		return
	}
	conns := h.Network().ConnsToPeer(id)
	if !direct(conns) {
		return
	}
	for _, c := range conns {
		if isCircuit(c.RemoteMultiaddr()) {
			_ = c.Close() // it is gone either way
		}
	}
}

// last are the last punches, one for each peer, the newest last.
func (p *punches) last() []HolePunch {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.recent)
}
