// This file holds the goroutine that owns the candidates, and tells package conns which of them to dial and to hold.

package discovery

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	ma "github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/bootstrap/errno"
	"github.com/p2pnode/p2pnode/discovery/addrrank"
	"github.com/p2pnode/p2pnode/discovery/conns"
)

// dialTimeout bounds the dial of all addresses of one candidate. The transports try them in sequence, for 5 s each.
const dialTimeout = 15 * time.Second

// pauseCheck is how often a connector asks whether Config.Paused still holds.
const pauseCheck = 2 * time.Second

// connector owns the candidates, dials them while there are too few neighbours, and exchanges peers with neighbours.
type connector struct {
	*Discovery
	table      *candidates
	rule       *addrrank.Rule
	dialing    int
	exchanging bool
	eager      backoff // delay between exchanges while neighbours are missing
	chosen     *conns.Claim
	outsiders  map[peer.ID]event.EvtPeerIdentificationCompleted // of the connected peers that were identified before they were admitted
	results    chan dialed
	exchanges  chan exchanged
	calls      chan func()         // run by the goroutine that owns the table
	streams    chan network.Stream // inbound peer exchange streams
	ended      chan struct{}       // closed when run returns
	wg         sync.WaitGroup      // dials and exchanges
	serves     atomic.Int32        // inbound exchanges in progress
}

type dialed struct {
	id peer.ID
	ok bool
}

func newConnector(d *Discovery) *connector {
	if d.cfg.OwnsHost {
		conns.Own(d.host)
	}
	return &connector{
		Discovery: d,
		chosen:    conns.NewClaim(d.host, conns.Neighbour),
		rule:      &addrrank.Rule{Host: d.host, Trusted: d.cfg.Profile != WAN},
		table:     newCandidates(d.host.ID(), d.cfg, rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))),
		eager:     backoff{first: eagerExchange, most: d.cfg.ExchangeInterval},
		outsiders: map[peer.ID]event.EvtPeerIdentificationCompleted{},
		results:   make(chan dialed),
		exchanges: make(chan exchanged),
		calls:     make(chan func()),
		streams:   make(chan network.Stream),
		ended:     make(chan struct{}),
	}
}

// do runs f on the goroutine that owns the table, and waits for it. It returns false, without running f, if ctx or run
// ends first.
func (c *connector) do(ctx context.Context, f func()) bool {
	done := make(chan struct{})
	select {
	case c.calls <- func() { f(); close(done) }:
		<-done // the owning goroutine has received the call, so it will run
		return true
	case <-ctx.Done():
	case <-c.ended:
	}
	return false
}

// run is the connector's main loop; only dials and exchanges run on other goroutines. It signals wakes when a neighbour
// connects or disconnects, and when the shortage changes.
func (c *connector) run(ctx context.Context, events <-chan any, wakes ...chan struct{}) {
	ctx, cancel := context.WithCancel(ctx)
	defer close(c.ended)
	defer c.release()
	defer c.wg.Wait()
	defer cancel()
	if last := c.remembered.Load(); last != nil {
		for _, r := range *last {
			r.Info.Addrs = c.allowed(r.Info.Addrs)
			c.table.restore(r, time.Now())
		}
	}
	for _, id := range c.host.Network().Peers() {
		c.meet(id)
	}
	repair := time.NewTimer(jitter(c.cfg.MendInterval))
	defer repair.Stop()
	due := time.NewTimer(0)
	defer due.Stop()
	exchange := time.NewTimer(c.exchangeDelay())
	defer exchange.Stop()
	var shed <-chan time.Time // set while this host is full
	previous := c.shortage()
	for {
		var changed, news, onlyCandidates bool
		select {
		case <-ctx.Done():
			return
		case info := <-c.offers:
			c.take(info)
			for range len(c.offers) { // a sync finds many peers at once, and one selection serves them all
				c.take(<-c.offers)
			}
			onlyCandidates = true
		case s := <-c.statuses:
			c.table.setDeparted(s.id, s.departed, time.Now())
			onlyCandidates = true
		case f := <-c.calls:
			f()
		case s := <-c.streams:
			if id := s.Conn().RemotePeer(); c.table.byPeer[id] == nil { // it may have been admitted after it connected
				changed = c.meet(id)
			}
			admitted := c.admit(s.Conn())
			c.wg.Go(func() { c.serve(ctx, s, admitted) })
		case e, open := <-events:
			if !open {
				events = nil // the host is closing
				continue
			}
			changed = c.handle(e)
			news = changed && c.news(e)
		case r := <-c.results:
			c.dialing--
			c.table.dialed(r.id, r.ok, c.speaks(r.id), time.Now())
		case e := <-c.exchanges:
			exchange.Reset(c.exchangeDone(e))
		case <-exchange.C:
			if !c.exchange(ctx) {
				exchange.Reset(c.exchangeDelay())
			}
		case <-repair.C:
			c.table.forget(time.Now(), c.link)
			c.table.compact(time.Now())
			if !c.isPaused() {
				c.dial(ctx, c.table.repair(time.Now(), c.link))
				c.dropIdle(ctx)
			}
			repair.Reset(jitter(c.cfg.MendInterval))
		case <-due.C:
		case <-shed:
			c.shed()
			shed = nil
		}
		if !onlyCandidates {
			c.countNeighbours()
		}
		c.updateGauges()
		c.fill(ctx, due)
		c.holdChosen()
		if shed == nil && c.excess() > 0 {
			shed = time.After(c.cfg.Stay / stayAgain)
		}
		if news {
			exchange.Reset(0)
		}
		if current := c.shortage(); changed || current != previous {
			previous = current
			for _, w := range wakes {
				wake(w)
			}
		}
	}
}

func (c *connector) isPaused() bool { return c.cfg.Paused != nil && c.cfg.Paused() }

// fill dials one candidate for each missing neighbour, and sets the timer due to when the next candidate may be
// dialled.
func (c *connector) fill(ctx context.Context, due *time.Timer) {
	if c.isPaused() {
		due.Reset(pauseCheck)
		return
	}
	missing := c.cfg.Low - int(c.count.neighbours.Load()) - c.dialing
	taken := c.table.choose(missing, time.Now(), c.link)
	c.dial(ctx, taken)
	if c.table.satisfied() && len(taken) >= missing {
		due.Stop() // nothing to do until a dial result or an event arrives
	} else if at, ok := c.table.wake(time.Now(), c.link); ok {
		due.Reset(time.Until(at))
	} else {
		due.Stop()
	}
}

// holdChosen keeps the neighbours that this node has chosen from being trimmed. Gossipsub protects its mesh peers by itself.
func (c *connector) holdChosen() {
	keep := c.table.keep()
	c.chosen.Set(keep...)
	c.count.chosen.Store(int64(len(keep)))
}

// dropIdle closes unused connections while there are more neighbours than the target, and dials better replacements.
func (c *connector) dropIdle(ctx context.Context) {
	// An application may use any connection, even one that discovery has opened.
	used := func(id peer.ID) bool { return !c.cfg.OwnsHost || conns.IsProtected(c.host, id) }
	drop, instead := c.table.droppable(int(c.count.neighbours.Load())-c.cfg.Target, time.Now(), c.link, used)
	c.dial(ctx, instead)
	for _, id := range drop {
		c.count.closedIdle.Add(1)
		c.wg.Go(func() { conns.Disconnect(c.host, id, network.ConnNoError) })
	}
}

// release releases the chosen neighbours and saves the peer cache.
func (c *connector) release() {
	c.remembered.Store(new(c.table.remembered(time.Now(), c.link)))
	c.chosen.Set()
}

// take adds an offered peer to the table, with the addresses that this profile may dial.
func (c *connector) take(info peer.AddrInfo) {
	if info.ID == c.host.ID() || info.ID.Validate() != nil {
		return
	}
	if len(info.Addrs) == 0 {
		info.Addrs = c.host.Peerstore().Addrs(info.ID)
	}
	if info.Addrs = boundAddrs(c.allowed(info.Addrs)); len(info.Addrs) == 0 {
		c.count.droppedAddress.Add(1)
		return
	}
	c.count.found.Add(1)
	c.table.offer(info, time.Now())
}

// allowed returns the addresses that this profile may dial.
func (c *connector) allowed(addrs []ma.Multiaddr) []ma.Multiaddr {
	if c.cfg.Profile == Local {
		return loopback(addrs)
	}
	return addrs
}

// dialable returns the addresses of a candidate that may be dialled now. Its lists are judged separately, because an address
// that has worked, or an old record, must not displace a new port on the same host.
func (c *connector) dialable(id peer.ID) []ma.Multiaddr {
	known := c.table.byPeer[id]
	return distinct(known.worked, c.rule.Dialable(id, known.signed), c.rule.Dialable(id, known.unsigned))
}

// handle processes an event and reports whether it may matter to the rendezvous loops.
func (c *connector) handle(e any) bool {
	switch e := e.(type) {
	case event.EvtPeerIdentificationCompleted:
		if delete(c.outsiders, e.Peer); c.isOutsider(e.Peer) && c.link(e.Peer) != disconnected {
			c.outsiders[e.Peer] = e
		}
		changed := c.meet(e.Peer)
		c.table.reached(e.Peer, c.allowed(workedAddrs(e.Conn, e.ListenAddrs)))
		if e.SignedPeerRecord != nil && c.speaks(e.Peer) && c.link(e.Peer) != disconnected {
			c.learn(e.Conn, e.SignedPeerRecord)
		}
		return changed
	case event.EvtLocalAddressesUpdated:
		if slices.ContainsFunc(e.Current, func(a event.UpdatedAddress) bool { return a.Action == event.Added }) {
			c.table.retrySoon(time.Now())
		}
	case event.EvtPeerProtocolsUpdated: // the gate also sends this when it admits a peer
		if identified, waits := c.outsiders[e.Peer]; waits {
			return c.handle(identified)
		}
		return c.meet(e.Peer)
	case event.EvtPeerConnectednessChanged:
		if e.Connectedness != network.NotConnected || c.link(e.Peer) != disconnected {
			return false
		}
		_, wasOutsider := c.outsiders[e.Peer]
		if delete(c.outsiders, e.Peer); wasOutsider || !c.speaks(e.Peer) {
			return c.table.left(e.Peer, time.Now())
		}
		info := c.host.Peerstore().PeerInfo(e.Peer)
		info.Addrs = boundAddrs(c.allowed(info.Addrs))
		c.table.lost(info, time.Now())
		if !slices.ContainsFunc(c.peers(), c.speaks) {
			c.table.lostLast(info.ID, time.Now())
		}
		return true
	}
	return false
}

// meet records whether a connected peer belongs to this network, and reports whether that may matter to the other
// loops.
func (c *connector) meet(id peer.ID) bool {
	open := c.host.Network().ConnsToPeer(id)
	if len(open) == 0 {
		return false
	}
	if !c.speaks(id) {
		return c.table.left(id, time.Now())
	}
	c.table.met(id, groupOf(open[0].RemoteMultiaddr()), time.Now())
	return true
}

// news reports whether e brings a peer that should be asked immediately, because the view is not full and neighbours
// are scarce.
func (c *connector) news(e any) bool {
	short := len(c.table.view.members) < viewSize && c.count.neighbours.Load() <= int64(c.cfg.Low)
	var id peer.ID
	switch e := e.(type) {
	case event.EvtPeerIdentificationCompleted:
		id = e.Peer
	case event.EvtPeerProtocolsUpdated:
		id = e.Peer
	}
	return short && id != "" && !c.exchanging && c.answers(id)
}

// dial starts dialling each of infos. The outcomes are sent to c.results.
func (c *connector) dial(ctx context.Context, infos []peer.AddrInfo) {
	for _, info := range infos {
		c.dialing++
		info.Addrs = c.dialable(info.ID)
		c.wg.Go(func() {
			err := c.connect(ctx, info)
			if ctx.Err() != nil {
				return
			}
			c.count.dialed(err)
			select {
			case c.results <- dialed{info.ID, err == nil}:
			case <-ctx.Done():
			}
		})
	}
}

func (c *connector) connect(ctx context.Context, info peer.AddrInfo) error {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	if c.cfg.Profile == Local {
		// The swarm also dials the other addresses in the peerstore. Addresses learned from others must not lead off
		// this machine.
		for _, a := range c.host.Peerstore().Addrs(info.ID) {
			if !manet.IsIPLoopback(a) {
				c.host.Peerstore().SetAddr(info.ID, a, 0)
			}
		}
	}
	return conns.Dial(ctx, c.host, conns.Neighbour, info)
}

// link returns whether id is connected, and in which direction.
func (c *connector) link(id peer.ID) link {
	if c.host.Network().Connectedness(id) == network.NotConnected {
		return disconnected
	}
	for _, conn := range c.host.Network().ConnsToPeer(id) {
		if conn.Stat().Direction == network.DirOutbound {
			return outbound
		}
	}
	return inbound
}

// isOutsider reports whether id is connected without being admitted, as a reader is. The host that
// replica.Gate.Guard returns knows that.
func (c *connector) isOutsider(id peer.ID) bool {
	guarded, ok := c.host.(interface{ IsOutsider(peer.ID) bool })
	return ok && guarded.IsOutsider(id)
}

// peers returns the connected peers, except outsiders.
func (c *connector) peers() []peer.ID {
	return slices.DeleteFunc(c.host.Network().Peers(), c.isOutsider)
}

// IsFollowerProtocol reports whether id, a protocol of a p2pnode network, is one that a follower has too. A peer with only those
// chooses its node by itself, and is of no use as a neighbour.
func IsFollowerProtocol(id protocol.ID) bool {
	service := path.Base(path.Dir(string(id)))
	return slices.Contains([]string{"sync", "access", "secret", "steady"}, service)
}

// speaks reports whether id supports any protocol of this network that only nodes have.
func (c *connector) speaks(id peer.ID) bool {
	if c.isOutsider(id) {
		return false
	}
	if c.answers(id) { // true of nearly all peers, and cheaper than listing their protocols
		return true
	}
	protocols, err := c.host.Peerstore().GetProtocols(id)
	if err != nil {
		return false
	}
	prefix := Rendezvous(c.cfg.Network) + "/"
	for _, p := range protocols {
		if strings.HasPrefix(string(p), prefix) && !IsFollowerProtocol(p) {
			return true
		}
	}
	return false
}

// countNeighbours counts the neighbours: directly connected peers that support a protocol of this network, or have not
// been identified yet.
func (c *connector) countNeighbours() {
	neighbours := 0
	for _, id := range c.peers() {
		if c.host.Network().Connectedness(id) != network.Connected {
			continue
		}
		if c.speaks(id) {
			neighbours++
		} else if protocols, err := c.host.Peerstore().GetProtocols(id); err == nil && len(protocols) == 0 {
			neighbours++
		}
	}
	c.count.neighbours.Store(int64(neighbours))
}

// updateGauges copies the sizes of the table for Stats.
func (c *connector) updateGauges() {
	c.count.candidates.Store(int64(len(c.table.byPeer)))
	c.count.view.Store(int64(len(c.table.view.members)))
	c.count.evicted.Store(c.table.evicted)
	c.count.droppedPushes.Store(c.table.view.blocked)
}

// wake signals a channel of capacity 1 without blocking.
func wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default: // a signal is already pending
	}
}

// dialed counts the outcome of a dial.
func (n *counts) dialed(err error) {
	var timeout net.Error
	switch {
	case err == nil:
		n.dialsOK.Add(1)
	case errno.Is(err, syscall.ECONNREFUSED):
		n.dialsRefused.Add(1)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded), errors.As(err, &timeout) && timeout.Timeout():
		n.dialsTimeout.Add(1)
	default:
		n.dialsOther.Add(1)
	}
}
