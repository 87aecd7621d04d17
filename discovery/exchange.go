// This file holds both sides of the peer exchange.

package discovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	envelopes "github.com/libp2p/go-libp2p/core/record"
	ma "github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
)

const (
	// exchangeTimeout bounds one exchange: two round trips and 16 KiB.
	exchangeTimeout = 10 * time.Second

	// eagerExchange is the initial delay between exchanges while neighbours are missing. It doubles up to
	// Config.ExchangeInterval.
	eagerExchange = 2 * time.Second

	// A peer may make a burst of serveBurst requests and then one every serveEvery. At most maxServing requests are
	// served concurrently. An honest peer asks twice a minute, or more often while it is short of neighbours. One peer
	// can thus hold only a few of the maxServing slots, however slowly it sends.
	serveEvery = 5 * time.Second
	serveBurst = 4
	maxServing = 64
)

// exchanged is the result of an outbound exchange.
type exchanged struct {
	id  peer.ID
	err error
}

// exchange starts a peer exchange with one neighbour, if any is available, and reports whether an exchange is in
// progress. The outcome is sent to c.exchanges.
func (c *connector) exchange(ctx context.Context) (runs bool) {
	if c.exchanging {
		return true
	}
	partner := c.table.partner(c.link, c.answers)
	if partner == "" {
		return false
	}
	c.exchanging = true
	c.wg.Go(func() {
		err := c.ask(ctx, partner)
		select {
		case c.exchanges <- exchanged{partner, err}:
		case <-ctx.Done():
		}
	})
	return true
}

// exchangeDone ends a round of the view, and returns the delay before the next one.
func (c *connector) exchangeDone(e exchanged) time.Duration {
	c.exchanging = false
	c.table.view.endRound()
	switch {
	case e.err == nil:
		c.count.exchanges.Add(1)
	case errors.Is(e.err, errExchange):
		c.count.exchangesMalformed.Add(1)
		c.log.Debug("peer exchange failed", "peer", e.id, "err", e.err)
	default:
		c.count.exchangesFailed.Add(1)
		c.log.Debug("peer exchange failed", "peer", e.id, "err", e.err)
	}
	return c.exchangeDelay()
}

func (c *connector) exchangeDelay() time.Duration {
	if c.shortage() != noShortage {
		return c.eager.next()
	}
	c.eager.reset()
	return jitter(c.cfg.ExchangeInterval)
}

// answers reports whether id serves the peer exchange protocol.
func (c *connector) answers(id peer.ID) bool {
	supported, err := c.host.Peerstore().FirstSupportedProtocol(id, PeersProtocol(c.cfg.Network))
	return err == nil && supported != "" && !c.isOutsider(id)
}

// ask runs the client side of a peer exchange with id.
func (c *connector) ask(ctx context.Context, id peer.ID) error {
	ctx, cancel := context.WithTimeout(network.WithAllowLimitedConn(network.WithNoDial(ctx, "exchange"), "exchange"), exchangeTimeout)
	defer cancel()
	s, err := c.host.NewStream(ctx, id, PeersProtocol(c.cfg.Network))
	if err != nil {
		return fmt.Errorf("asking for peers: %w", err)
	}
	defer context.AfterFunc(ctx, func() { s.Reset() })()
	if err := c.asking(ctx, s); err != nil {
		s.Reset()
		return err
	}
	return s.Close()
}

func (c *connector) asking(ctx context.Context, s network.Stream) error {
	if err := s.SetDeadline(time.Now().Add(exchangeTimeout)); err != nil {
		return fmt.Errorf("asking for peers: %w", err)
	}
	if _, err := s.Write([]byte{offerSize}); err != nil {
		return fmt.Errorf("asking for peers: %w", err)
	}
	offered, err := readOffer(s)
	if err != nil {
		return err
	}
	var w want
	if !c.do(ctx, func() { w = c.table.wanted(offered) }) {
		return ctx.Err()
	}
	if _, err := s.Write(appendWant(nil, w)); err != nil {
		return fmt.Errorf("requesting records: %w", err)
	}
	_ = s.CloseWrite() // fails harmlessly if the whole response has already arrived
	records, err := readRecords(s, offered, w)
	away := !manet.IsIPLoopback(s.Conn().RemoteMultiaddr())
	c.do(ctx, func() {
		for _, r := range records {
			c.noteRecord(r, away)
		}
		c.count.recordsTaken.Add(uint64(len(records)))
		c.table.answered(offered, time.Now())
	})
	return err
}

// noteRecord stores a record with those of its addresses that may be reachable from here.
func (c *connector) noteRecord(r signedRecord, away bool) {
	if away {
		r.addrs = ma.FilterAddrs(r.addrs, func(a ma.Multiaddr) bool { return !manet.IsIPLoopback(a) })
	}
	r.addrs = c.allowed(r.addrs)
	switch {
	case r.id == c.host.ID():
	case len(r.addrs) == 0:
		c.count.droppedAddress.Add(1)
	default:
		c.table.noteRecord(r, time.Now())
	}
}

// accept handles an inbound peer exchange stream.
func (c *connector) accept(s network.Stream) {
	select {
	case c.streams <- s:
	case <-c.ended:
		s.Reset()
	}
}

// admit reports whether the peer of conn may make another request now. A silent stream counts as a request; otherwise
// one peer could occupy all slots.
func (c *connector) admit(conn network.Conn) bool {
	now := time.Now()
	return c.table.met(conn.RemotePeer(), groupOf(conn.RemoteMultiaddr()), now).serve(now)
}

// serve is the responding side of an exchange. admitted reports whether the peer is within its rate limit.
func (c *connector) serve(ctx context.Context, s network.Stream, admitted bool) {
	defer context.AfterFunc(ctx, func() { s.Reset() })()
	err := errRefused
	if admitted {
		err = c.serving(ctx, s)
	}
	switch {
	case err == nil:
		c.count.served.Add(1)
		s.Close()
		c.do(ctx, func() { c.table.informed(s.Conn().RemotePeer(), time.Now()) })
	case errors.Is(err, errRefused):
		c.count.serveRefused.Add(1)
		s.ResetWithError(network.StreamRateLimited)
	default:
		c.count.serveFailed.Add(1)
		c.log.Debug("peer exchange failed", "peer", s.Conn().RemotePeer(), "err", err)
		s.Reset()
	}
}

var errRefused = errors.New("request limit exceeded")

func (c *connector) serving(ctx context.Context, s network.Stream) error {
	if c.serves.Add(1) > maxServing {
		c.serves.Add(-1)
		return errRefused
	}
	defer c.serves.Add(-1)
	if err := s.Scope().ReserveMemory(maxExchange, network.ReservationPriorityAlways); err != nil { // a full host must pass joiners on
		return errRefused
	}
	defer s.Scope().ReleaseMemory(maxExchange)
	if err := s.SetDeadline(time.Now().Add(exchangeTimeout)); err != nil {
		return err
	}
	var ask [1]byte
	if _, err := io.ReadFull(s, ask[:]); err != nil {
		return fmt.Errorf("reading a request: %w", err)
	}
	if ask[0] == 0 || ask[0] > offerSize {
		return fmt.Errorf("%w: the request is for %d peers, the limit is %d", errExchange, ask[0], offerSize)
	}
	var (
		entries []entry
		records [][]byte
	)
	if !c.do(ctx, func() { entries, records = c.answer(s.Conn(), int(ask[0])) }) {
		return ctx.Err()
	}
	if _, err := s.Write(appendOffer(nil, entries)); err != nil {
		return fmt.Errorf("offering peers: %w", err)
	}
	w, err := readWant(s, len(entries))
	if err != nil {
		return err
	}
	var wanted [][]byte
	for i, r := range records {
		if w.has(i) {
			wanted = append(wanted, r)
		}
	}
	if len(wanted) == 0 {
		return nil // the requester has closed its side
	}
	if _, err := s.Write(appendRecords(nil, wanted)); err != nil {
		return fmt.Errorf("sending records: %w", err)
	}
	return nil
}

// answer treats the request as a push of the requesting peer, and draws the peers to offer it.
func (c *connector) answer(conn network.Conn, n int) (entries []entry, records [][]byte) {
	id, now := conn.RemotePeer(), time.Now()
	c.table.near(now, c.link)
	c.table.pushed(c.table.met(id, groupOf(conn.RemoteMultiaddr()), now))
	for _, o := range c.table.offers(id, n, now, c.link) {
		entries = append(entries, entry{key: keyOf(o.id), seq: o.seq, age: now.Sub(o.heard)})
		records = append(records, o.record)
	}
	return entries, records
}

// learn stores the record of conn's peer, which identify has delivered and verified.
func (c *connector) learn(conn network.Conn, envelope *envelopes.Envelope) {
	rec, err := envelope.Record()
	if err != nil {
		return
	}
	b, err := envelope.Marshal()
	if err != nil {
		return
	}
	if len(b) > maxRecord {
		c.count.droppedRecord.Add(1)
		return
	}
	if own, ok := rec.(*peer.PeerRecord); ok && own.PeerID == conn.RemotePeer() {
		r := signedRecord{bytes: b, id: own.PeerID, seq: own.Seq, addrs: boundAddrs(own.Addrs)}
		c.noteRecord(r, !manet.IsIPLoopback(conn.RemoteMultiaddr()))
	}
}

// near marks the currently connected peers as alive.
func (t *candidates) near(now time.Time, links links) {
	for id, c := range t.byPeer {
		if c.ours && links(id) != disconnected {
			c.heard = now
		}
	}
}

// serve reports whether the rate limit allows another request from c, and counts it if so. It uses the generic cell
// rate algorithm.
func (c *candidate) serve(now time.Time) bool {
	due := c.served
	if due.Before(now) {
		due = now
	}
	if due.Sub(now) > (serveBurst-1)*serveEvery {
		return false
	}
	c.served = due.Add(serveEvery)
	return true
}

// partner returns the next peer to ask. It prefers chosen neighbours, so that inbound peers cannot control what this
// node learns. Each group is equally likely. Within a group, all peers are asked in random order before any is asked
// again.
func (t *candidates) partner(links links, answers func(peer.ID) bool) peer.ID {
	byGroup, groups := map[string][]*candidate{}, []string(nil)
	collect := func(c *candidate) {
		if byGroup[c.group] == nil {
			groups = append(groups, c.group)
		}
		byGroup[c.group] = append(byGroup[c.group], c)
	}
	var others []*candidate
	for _, c := range t.order {
		switch {
		case !c.ours || links(c.id) == disconnected || !answers(c.id):
		case c.chosen:
			collect(c)
		default:
			others = append(others, c)
		}
	}
	if len(groups) == 0 {
		for _, c := range others {
			collect(c)
		}
	}
	if len(groups) == 0 {
		return ""
	}
	all := byGroup[groups[t.rng.IntN(len(groups))]]
	open := slices.DeleteFunc(slices.Clone(all), func(c *candidate) bool { return c.asked })
	if len(open) == 0 {
		for _, c := range all {
			c.asked = false
		}
		open = all
	}
	c := open[t.rng.IntN(len(open))]
	c.asked = true
	return c.id
}

// offers draws up to n peers to advertise, from the neighbours and the view. Each has a record and was recently
// connected to some node. No group gets more than a quarter while others are available.
func (t *candidates) offers(to peer.ID, n int, now time.Time, links links) []*candidate {
	var pool []seat
	for _, c := range t.order {
		near := c.ours && links(c.id) != disconnected
		if c.id != to && c.record != nil && (near || holds(t.view.members, c.id) && c.credible(now)) {
			pool = append(pool, c.seat())
		}
	}
	drawn := t.view.draw(nil, pool, n, max(1, n/4))
	drawn = t.view.draw(drawn, pool, n-len(drawn), n)
	offered := make([]*candidate, len(drawn))
	for i, s := range drawn {
		offered[i] = t.byPeer[s.id]
	}
	return offered
}

// wanted returns the offered records that are unknown or newer than the stored ones.
func (t *candidates) wanted(offered []entry) (w want) {
	held := t.byKey()
	for i, e := range offered {
		c := held[e.key]
		if e.key != keyOf(t.self) && e.age <= staleAfter && (c == nil || c.record == nil || c.seq < e.seq) {
			w |= 1 << i
		}
	}
	return w
}

// answered records the offered peers, after their records have been stored.
func (t *candidates) answered(offered []entry, now time.Time) {
	held := t.byKey()
	var pulled []*candidate
	for _, e := range offered {
		if c := held[e.key]; c != nil && c.record != nil && e.age <= staleAfter {
			c.mentioned = now
			t.hear(c, now.Add(-e.age), now)
			pulled = append(pulled, c)
		}
	}
	t.pulled(pulled, now)
}

// byKey indexes the candidates by the short keys that offers use.
func (t *candidates) byKey() map[[8]byte]*candidate {
	keys := make(map[[8]byte]*candidate, len(t.byPeer))
	for id, c := range t.byPeer {
		keys[keyOf(id)] = c
	}
	return keys
}
