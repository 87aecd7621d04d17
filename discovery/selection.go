package discovery

import (
	"cmp"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

const (
	// The larger peer id waits this long, and as much again at random, for the smaller one's dial.
	yield = time.Second

	dialRetry    = 5 * time.Second // first pause after a dial in vain; it doubles up to maxDialRetry
	maxDialRetry = 10 * time.Minute

	// A neighbour that was lost less than eagerFor ago is tried every lostRetry at the latest: it may have been the network
	// between, and that comes back within minutes or not soon. Guesses; a dial in vain costs about 8 KB.
	eagerFor  = 3 * time.Minute
	lostRetry = 8 * time.Second

	// mendRetry is how long a lost neighbour is left alone once mending reached it; it doubles each time. That it could be
	// reached says that someone let the connection go, as connection managers do, and that no network fell apart.
	mendRetry    = 10 * time.Minute
	maxMendRetry = 24 * time.Hour

	// reserved is how many neighbours are to be proven ones, as long as some can be reached: whoever fills the view and the
	// table with its own finds these places taken. Bootstrap peers have theirs beside them. Proven is who was chosen for
	// provenAfter, or in an earlier run. Guesses.
	reserved    = 2
	provenAfter = 10 * time.Minute

	// spareAfter is how old a connection is before it is closed because nothing needs it: a look-up may be followed by another,
	// and gossipsub and beats take a few seconds to choose whom they use.
	spareAfter = 30 * time.Second

	// mendProven of 4 mends are for a proven peer: others, who only came and went, may be as many as anyone likes.
	mendProven = 3
)

// choose takes candidates to dial and marks them as being dialled: missing of them, or as many as are lacking of this
// node's own choice if that is more; and beyond these, proven ones for their places, and some of further groups when the
// chosen ones are of few. Outbound neighbours that something else dialled are chosen without another dial.
func (t *candidates) choose(missing int, now time.Time, links links) []peer.AddrInfo {
	places := reserved
	for _, c := range t.byPeer {
		c.proven = c.proven || c.chosen && now.Sub(c.chosenAt) >= provenAfter
		if c.proven && (c.chosen || c.dialing) {
			places--
		}
	}
	t.adopt(now, links)
	t.release(2*t.choices, func(*candidate) bool { return true })
	taken := t.next(places, now, links, func(c *candidate) bool { return c.proven })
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
	for _, c := range t.byPeer {
		if c.chosen || c.dialing {
			groups[c.group]++
		}
	}
	return groups
}

// release gives up the choice of neighbours of the largest groups, of these at random, while more than most are chosen. They
// stay connected until spare names them.
func (t *candidates) release(most int, fit func(*candidate) bool) {
	for t.chosen() > most {
		groups := t.groups()
		var open []*candidate
		for _, c := range t.sorted() {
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

// spare are up to n peers whose connections this node opened and can do without: first those that look-ups have left, then earlier
// choices. Who opened a connection knows what it is for, so nobody closes those of others, but for the connection manager. used says
// whether something else on the host needs a peer.
//
// Everybody's look-ups end at the same few nodes, which would become hubs if each kept them to have enough neighbours. So where one
// of them has to stay, instead is a peer of the view to dial in its place, marked as being dialled. It does not count as chosen then:
// it would displace a proven one.
func (t *candidates) spare(n int, now time.Time, links links, used func(peer.ID) bool) (spare []peer.ID, instead []peer.AddrInfo) {
	t.release(t.choices, func(c *candidate) bool { return now.Sub(c.chosenAt) >= provenAfter })
	idle := slices.DeleteFunc(t.sorted(), func(c *candidate) bool {
		return !c.ours || c.chosen || c.dialing || links(c.id) != outbound || used(c.id)
	})
	t.rng.Shuffle(len(idle), func(i, j int) { idle[i], idle[j] = idle[j], idle[i] })
	slices.SortStableFunc(idle, func(a, b *candidate) int { return number(b.leftOver()) - number(a.leftOver()) })
	n = max(0, min(n, len(idle)))
	old := func(c *candidate) bool { return now.Sub(c.since) >= spareAfter }
	for _, c := range idle[:n] {
		if old(c) {
			spare = append(spare, c.id)
		}
	}
	if slices.ContainsFunc(idle[n:], func(c *candidate) bool { return c.leftOver() && old(c) }) {
		instead = t.next(1, now, links, func(c *candidate) bool { return t.untried(c, now) })
		for _, info := range instead {
			t.byPeer[info.ID].standIn = true
		}
	}
	return spare, instead
}

// leftOver says whether the connection with c was neither chosen nor made as a stand-in: it is left from a look-up, as a rule.
func (c *candidate) leftOver() bool { return c.chosenAt.IsZero() }

// untried says whether c may be dialled though no neighbour is missing: it is of the view, and has neither failed nor let this
// node go lately.
func (t *candidates) untried(c *candidate, now time.Time) bool {
	return c.failures == 0 && now.Sub(c.lostAt) >= mendRetry && t.view.has(c.id)
}

// satisfied reports whether there are as many neighbours of this node's own choice as there are to be.
func (t *candidates) satisfied() bool { return t.chosen() >= t.choices }

// chosen counts the neighbours of this node's own choice, and those being dialled.
func (t *candidates) chosen() int {
	n := 0
	for _, c := range t.byPeer {
		if c.chosen || c.dialing {
			n++
		}
	}
	return n
}

// adopt chooses outbound neighbours while too few are chosen, or those of too few groups.
func (t *candidates) adopt(now time.Time, links links) {
	groups := t.groups()
	lacking := t.choices - t.chosen()
	if lacking <= 0 && len(groups) >= t.choices {
		return
	}
	var open []*candidate
	for _, c := range t.sorted() {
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

// next takes up to n candidates that are fit, whose time has come and that are apart. Those forgotten are left to mend.
func (t *candidates) next(n int, now time.Time, links links, fit func(*candidate) bool) []peer.AddrInfo {
	if n <= 0 {
		return nil
	}
	var due []*candidate
	for _, c := range t.sorted() {
		if !c.due.After(now) && !c.forgotten(now) && fit(c) && c.dialable(links) {
			due = append(due, c)
		}
	}
	return t.take(t.best(due, n))
}

// dialable reports whether a dial of c would make sense, were it due.
func (c *candidate) dialable(links links) bool {
	return !c.dialing && len(c.signed)+len(c.told) > 0 && links(c.id) == apart
}

// best picks up to n of from, one after the other: those of the groups with fewest of the chosen, of these who did not fail,
// of these who is in the view; otherwise at random.
func (t *candidates) best(from []*candidate, n int) []*candidate {
	t.rng.Shuffle(len(from), func(i, j int) { from[i], from[j] = from[j], from[i] })
	groups := t.groups()
	rank := func(c *candidate) [3]int { return [3]int{groups[c.group], c.failures, number(!t.view.has(c.id))} }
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

// mend takes one lost neighbour of this node's own choice at random, whatever its back-off, if there is one that may be missed.
// The others are for those to mend who chose this node: whoever does not come back let the connection go. But who is alone tries them,
// too, once nothing else dials them.
func (t *candidates) mend(now time.Time, links links) []peer.AddrInfo {
	var proven, others []*candidate
	all := t.sorted()
	alone := !slices.ContainsFunc(all, func(c *candidate) bool { return links(c.id) != apart })
	for _, c := range all {
		switch {
		case !c.missed && !(alone && c.forgotten(now)) || c.mendDue.After(now) || !c.dialable(links):
		case c.proven:
			proven = append(proven, c)
		default:
			others = append(others, c)
		}
	}
	lost := others
	if len(proven) > 0 && (len(others) == 0 || t.rng.IntN(4) < mendProven) {
		lost = proven
	}
	if len(lost) == 0 {
		return nil
	}
	c := lost[t.rng.IntN(len(lost))]
	c.mending = true
	return t.take([]*candidate{c})
}

func (t *candidates) take(cs []*candidate) []peer.AddrInfo {
	infos := make([]peer.AddrInfo, 0, len(cs))
	for _, c := range cs {
		c.dialing = true
		infos = append(infos, peer.AddrInfo{ID: c.id, Addrs: c.addrs()})
	}
	return infos
}

// dialed notes how a dial of id ended. ours says that it speaks a protocol of this network; met says so later otherwise, and
// until then the dial was in vain.
func (t *candidates) dialed(id peer.ID, ok, ours bool, now time.Time) {
	c := t.byPeer[id]
	if c == nil {
		return
	}
	ok = ok && ours
	mended, standIn := c.mending && ok, c.standIn
	c.dialing, c.mending, c.standIn = false, false, false
	if mended {
		c.mendDue = now.Add(min(mendRetry<<min(c.mends, 16), maxMendRetry))
		c.mends++
	}
	if ok {
		c.failures, c.mentioned = 0, now
		c.missed = false
		if !c.chosen { // also who was mended: it may be all that joins two parts of the network
			c.chosen, c.chosenAt = !standIn, now
		}
		return
	}
	c.failures++
	c.failedAt = now
	retry := t.retry(c.failures)
	if !c.lostAt.IsZero() && now.Sub(c.lostAt) < eagerFor {
		retry = min(retry, lostRetry/2+t.random(lostRetry/2))
	}
	c.due = now.Add(retry)
	if t.view.drop(id) {
		t.resample()
	}
}

// retry is the pause after times dials in vain: dialRetry, doubled with each, at most maxDialRetry; of that a random share
// between a half and the whole.
func (t *candidates) retry(times int) time.Duration {
	most := min(dialRetry<<min(times-1, 16), maxDialRetry)
	return most/2 + t.random(most/2)
}

// wake is when next may find a candidate that is apart; ok is false when there is none.
func (t *candidates) wake(now time.Time, links links) (at time.Time, ok bool) {
	for _, c := range t.byPeer {
		if (!ok || c.due.Before(at)) && !c.forgotten(now) && c.dialable(links) {
			at, ok = c.due, true
		}
	}
	return at, ok
}

// yield is how long this node lets id dial first: nothing when its own id is the smaller one.
func (t *candidates) yield(id peer.ID) time.Duration {
	if t.self < id {
		return 0
	}
	return yield + t.random(yield)
}

// keep returns the connected peers that nobody may trim: those of this node's own choice.
func (t *candidates) keep() []peer.ID {
	var ids []peer.ID
	for id, c := range t.byPeer {
		if c.chosen {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b peer.ID) int { return cmp.Compare(a, b) })
	return ids
}
