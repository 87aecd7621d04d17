// This file holds the probes that precede an accusation, and the deduplication and rate limiting of their dials.

package liveness

import (
	"cmp"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Probe asks the caller to check on Owner before this node accuses it, or to verify the accusations of other members.
type Probe struct {
	Owner wire.ID
	// Via lists at most MaxVia neighbours to send Question to, which asks for their newest beat of Owner. A neighbour
	// that has no newer beat than this node dials Owner. It answers in time whatever the result, so a missing answer
	// suggests that this node is the one with a problem. Pass a returned beat to Beat, and then the answer to Probed.
	Via      []wire.ID
	Question wire.BeatProbe
	// Dial means that this node must also dial Owner itself, both as a peer and at its TCP address.
	Dial bool
	// Deadline is the time by which answers must arrive. After it the probe counts as failed.
	Deadline time.Time
}

// Answer is the result of one part of a probe.
type Answer uint8

const (
	// Unreachable means that the dial got no answer.
	Unreachable Answer = iota + 1
	// PortRefused means that the host refused the connection. It counts only for this node's own dial.
	PortRefused
	// Reached means that the process completed a handshake with its key. An open port alone counts as Unreachable,
	// because the kernel accepts connections for a stopped process too. A member that was reached gets MissedBeats more
	// intervals, up to MaxReprieves times.
	Reached
	// NotDialled means that this node skipped its own dial, because too many were in progress.
	NotDialled
)

// probeState is a probe that is in progress or has failed.
type probeState struct {
	began    time.Time
	until    time.Time
	awaiting []wire.ID // peers that have not answered yet; this node's ID stands for its own dial
	asked    int
	refused  bool
	extended bool
}

func (p *probeState) failed(now time.Time) bool { return len(p.awaiting) == 0 || !now.Before(p.until) }

// Probes returns and clears the queue of probes to send, oldest first and at most MaxProbes. Call it after every Tick,
// NeighbourDown and Accuses.
func (t *Table) Probes() []Probe {
	all := t.probes
	t.probes = nil
	return all
}

// startProbe starts a probe of m. After a failed redial the probe does not dial again.
func (t *Table) startProbe(m *member, c cause, now time.Time) {
	if !t.canQueueProbe() {
		return
	}
	p := Probe{
		Owner: m.owner, Via: t.via(m), Dial: c != refused && c != unanswered,
		Question: m.question(), Deadline: now.Add(ProbeTimeout),
	}
	if c == none { // wait for the last beat that m may miss
		if last := m.silentSince.Add(m.arrivals.silence(t.cfg.PhiSuspect)); last.After(p.Deadline) {
			p.Deadline = last
		}
	}
	m.probe = &probeState{began: now, until: p.Deadline, awaiting: slices.Clone(p.Via), refused: c == refused}
	if p.Dial {
		m.probe.awaiting = append(m.probe.awaiting, t.self)
	}
	m.probe.asked = len(m.probe.awaiting)
	if m.probe.asked > 0 {
		t.queueProbe(p)
	}
}

// question returns the request for a newer beat of m than this node has.
func (m *member) question() wire.BeatProbe {
	return wire.BeatProbe{Owner: m.owner, Anchor: m.digest.BeatAnchor.Name(), Index: m.verifier.index}
}

// canQueueProbe reports whether the probe queue has space. If not, it counts the probe as postponed to a later Tick.
func (t *Table) canQueueProbe() bool {
	ok := len(t.probes) < MaxProbes
	if !ok {
		t.counters.ProbesFull++
	}
	return ok
}

// queueProbe adds p to the probe queue.
func (t *Table) queueProbe(p Probe) {
	t.counters.Probes++
	t.probes = append(t.probes, p)
}

// via returns the neighbours to ask about m: the highest-ranked live ones that do not accuse it. The ranking varies,
// which spreads the load.
func (t *Table) via(m *member) []wire.ID {
	var near []wire.ID
	for id, s := range t.sources {
		if m.suspicion != nil {
			if _, accuses := m.suspicion.find(id); accuses {
				continue
			}
		}
		if other := t.members[id]; s.neighbour && other != nil && other.status == Alive && other != m && id != t.self {
			near = append(near, id)
		}
	}
	seed := mix(rankSeed(m) ^ uint64(m.verifier.index))
	slices.SortFunc(near, func(x, y wire.ID) int {
		return cmp.Or(cmp.Compare(rank(y, seed), rank(x, seed)), x.Compare(y))
	})
	return near[:min(len(near), MaxVia)]
}

// Probed records one answer to a Probe. via is the neighbour that answered, or this node for its own dial. The answer
// is ignored if it was not requested or if a newer beat of owner has already ended the probe, except that the result
// of this node's own dial is always recorded.
func (t *Table) Probed(owner, via wire.ID, answer Answer, now time.Time) []Transition {
	now = t.observe(now)
	m := t.members[owner]
	if m == nil {
		return nil
	}
	portRefused := via == t.self && answer == PortRefused
	if portRefused {
		m.portRefused()
	}
	if via == t.self {
		m.recordDial(answer)
	}
	if m.probe == nil || answer == NotDialled {
		return nil
	}
	i := slices.Index(m.probe.awaiting, via)
	if i < 0 || m.probe.failed(now) {
		return nil
	}
	m.probe.awaiting = slices.Delete(m.probe.awaiting, i, i+1)
	m.probe.refused = m.probe.refused || portRefused
	if answer == Reached && m.arrivals == nil && t.isReported(m) { // a false report must not use up the reprieves
		m.probe, m.report = nil, nil
		return nil
	}
	if answer == Reached && m == t.sweep.target { // a reprieve would hide a later failure for three periods
		m.probe, t.sweep.target, t.sweep.reached[m] = nil, nil, true
		return nil
	}
	if answer == Reached && m.reprieves < MaxReprieves && m.redialCause != refused {
		m.probe, m.reprieves = nil, m.reprieves+1
		m.reprieveUntil = now.Add(MissedBeats * t.interval(m))
		return nil
	}
	return t.maybeAccuse(m, now)
}

// extendUnanswered extends a probe, once, if no peer has answered it, not even a live neighbour, and reports whether it
// did so. This node may be the unreachable one, or all answers may be slow.
func (t *Table) extendUnanswered(m *member, now time.Time) bool {
	p := m.probe
	if p.extended || p.asked < 2 || len(p.awaiting) < p.asked {
		return false
	}
	p.extended, p.until = true, now.Add(ProbeTimeout)
	return true
}

const (
	// DialTimeout is the time limit for dialling a member, over all of its addresses.
	DialTimeout = time.Second
	// AskedTimeout is how long a dial on behalf of a neighbour may delay the answer. It leaves time for a tick and the
	// round trip within ProbeTimeout.
	AskedTimeout = ProbeTimeout * 3 / 5

	dialResultTTL      = ProbeTimeout // how long the result of a dial is cached
	maxDials           = 64           // concurrent dials
	maxNeighbourDials  = 16           // concurrent dials on behalf of neighbours
	neighbourDialRate  = 16           // dials per second for all neighbours together, since neighbours change (guess)
	neighbourDialBurst = 128          // burst of that limit: the bursts of four neighbours
)

// Dials deduplicates and limits probe dials: all inquiries about a member share one dial. It is not safe for concurrent
// use.
type Dials struct {
	all           []*dialState // in start order
	running       int
	forNeighbours int           // running dials on behalf of neighbours
	limiter       *rate.Limiter // limits the dials on behalf of neighbours
}

// NewDials returns a Dials with no dial in progress.
func NewDials() *Dials {
	return &Dials{limiter: rate.NewLimiter(neighbourDialRate, neighbourDialBurst)}
}

// Inquiry is a request for the result of dialling a member.
type Inquiry struct {
	Owner        wire.ID
	Generation   wire.Generation // its known generation; a cached result for another generation is not used
	ForNeighbour bool            // whether a neighbour made the request
	// Until is the deadline. Tell is called once, with the result of the dial or with Unreachable at the deadline.
	Until time.Time
	Tell  func(answer Answer, now time.Time)
}

// dialState is one dial and the inquiries that wait for it.
type dialState struct {
	Inquiry
	answer Answer // 0 while the dial is in progress
	ended  time.Time
	wait   []Inquiry
}

// Ask registers an inquiry. If begin is true, the caller must dial q.Owner now and pass the result to Ended. An inquiry
// about a member whose dial is in progress or has just ended causes no second dial. ok is false if a limit is exceeded,
// in which case Tell is not called.
func (d *Dials) Ask(q Inquiry, now time.Time) (begin, ok bool) {
	d.expire(now)
	i := slices.IndexFunc(d.all, func(o *dialState) bool { return o.Owner == q.Owner })
	switch {
	case i >= 0 && d.all[i].answer == 0:
		d.all[i].wait = append(d.all[i].wait, q)
		return false, true
	case i >= 0 && d.all[i].Generation == q.Generation:
		q.Tell(d.all[i].answer, now)
		return false, true
	case d.running >= maxDials || q.ForNeighbour && (d.forNeighbours >= maxNeighbourDials || !d.limiter.AllowN(now, 1)):
		return false, false
	case i >= 0:
		d.all = slices.Delete(d.all, i, i+1)
	}
	d.all = append(d.all, &dialState{Inquiry: q, wait: []Inquiry{q}})
	d.count(q, 1)
	return true, true
}

// Ended records the result of a dial that Ask requested, and answers the waiting inquiries.
func (d *Dials) Ended(owner wire.ID, answer Answer, now time.Time) {
	i := slices.IndexFunc(d.all, func(o *dialState) bool { return o.Owner == owner && o.answer == 0 })
	if i < 0 {
		return
	}
	ended := d.all[i]
	d.count(ended.Inquiry, -1)
	ended.answer, ended.ended = answer, now
	wait := ended.wait
	ended.wait = nil
	for _, q := range wait {
		q.Tell(answer, now)
	}
}

// Overdue answers Unreachable to the inquiries whose deadline has passed. Call it as often as Tick.
func (d *Dials) Overdue(now time.Time) {
	d.expire(now)
	var late []Inquiry
	for _, o := range d.all {
		o.wait = slices.DeleteFunc(o.wait, func(q Inquiry) bool {
			over := !now.Before(q.Until)
			if over {
				late = append(late, q)
			}
			return over
		})
	}
	for _, q := range late {
		q.Tell(Unreachable, now)
	}
}

// Running returns the number of dials in progress.
func (d *Dials) Running() int { return d.running }

func (d *Dials) count(q Inquiry, n int) {
	d.running += n
	if q.ForNeighbour {
		d.forNeighbours += n
	}
}

// expire drops cached results older than dialResultTTL.
func (d *Dials) expire(now time.Time) {
	d.all = slices.DeleteFunc(d.all, func(o *dialState) bool { return o.answer != 0 && now.Sub(o.ended) >= dialResultTTL })
}
