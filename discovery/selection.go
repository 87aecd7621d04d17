// This file holds the selection of neighbours: which candidates to dial, keep and drop.

package discovery

import (
	"cmp"
	"crypto/sha256"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/discovery/conns"
)

const (
	// Of two nodes that may dial each other, one waits between yield and twice that for the other node's dial.
	yield = time.Second

	dialRetry    = 5 * time.Second // initial backoff after a failed dial; doubles up to maxDialRetry
	maxDialRetry = 10 * time.Minute

	// A neighbour that was lost less than eagerFor ago is redialled at least every lostRetry. The cause may be a
	// network outage, which tends to end within minutes or to last long. Both are guesses; a failed dial costs about 8
	// KB.
	eagerFor  = 3 * time.Minute
	lostRetry = 8 * time.Second

	// repairRetry is the backoff for a lost neighbour after a repair dial has reached it; it doubles each time. A
	// reachable peer shows that the connection was trimmed, for example by a connection manager, and that there was no
	// partition.
	repairRetry    = 10 * time.Minute
	maxRepairRetry = 24 * time.Hour

	// reserved is the number of neighbour slots kept for proven peers, as long as any are reachable. An attacker that
	// fills the view and the table with its own identities cannot take these slots. Bootstrap peers are in addition to
	// them. A peer is proven if it has been chosen for provenAfter, or in an earlier run. Both are guesses.
	reserved    = 2
	provenAfter = 10 * time.Minute

	// dropAfter is the minimum age at which an unused connection is closed. One lookup may be followed by another, and
	// gossipsub and the beat streams take a few seconds to select their peers.
	dropAfter = 30 * time.Second

	// repairProven out of 4 repair dials go to proven peers, because an attacker can create any number of short-lived
	// others.
	repairProven = 3
	// One in departedEvery repair dials goes to a former neighbour that has said goodbye, as do all while none is lost.
	departedEvery = 8
)

// choose returns candidates to dial and marks them as being dialled. It takes missing candidates, or the number of
// chosen neighbours that are lacking if that is more. It adds proven peers for the reserved slots, and peers of further
// groups if the chosen ones span too few. Outbound neighbours that another component dialled are chosen without a new
// dial.
func (t *candidates) choose(missing int, now time.Time, links links) []peer.AddrInfo {
	slots := reserved
	for _, c := range t.order {
		c.proven = c.proven || c.chosen && now.Sub(c.chosenAt) >= provenAfter
		if c.proven && (c.chosen || c.dialing) {
			slots--
		}
	}
	t.adopt(now, links)
	t.release(2*t.choices, func(*candidate) bool { return true })
	taken := t.next(slots, now, links, func(c *candidate) bool { return c.proven })
	n := max(missing-len(taken), t.choices-t.chosen())
	taken = append(taken, t.next(n, now, links, func(*candidate) bool { return true })...)
	groups := t.groups()
	return append(taken, t.next(t.choices-len(groups), now, links, func(c *candidate) bool {
		return groups[c.group] == 0 && t.untried(c, now)
	})...)
}

// groups counts the chosen neighbours, and those being dialled, by group.
func (t *candidates) groups() map[string]int {
	groups := map[string]int{}
	for _, c := range t.order {
		if c.chosen || c.dialing {
			groups[c.group]++
		}
	}
	return groups
}

// release unchooses neighbours, at random from the largest groups, while more than most are chosen. They stay connected
// until droppable returns them.
func (t *candidates) release(most int, fit func(*candidate) bool) {
	for t.chosen() > most {
		groups := t.groups()
		var open []*candidate
		for _, c := range t.order {
			if !c.chosen || !fit(c) {
				continue
			}
			if len(open) > 0 && groups[c.group] > groups[open[0].group] {
				open = nil
			}
			if len(open) == 0 || groups[c.group] == groups[open[0].group] {
				open = append(open, c)
			}
		}
		if len(open) == 0 {
			return
		}
		open[t.rng.IntN(len(open))].chosen = false
	}
}

// droppable returns up to n peers whose connections this node opened and no longer needs: first those left by lookups,
// then formerly chosen ones. Only the opener knows what a connection is for, so inbound connections are left to the
// connection manager. used reports whether another component on the host needs a peer.
//
// All lookups end at the same few nodes, which would become hubs if every node kept them to have enough neighbours. If
// such a connection has to stay, instead holds a peer from the view to dial as its replacement, marked as being
// dialled. The replacement does not count as chosen, because it would displace a proven peer.
func (t *candidates) droppable(n int, now time.Time, links links, used func(peer.ID) bool) (drop []peer.ID, instead []peer.AddrInfo) {
	t.release(t.choices, func(c *candidate) bool { return now.Sub(c.chosenAt) >= provenAfter })
	idle := slices.DeleteFunc(t.sorted(), func(c *candidate) bool {
		return !c.ours || c.chosen || c.dialing || links(c.id) != outbound || used(c.id)
	})
	t.rng.Shuffle(len(idle), func(i, j int) { idle[i], idle[j] = idle[j], idle[i] })
	slices.SortStableFunc(idle, func(a, b *candidate) int { return number(b.leftOver()) - number(a.leftOver()) })
	n = max(0, min(n, len(idle)))
	old := func(c *candidate) bool { return now.Sub(c.Since) >= dropAfter }
	for _, c := range idle[:n] {
		if old(c) {
			drop = append(drop, c.id)
		}
	}
	if slices.ContainsFunc(idle[n:], func(c *candidate) bool { return c.leftOver() && old(c) }) {
		instead = t.next(1, now, links, func(c *candidate) bool { return t.untried(c, now) })
		for _, info := range instead {
			t.byPeer[info.ID].replacement = true
		}
	}
	return drop, instead
}

// leftOver reports whether c was neither chosen nor dialled as a replacement. Such a connection is usually left from a
// lookup.
func (c *candidate) leftOver() bool { return c.chosenAt.IsZero() }

// untried reports whether c may be dialled although no neighbour is missing: it is in the view, and has neither failed
// nor recently disconnected.
func (t *candidates) untried(c *candidate, now time.Time) bool {
	return c.Failures == 0 && now.Sub(c.lostAt) >= repairRetry && t.view.has(c.id)
}

// satisfied reports whether this node has chosen enough neighbours.
func (t *candidates) satisfied() bool { return t.chosen() >= t.choices }

// chosen counts the neighbours that this node chose, and the candidates being dialled.
func (t *candidates) chosen() int {
	n := 0
	for _, c := range t.order {
		if c.chosen || c.dialing {
			n++
		}
	}
	return n
}

// adopt marks existing outbound neighbours as chosen while there are too few chosen ones, or they span too few groups.
func (t *candidates) adopt(now time.Time, links links) {
	groups := t.groups()
	lacking := t.choices - t.chosen()
	if lacking <= 0 && len(groups) >= t.choices {
		return
	}
	var open []*candidate
	for _, c := range t.order {
		if c.ours && !c.chosen && !c.dialing && links(c.id) == outbound {
			open = append(open, c)
		}
	}
	for _, c := range t.best(open, len(open)) {
		if lacking > 0 || groups[c.group] == 0 && len(groups) < t.choices {
			c.chosen, c.chosenAt = true, now
			groups[c.group]++
			lacking--
		}
	}
}

// next takes up to n disconnected candidates that are due and satisfy fit. Forgotten and departed ones are left to repair.
func (t *candidates) next(n int, now time.Time, links links, fit func(*candidate) bool) []peer.AddrInfo {
	if n <= 0 {
		return nil
	}
	due := slices.DeleteFunc(t.eligible(now, links), func(c *candidate) bool { return c.due.After(now) || !fit(c) })
	return t.take(t.best(due, n))
}

// eligible returns the candidates that may be dialled for a missing neighbour once they are due. A departed one dials by itself when it
// returns. But it may be unable to reach this node, so a node that is alone keeps dialling those that it had chosen.
func (t *candidates) eligible(now time.Time, links links) []*candidate {
	alone := t.alone(links)
	return slices.DeleteFunc(t.sorted(), func(c *candidate) bool {
		awaited := alone && c.lostChosen
		return c.departed && !awaited || c.forgotten(now) || !c.dialable(links)
	})
}

func (t *candidates) alone(links links) bool {
	return !slices.ContainsFunc(t.order, func(c *candidate) bool { return links(c.id) != disconnected })
}

// dialable reports whether c has an address and is neither connected nor being dialled. It ignores the backoff.
func (c *candidate) dialable(links links) bool {
	return !c.dialing && len(c.signed)+len(c.unsigned) > 0 && links(c.id) == disconnected
}

// best picks up to n candidates, one at a time. It prefers the groups with the fewest chosen neighbours, then the
// fewest failures, then members of the view, and breaks ties at random.
func (t *candidates) best(from []*candidate, n int) []*candidate {
	t.rng.Shuffle(len(from), func(i, j int) { from[i], from[j] = from[j], from[i] })
	groups := t.groups()
	rank := func(c *candidate) [3]int { return [3]int{groups[c.group], c.Failures, number(!t.view.has(c.id))} }
	var picked []*candidate
	for len(picked) < n && len(from) > 0 {
		i, least := 0, rank(from[0])
		for j, c := range from[1:] {
			if r := rank(c); slices.Compare(r[:], least[:]) < 0 {
				i, least = j+1, r
			}
		}
		picked = append(picked, from[i])
		groups[from[i].group]++
		from = slices.Delete(from, i, i+1)
	}
	return picked
}

func number(b bool) int {
	if b {
		return 1
	}
	return 0
}

// repair picks one lost chosen neighbour at random for a partition repair dial, ignoring its dial backoff. Lost inbound
// neighbours are expected to redial this node; if they do not, they closed the connection on purpose. A node without
// any connection tries those too, once nothing else dials them.
func (t *candidates) repair(now time.Time, links links) []peer.AddrInfo {
	var proven, others, departed []*candidate
	alone := t.alone(links)
	for _, c := range t.order {
		switch {
		case c.departed:
			if !c.lostAt.IsZero() && !c.due.After(now) && c.dialable(links) {
				departed = append(departed, c)
			}
		case !c.lostChosen && !(alone && c.forgotten(now)) || c.repairDue.After(now) || !c.dialable(links):
		case c.proven:
			proven = append(proven, c)
		default:
			others = append(others, c)
		}
	}
	lost := others
	if len(proven) > 0 && (len(others) == 0 || t.rng.IntN(4) < repairProven) {
		lost = proven
	}
	if len(departed) > 0 && (len(lost) == 0 || t.rng.IntN(departedEvery) == 0) {
		lost = []*candidate{slices.MinFunc(departed, likelierToReturn)}
	}
	if len(lost) == 0 {
		return nil
	}
	c := lost[t.rng.IntN(len(lost))]
	c.repairing = true
	return t.take([]*candidate{c})
}

// likelierToReturn orders departed peers: long-standing neighbours first, and then those that were dialled least and left last.
func likelierToReturn(a, b *candidate) int {
	return cmp.Or(number(b.proven)-number(a.proven), a.Failures-b.Failures, b.lostAt.Compare(a.lostAt))
}

func (t *candidates) take(cs []*candidate) []peer.AddrInfo {
	infos := make([]peer.AddrInfo, 0, len(cs))
	for _, c := range cs {
		c.dialing = true
		infos = append(infos, peer.AddrInfo{ID: c.id, Addrs: c.addrs()})
	}
	return infos
}

// dialed records the result of a dial of id. ours means that the peer supports a protocol of this network. If it is
// false the dial counts as failed, unless met is called later.
func (t *candidates) dialed(id peer.ID, ok, ours bool, now time.Time) {
	c := t.byPeer[id]
	if c == nil {
		return
	}
	ok = ok && ours
	repaired, replacement := c.repairing && ok, c.replacement
	c.dialing, c.repairing, c.replacement = false, false, false
	if repaired {
		c.repairDue = now.Add(min(repairRetry<<min(c.repairs, 16), maxRepairRetry))
		c.repairs++
	}
	if ok {
		c.Failures, c.mentioned = 0, now
		c.lostChosen = false
		if !c.chosen { // also after a repair dial: this may be the only link between two parts of the network
			c.chosen, c.chosenAt = !replacement, now
		}
		return
	}
	c.failedAt = now
	retry := c.Failed(t.backoff())
	if !c.lostAt.IsZero() && now.Sub(c.lostAt) < eagerFor {
		retry = min(retry, lostRetry/2+t.random(lostRetry/2))
	}
	c.due = now.Add(retry)
	if t.view.drop(id) {
		t.resample()
	}
}

func (t *candidates) backoff() conns.Backoff {
	return conns.Backoff{First: dialRetry, Most: maxDialRetry, Int64N: t.rng.Int64N}
}

// wake returns when next may find a disconnected candidate. ok is false if there is none.
func (t *candidates) wake(now time.Time, links links) (at time.Time, ok bool) {
	for _, c := range t.eligible(now, links) {
		if !ok || c.due.Before(at) {
			at, ok = c.due, true
		}
	}
	return at, ok
}

// dialsFirst reports whether self dials a peer that it has just found without waiting. It holds for exactly one node of each pair, and
// for each node with about half of its peers. By the order of the IDs, the largest ones would be dialled by all and become hubs.
func dialsFirst(self, other peer.ID) bool {
	odd := sha256.Sum256([]byte(min(self, other) + max(self, other)))[0]&1 == 1
	return odd == (self < other)
}

// yield returns how long this node waits for a peer's dial: not at all if it is first.
func (t *candidates) yield(first bool) time.Duration {
	if first {
		return 0
	}
	return yield + t.random(yield)
}

// keep returns the chosen neighbours, which must not be trimmed.
func (t *candidates) keep() []peer.ID {
	var ids []peer.ID
	for _, c := range t.order {
		if c.chosen {
			ids = append(ids, c.id)
		}
	}
	return ids
}
