// This file holds the bounded table of candidates for neighbours.

package discovery

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	ma "github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/discovery/conns"
)

const (
	// maxCandidateAddrs bounds both the signed and the unsigned addresses kept per candidate.
	maxCandidateAddrs = maxRecordAddrs

	// forgetAfter is how long a candidate is kept when no peer mentions it and no dial reaches it. A candidate in the
	// peer cache is kept longer, but is then dialled only for partition repair.
	forgetAfter = 24 * time.Hour

	// staleAfter is how long after any node was last connected to a peer it is still offered and accepted in exchanges.
	// The age accumulates over hops, so dead peers are gone from all views after this time. It is a guess that covers
	// many rounds.
	staleAfter = time.Hour
)

// candidate is a peer that may become a neighbour.
type candidate struct {
	id       peer.ID
	worked   []ma.Multiaddr // addresses of its latest direct connection; never displaced by others
	signed   []ma.Multiaddr // from its newest record
	unsigned []ma.Multiaddr // advertised by others, newest first
	group    string         // network group of its connection if there was one, otherwise of its addresses
	ours     bool           // it has connected as a node of this network and has not left; group is then that of the connection
	record   []byte         // the newest signed record, or nil
	seq      uint64         // of record

	mentioned  time.Time // last offered, connected or lost
	heard      time.Time // when any node was last connected to it; zero if unknown
	lostAt     time.Time // when it was last lost as a neighbour; zero if it never was one
	lostChosen bool      // it was a chosen neighbour when it was lost, and so is dialled for partition repair
	chosen     bool      // it is a neighbour because this node chose it
	chosenAt   time.Time // when it was chosen or dialled as a replacement; zero if neither happened on this connection
	departed   bool      // it has said goodbye, and has not connected since
	proven     bool      // it was chosen for provenAfter, or in an earlier run

	conns.Schedule
	due         time.Time // earliest time for the next dial
	failedAt    time.Time // time of the last failed dial
	repairs     int       // successful repair dials
	repairDue   time.Time // earliest time for the next repair dial
	dialing     bool
	repairing   bool // the current dial is for partition repair
	replacement bool // the current dial replaces a connection left by a lookup: see droppable

	asked      bool      // already asked in this pass over the neighbours
	served     time.Time // rate limiter state for its requests: see serve
	informedAt time.Time // when it last got a complete answer
	shed       bool      // its connection was closed because this host was full
}

// addrs returns the addresses at which c can be dialled.
func (c *candidate) addrs() []ma.Multiaddr {
	all := distinct(c.worked, c.signed, c.unsigned)
	return all[:min(len(all), 2*maxCandidateAddrs)] // as many as the peer cache holds
}

func (c *candidate) seat() seat { return seat{c.id, c.group} }

// credible reports whether c may enter a view: some node was connected to it recently, and after the last failed dial.
func (c *candidate) credible(now time.Time) bool {
	return !c.departed && now.Sub(c.heard) <= staleAfter && (c.Failures == 0 || c.heard.After(c.failedAt))
}

// forgotten reports whether no peer has mentioned c for forgetAfter.
func (c *candidate) forgotten(now time.Time) bool { return now.Sub(c.mentioned) > forgetAfter }

// link is how a peer is connected to this node.
type link int

const (
	disconnected link = iota
	inbound           // it connected to this node
	outbound          // this node connected to it
)

// links returns how a peer is currently connected.
type links func(peer.ID) link

// candidates is the bounded table of peers that may become neighbours. It includes the view: a random sample of the
// network, from which neighbours are chosen and which is advertised to others. It has no clock and no lock, and is
// owned by one goroutine.
type candidates struct {
	dialsFirst func(self, other peer.ID) bool

	self    peer.ID
	limit   int           // maximum number of peers; at least viewSize + sampleCount
	choices int           // how many neighbours this node chooses itself
	stay    time.Duration // how long inbound peers may stay while this host is full
	rng     *rand.Rand
	byPeer  map[peer.ID]*candidate
	order   []*candidate // the values of byPeer, sorted by peer id
	view    *view

	evicted   uint64    // candidates evicted to make space for others
	compacted time.Time // see compact
}

func newCandidates(self peer.ID, cfg Config, rng *rand.Rand) *candidates {
	return &candidates{
		dialsFirst: dialsFirst,
		self:       self, limit: cfg.Candidates, choices: (cfg.Target + 1) / 2, stay: cfg.Stay, rng: rng,
		byPeer: make(map[peer.ID]*candidate), view: newView(rng),
	}
}

// offer adds info, or its new addresses, best first. A known candidate keeps its backoff, because a mention does not
// prove that it is reachable. The view is not affected: it learns of peers only by push and pull.
func (t *candidates) offer(info peer.AddrInfo, now time.Time) {
	c := t.entry(info.ID, now)
	unsigned := distinct(ma.FilterAddrs(info.Addrs, storable), c.unsigned)
	c.unsigned = unsigned[:min(len(unsigned), maxCandidateAddrs)]
	t.setGroup(c, groupOf(c.addrs()...), false)
}

// entry returns the candidate for id, creating it if necessary, and records that it was mentioned at now.
func (t *candidates) entry(id peer.ID, now time.Time) *candidate {
	c := t.byPeer[id]
	if c == nil {
		if len(t.byPeer) >= t.limit {
			t.evict()
		}
		c = &candidate{id: id, due: now.Add(t.yield(t.dialsFirst(t.self, id)))}
		t.byPeer[id], t.order = c, slices.Insert(t.order, t.position(id), c)
	}
	c.mentioned = now
	return c
}

// setGroup records that c is in group. seen means that a connection proves this, which an address alone does not.
func (t *candidates) setGroup(c *candidate, group string, seen bool) {
	if c.group == group || c.ours && !seen {
		return
	}
	c.group, c.ours = group, seen
	if t.view.regroup(c.seat()) {
		t.resample()
	}
}

// resample feeds the empty samplers all peers that the view has observed and that may be alive.
func (t *candidates) resample() {
	var seats []seat
	for _, c := range t.order {
		if c.Failures == 0 && !c.departed && (c.ours || c.record != nil) {
			seats = append(seats, c.seat())
		}
	}
	t.view.refill(seats)
}

// noteRecord stores a verified record, unless it is not newer than the stored one.
func (t *candidates) noteRecord(r signedRecord, now time.Time) *candidate {
	c := t.entry(r.id, now)
	if c.record == nil || r.seq > c.seq {
		c.record, c.seq, c.signed = r.bytes, r.seq, r.addrs[:min(len(r.addrs), maxCandidateAddrs)]
	}
	t.setGroup(c, groupOf(c.addrs()...), false)
	return c
}

// met records that id is connected, with a remote address in the given network group.
func (t *candidates) met(id peer.ID, group string, now time.Time) *candidate {
	c := t.entry(id, now)
	if c.Since.IsZero() {
		c.departed = false
	}
	c.heard = now
	c.Connected(now)
	t.setGroup(c, group, true)
	c.ours = true
	t.view.observe(c.seat())
	return c
}

// reached records the addresses that have led to id, if it is a candidate.
func (t *candidates) reached(id peer.ID, worked []ma.Multiaddr) {
	if c := t.byPeer[id]; c != nil && len(worked) > 0 {
		c.worked = worked
	}
}

// retrySoon ends the candidates' backoffs, because this machine's network has changed. That change may be why a dial has failed,
// or why a connection has ended early.
func (t *candidates) retrySoon(now time.Time) {
	for _, c := range t.order {
		if backsOff := c.Failures > 0 || c.ShortConns > 0; backsOff && !c.dialing {
			c.due = minTime(c.due, now.Add(t.random(yield)))
		}
	}
}

// pushed records that the connected peer c opened an exchange.
func (t *candidates) pushed(c *candidate) { t.view.push(c.seat()) }

// informed records that id has got the answer to its exchange.
func (t *candidates) informed(id peer.ID, now time.Time) {
	if c := t.byPeer[id]; c != nil {
		c.informedAt = now
	}
}

// pulled records that a peer asked by this node offered cs.
func (t *candidates) pulled(cs []*candidate, now time.Time) {
	var seats []seat
	for _, c := range cs {
		if c.credible(now) {
			t.view.observe(c.seat())
			seats = append(seats, c.seat())
		}
	}
	t.view.pull(seats)
}

// hear records a peer's report that c was alive at the given time. If that is after the last failed dial, c gets one
// more dial; a new failure is later than the report.
func (t *candidates) hear(c *candidate, at, now time.Time) {
	if !at.After(c.heard) {
		return
	}
	c.heard = at
	if c.Failures > 0 && at.After(c.failedAt) && !c.dialing {
		c.due = minTime(c.due, now.Add(t.random(yield)))
	}
}

// lost records that the neighbour info disconnected at now.
func (t *candidates) lost(info peer.AddrInfo, now time.Time) {
	t.offer(info, now)
	c := t.byPeer[info.ID]
	c.lostAt, c.heard = now, now
	c.lostChosen, c.chosen, c.chosenAt = c.lostChosen || c.chosen, false, time.Time{}
	c.due = now.Add(t.yield(t.self < info.ID)) // both notice the loss at once, so all releases must agree on this order
	if delay := c.Lost(t.backoff(), now); delay > 0 {
		c.due = now.Add(delay)
	}
}

// lostLast records that the peer id, which has just been lost, was this node's last neighbour. The cause may be that this machine has
// changed networks, and the others would declare it dead during a backoff. So the backoff begins only with the second short connection.
func (t *candidates) lostLast(id peer.ID, now time.Time) {
	if c := t.byPeer[id]; c.ShortConns == 1 {
		c.due = now.Add(t.yield(t.self < id))
	}
}

// left records that id no longer takes part in this network, connected or not, and reports whether it did before. The
// candidate is kept: a node that shuts down announces this before its connections close, and may restart.
func (t *candidates) left(id peer.ID, now time.Time) bool {
	c := t.byPeer[id]
	if c == nil || !c.ours {
		return false
	}
	c.lostChosen = c.lostChosen || c.chosen
	c.ours, c.chosen, c.chosenAt = false, false, time.Time{}
	c.mentioned, c.lostAt, c.heard, c.Since = now, now, time.Time{}, time.Time{}
	if t.view.drop(id) {
		t.resample()
	}
	return true
}

// setDeparted records that id has said goodbye, or that it is running again.
func (t *candidates) setDeparted(id peer.ID, departed bool, now time.Time) {
	if !departed && t.byPeer[id] == nil {
		return
	}
	t.entry(id, now).departed = departed // its addresses may be offered later
	if departed && t.view.drop(id) {
		t.resample()
	}
}

// forget drops the candidates that no peer has mentioned for forgetAfter, except those in the peer cache: during a
// partition no peer mentions the nodes on the other side.
func (t *candidates) forget(now time.Time, links links) {
	kept := map[peer.ID]bool{}
	for _, r := range t.remembered(now, links) {
		kept[r.Info.ID] = true
	}
	for _, c := range t.sorted() {
		if !kept[c.id] && !c.dialing && c.forgotten(now) && links(c.id) == disconnected {
			t.remove(c)
		}
	}
}

func (t *candidates) remove(c *candidate) {
	i := t.position(c.id)
	t.order = slices.Delete(t.order, i, i+1)
	delete(t.byPeer, c.id)
	if t.view.drop(c.id) {
		t.resample()
	}
}

// evict removes one candidate. It picks the least useful kind, within that the largest group, and within that the
// candidate that was lost or failed longest ago, breaking ties at random. Neither a flood of identities nor one prefix
// with many nodes can therefore displace proven peers or the view.
func (t *candidates) evict() {
	all := t.sorted()
	t.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	groups := map[string]int{}
	for _, c := range all {
		groups[c.group]++
	}
	t.evicted++
	t.remove(slices.MinFunc(all, func(a, b *candidate) int {
		return cmp.Or(cmp.Compare(t.worth(a), t.worth(b)), cmp.Compare(groups[b.group], groups[a.group]),
			a.lostAt.Compare(b.lostAt), a.failedAt.Compare(b.failedAt))
	}))
}

// worth ranks a candidate for eviction. Lower values are less useful.
func (t *candidates) worth(c *candidate) int {
	switch {
	case c.dialing || c.chosen:
		return 5
	case c.proven:
		return 4
	case t.view.has(c.id):
		return 3
	case c.departed:
		return 0
	case !c.lostAt.IsZero():
		return 2
	case c.Failures == 0:
		return 1
	}
	return 0
}

func (t *candidates) random(d time.Duration) time.Duration {
	return time.Duration(t.rng.Int64N(int64(d) + 1))
}

// sorted returns a copy of the list of candidates. It is sorted by peer id, so that the same seed makes the same choices.
func (t *candidates) sorted() []*candidate { return slices.Clone(t.order) }

// position returns the index in order at which id is, or belongs.
func (t *candidates) position(id peer.ID) int {
	i, _ := slices.BinarySearchFunc(t.order, id, func(c *candidate, id peer.ID) int { return cmp.Compare(c.id, id) })
	return i
}

// distinct concatenates lists of addresses, keeping the first occurrence of each.
func distinct(lists ...[]ma.Multiaddr) []ma.Multiaddr {
	var all []ma.Multiaddr
	for _, list := range lists {
		for _, a := range list {
			if !ma.Contains(all, a) {
				all = append(all, a)
			}
		}
	}
	return all
}

func minTime(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
