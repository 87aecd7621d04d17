// This file chooses the nodes that a follower or reader wants while no connected member is current. Package conns dials them, with
// its backoff, until the follower is served again.

package replica

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// All are guesses.
const (
	maxKnown     = 8 // nodes whose addresses are remembered, besides Config.Peers
	maxGuesses   = 4 // other peers that are dialled at a time
	dialsInRound = 3 // known nodes that one round begins to dial

	maxNamedFailures = 6 // addresses in Contact.Failure

	redialMin   = 250 * time.Millisecond
	redialMax   = 1500 * time.Millisecond // so that a node that returns is found within 2 s
	redialSpare = 30 * time.Second        // the longest delay for a node that keeps closing the connection
)

// knownRecord names the known nodes among the local records of the store.
const knownRecord = "known-nodes"

// target is a peer that may be dialled.
type target struct {
	info   peer.AddrInfo
	given  []multiaddr.Multiaddr // its addresses in Config.Peers, which are never dropped
	chosen bool                  // the application has given it, or has connected to it first; it is never dropped
	stop   context.CancelFunc    // nil unless it is being dialled
	dialer *bootstrap.Dialer     // the latest one; may be nil
}

func (t *target) stopDialling() {
	if t.stop != nil {
		t.stop()
		t.stop = nil
	}
}

// targets lists the oldest first.
type targets []*target

func (ts targets) find(p peer.ID) *target {
	if i := slices.IndexFunc(ts, func(t *target) bool { return t.info.ID == p }); i >= 0 {
		return ts[i]
	}
	return nil
}

func (ts *targets) remove(t *target) {
	t.stopDialling()
	*ts = slices.DeleteFunc(*ts, func(other *target) bool { return other == t })
}

// add appends t, and drops the oldest target if more than limit are not chosen.
func (ts *targets) add(t *target, limit int) {
	*ts = append(*ts, t)
	if others := slices.DeleteFunc(slices.Clone(*ts), func(t *target) bool { return t.chosen }); len(others) > limit {
		ts.remove(others[0])
	}
}

// redialer holds the peers that a follower dials.
type redialer struct {
	known   targets // Config.Peers, and the nodes that this or an earlier process has met or been referred to
	guesses targets // members from the state, and peers that the application has tried to reach

	metNode bool      // this process has been connected to a node of the network
	next    time.Time // the earliest time of the next round; zero before the first
	since   time.Time // when the outage began; zero while the follower is served
	slow    bool      // see fastRedialFor
	stored  []byte    // the knownRecord
	failure string    // why the latest dial or sync has failed
}

// remember records the present addresses of a node, and keeps its names.
func (d *redialer) remember(node peer.AddrInfo) *target {
	t := d.known.find(node.ID)
	if t == nil {
		t = &target{}
		d.known.add(t, maxKnown)
	}
	t.info = peer.AddrInfo{ID: node.ID, Addrs: multiaddr.Unique(slices.Concat(node.Addrs, t.given, namesAmong(t.info.Addrs)))}
	return t
}

// endOutage stops all dialers, so that the next outage begins without a backoff.
func (d *redialer) endOutage(now time.Time) {
	for _, t := range slices.Concat(d.known, d.guesses) {
		t.stopDialling()
	}
	if d.slow {
		d.next = now
	}
	d.guesses, d.since, d.slow = nil, time.Time{}, false
}

// latestFailure returns why the nodes that are being dialled cannot be reached, or else why the latest sync has failed.
func (d *redialer) latestFailure() string {
	var causes []string
	for _, t := range d.known {
		if t.stop == nil || t.dialer == nil {
			continue
		}
		for addr, cause := range t.dialer.State().Failures {
			causes = append(causes, addr+": "+cause)
		}
	}
	if len(causes) > 0 {
		slices.Sort(causes)
		d.failure = strings.Join(causes[:min(len(causes), maxNamedFailures)], "; ")
	}
	return d.failure
}

// loadKnown begins with Config.Peers and the nodes that an earlier process has stored.
func (t *loop) loadKnown() {
	d := &t.redial
	for _, given := range t.r.cfg.Peers {
		if same := d.known.find(given.ID); same != nil && given.ID != "" {
			given.Addrs = slices.Concat(same.given, given.Addrs)
			d.known.remove(same)
		}
		d.known = append(d.known, &target{info: given, given: given.Addrs, chosen: true})
	}
	t.rng.Shuffle(len(d.known), func(i, j int) { d.known[i], d.known[j] = d.known[j], d.known[i] }) // spreads the load
	d.stored, _ = t.view.Disk.Record(knownRecord)
	for _, node := range decodeKnown(d.stored) {
		d.remember(node)
	}
}

// decodeKnown returns the nodes in a knownRecord. A damaged record is treated like a missing one.
func decodeKnown(record []byte) (nodes []peer.AddrInfo) {
	if json.Unmarshal(record, &nodes) != nil {
		return nil
	}
	return nodes
}

// saveKnown stores the known nodes if they have changed. The next call retries a failure.
func (t *loop) saveKnown() {
	if t.r.store == nil {
		return
	}
	var nodes []peer.AddrInfo
	for _, known := range t.redial.known {
		if known.info.ID != "" {
			nodes = append(nodes, known.info)
		}
	}
	record, err := json.Marshal(nodes)
	if err == nil && !bytes.Equal(record, t.redial.stored) && t.holder.Disk.SetRecord(knownRecord, record) == nil {
		t.redial.stored = record
	}
}

// rememberNode records the addresses of the node p. The peerstore would drop them soon after a disconnection.
func (t *loop) rememberNode(p peer.ID) {
	h := t.r.host
	node := peer.AddrInfo{ID: p, Addrs: slices.Concat(t.r.dialled.of(p), h.Peerstore().Addrs(p))}
	for _, c := range h.Network().ConnsToPeer(p) {
		if c.Stat().Direction == network.DirOutbound {
			node.Addrs = append(node.Addrs, c.RemoteMultiaddr()) // the node may not advertise the address that reaches it
		}
	}
	if known := t.redial.remember(node); !t.redial.metNode {
		known.chosen, t.redial.metNode = true, true
	}
}

// redials reports whether this node looks for a member to follow by itself.
func (t *loop) redials() bool {
	return t.r.follows || (t.view.MayRead() && len(t.redial.known) > 0)
}

// maintainConnection dials other members while the connected ones cannot make a topic current.
func (t *loop) maintainConnection(now time.Time) {
	d := &t.redial
	if !t.redials() {
		d.endOutage(now) // a reader may have become a member
		return
	}
	unserved := t.holder.CheckSources(now)
	if len(unserved) == 0 || t.feed.fetching {
		d.endOutage(now)
		t.saveKnown()
		return
	}
	if d.since.IsZero() {
		d.since = now
	}
	if !now.Before(d.next) {
		t.dialRound(unserved[t.rng.IntN(len(unserved))], now)
	}
}

// dialRound begins to dial some more peers that may hold topic.
func (t *loop) dialRound(topic string, now time.Time) {
	d := &t.redial
	if !d.slow && now.Sub(d.since) > fastRedialFor && detectsBlackHoles(t.r.bare) {
		d.slow = true
		for _, target := range slices.Concat(d.known, d.guesses) {
			if target.stop != nil {
				target.stopDialling()
				t.startDialling(target)
			}
		}
	}
	count := dialsInRound
	if isFirst := d.next.IsZero() && !d.metNode; isFirst && len(d.known) > 0 {
		count = 1 // one node is enough, and each connection takes a reader's slot
	} else {
		t.guessMember(topic)
	}
	if d.next = now.Add(policy.MaintainEvery / 2); d.slow {
		d.next = now.Add(slowRedial)
	}
	t.guessFromPeerstore()
	t.linkLateMembers()
	for _, known := range d.known {
		if known.stop == nil && count > 0 {
			t.startDialling(known)
			count--
		}
	}
}

// redialAtOnce ends the backoff after a transfer that has made progress, because a relay may have cut it.
func (t *loop) redialAtOnce() {
	now := time.Now()
	t.redial.endOutage(now)
	t.redial.next = now
	t.maintainConnection(now)
}

// guessMember dials a holder of topic at the addresses that it has published.
func (t *loop) guessMember(topic string) {
	if t.view.IsRefused() {
		return // all members have the same list
	}
	members := t.view.Members().State
	holders := slices.DeleteFunc(slices.Clone(members.Items()), func(m wire.Item) bool {
		if d, _, _ := members.Digest(m.Owner); d.Status == wire.Leaving || m.Owner == t.r.self {
			return true
		}
		p := PeerOf(m.Owner)
		return t.r.isConnected(p) || t.redial.guesses.find(p) != nil || t.view.Lists.Lacks(m.Owner, topic)
	})
	for _, member := range holder.Sample(t.rng, holders, maxGuesses/2) {
		if p := t.dialTarget(member.Owner); t.redial.known.find(p) == nil { // otherwise its dialer now has these addresses too
			t.guess(p)
		}
	}
}

// guessFromPeerstore dials the peers that the host has addresses of but has never reached, as after a failed Connect. It
// leaves alone a host that has many, for example from a DHT.
func (t *loop) guessFromPeerstore() {
	if !t.r.follows || t.redial.metNode || len(t.r.cfg.Peers) > 0 {
		return
	}
	unreached := slices.DeleteFunc(t.r.host.Peerstore().PeersWithAddrs(), func(p peer.ID) bool {
		return p == t.r.host.ID() || t.r.isIdentified(p) || t.redial.known.find(p) != nil
	})
	if len(unreached) > maxGuesses {
		return
	}
	for _, p := range unreached {
		if t.redial.guesses.find(p) == nil {
			t.guess(p)
		}
	}
}

// guess dials p at its addresses in the peerstore.
func (t *loop) guess(p peer.ID) {
	if guess := (&target{info: t.r.host.Peerstore().PeerInfo(p)}); len(guess.info.Addrs) > 0 {
		t.redial.guesses.add(guess, maxGuesses)
		t.startDialling(guess)
	}
}

// dropGuess stops dialling a peer that has turned out not to be a node.
func (t *loop) dropGuess(p peer.ID) {
	if guess := t.redial.guesses.find(p); guess != nil && t.r.isIdentified(p) {
		t.redial.guesses.remove(guess)
	}
}

func (r *Replica) isIdentified(p peer.ID) bool {
	protocols, _ := r.host.Peerstore().GetProtocols(p) // none if p is unknown
	return len(protocols) > 0
}

func (t *loop) startDialling(target *target) {
	cfg := bootstrap.DefaultConfig()
	cfg.Addrs, cfg.Resolver, cfg.Logger = []peer.AddrInfo{target.info}, hostResolves{}, t.r.log
	cfg.MinBackoff, cfg.MaxBackoff, cfg.SpareBackoff = redialMin, redialMax, redialSpare
	if t.redial.slow && mayBePublic(target.info) {
		cfg.MinBackoff, cfg.MaxBackoff = slowRedial, slowRedial
	}
	cfg.Enough = func() bool { return true } // selects SpareBackoff for a node that is full or refuses this host
	cfg.Reason = conns.Source
	ctx, stop := context.WithCancel(t.tasks.ctx)
	dialer, err := bootstrap.New(t.r.bare, cfg)
	if target.stop, target.dialer = stop, dialer; err != nil {
		t.r.log.Warn("cannot dial a node", "peer", target.info.ID, "error", err)
		return
	}
	t.tasks.spawn(func(context.Context) { _ = dialer.Run(ctx) })
}
