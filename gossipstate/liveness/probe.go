package liveness

import (
	"cmp"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Probe is a question to ask before this node accuses Owner: has anybody heard of it? Or a dial alone, before it believes that nothing
// listens there.
type Probe struct {
	Owner wire.ID
	// Via are neighbours, at most MaxVia, to put the Question to: for their newest beat of Owner. One that has none newer than this
	// node dials Owner, and answers in time whatever comes of it, so that its silence means that this node is not heard. The
	// beat goes to Beat, then the answer to Probed.
	Via      []wire.ID
	Question wire.BeatProbe
	// Dial: this node is to dial Owner as well, as a peer and at its TCP address.
	Dial bool
	// Deadline is when an answer has to be there. After it the probe has failed by itself.
	Deadline time.Time
}

// Answer is what became of one part of a probe.
type Answer uint8

const (
	// Unreachable: the dial got no answer.
	Unreachable Answer = iota + 1
	// PortRefused: the host answers the dial, and nothing listens. It counts only of this node's own dial.
	PortRefused
	// Reached: the process itself answered, by a handshake under its key; an open port alone is Unreachable: the kernel of a
	// stopped process answers too. Its beats are waited for, MaxReprieves times, for MissedBeats more intervals.
	Reached
)

// probing is a probe under way, or one that has failed already.
type probing struct {
	began   time.Time
	until   time.Time
	open    []wire.ID // of whom an answer is awaited; this node itself stands for its dial
	asked   int
	refused bool
	counted bool // for the health of this node
}

func (p *probing) failed(now time.Time) bool { return len(p.open) == 0 || !now.Before(p.until) }

// Probes returns the questions to ask now, each once, in the order in which they arose; at most MaxProbes. A table is judged
// to be slow when it does not get the answers: call it after every Tick, NeighbourDown and Accuses.
func (t *Table) Probes() []Probe {
	all := t.probes
	t.probes = nil
	return all
}

// ask begins a probe of m. One that the member's refused redial started does not dial again.
func (t *Table) ask(m *member, c cause, now time.Time) {
	if !t.roomForProbe() {
		return
	}
	p := Probe{
		Owner: m.owner, Via: t.via(m), Dial: c != refused && c != unanswered,
		Question: wire.BeatProbe{Owner: m.owner, Anchor: m.digest.BeatAnchor.Name(), Index: m.verifier.index},
		Deadline: now.Add(t.health.patient(ProbeTimeout)),
	}
	if c == none { // the last beat that may be missing may still come
		if last := m.quiet.Add(m.arrivals.silence(t.cfg.PhiSuspect)); last.After(p.Deadline) {
			p.Deadline = last
		}
	}
	m.probe = &probing{began: now, until: p.Deadline, open: slices.Clone(p.Via), refused: c == refused}
	if p.Dial {
		m.probe.open = append(m.probe.open, t.self)
	}
	m.probe.asked = len(m.probe.open)
	if m.probe.asked > 0 {
		t.put(p)
	}
}

// roomForProbe says whether one more probe may wait to be asked. Another is put off until a later Tick, and counted.
func (t *Table) roomForProbe() bool {
	room := len(t.probes) < MaxProbes
	if !room {
		t.counters.ProbesFull++
	}
	return room
}

// put has p wait to be asked.
func (t *Table) put(p Probe) {
	t.counters.Probes++
	t.probes = append(t.probes, p)
}

// via are the neighbours to ask about m: live ones that do not accuse it, of highest rank, so that not always the same are
// asked.
func (t *Table) via(m *member) []wire.ID {
	var near []wire.ID
	for id, s := range t.sources {
		if m.docket != nil {
			if _, accuses := m.docket.find(id); accuses {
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

// Probed takes the answer of one that a Probe named: via is the neighbour, or this node itself for its dial. A newer beat of
// owner has ended the probe before; then, and when nobody asked, the answer is ignored, but for this node's own PortRefused.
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
	if m.probe == nil {
		return nil
	}
	i := slices.Index(m.probe.open, via)
	if i < 0 || m.probe.failed(now) {
		return nil
	}
	m.probe.open = slices.Delete(m.probe.open, i, i+1)
	m.probe.refused = m.probe.refused || portRefused
	if answer == Reached && m.reprieves < MaxReprieves && m.grounds != refused {
		m.probe, m.reprieves = nil, m.reprieves+1
		m.hold = now.Add(MissedBeats * t.interval(m))
		t.health.well(now)
		return nil
	}
	if len(m.probe.open) == 0 {
		m.probe.counted = true
		t.health.well(now)
	}
	return t.consider(m, now)
}

// missed reports that nobody has answered a probe yet, not even a neighbour that lives. That counts against this node, which may be
// the one that nobody reaches; and where all answers take so long they are waited for once more.
func (t *Table) missed(m *member, now time.Time) bool {
	p := m.probe
	if p.counted || p.asked < 2 || len(p.open) < p.asked {
		return false
	}
	t.health.worse(now)
	p.counted, p.until = true, now.Add(ProbeTimeout)
	return true
}

const (
	// DialTimeout is how long a dial of a member may take, at all its addresses together.
	DialTimeout = time.Second
	// AskedTimeout is how long a neighbour that asks about a member waits for a dial: so the answer is there within ProbeTimeout, with
	// a tick and the way there and back.
	AskedTimeout = ProbeTimeout * 3 / 5

	dialAgain    = ProbeTimeout // what a dial showed is not looked up again for so long
	maxDials     = 64           // members that are dialled at one time
	maxDialsFor  = 16           // of them for neighbours
	dialsForRate = 16           // dials a second for all neighbours together, who may come and go (guess)
	dialsBurst   = 128          // at one time: the bursts of four neighbours
)

// Dials are the dials that find out what became of members: one of each member, for all who want to know. They are for one
// goroutine.
type Dials struct {
	all           []*dialing // in the order in which they began
	running       int
	forNeighbours int           // of those that run
	allowance     *rate.Limiter // for neighbours
}

// NewDials returns Dials of which none runs.
func NewDials() *Dials { return &Dials{allowance: rate.NewLimiter(dialsForRate, dialsBurst)} }

// Inquiry is somebody's wish to know what becomes of a member.
type Inquiry struct {
	Owner        wire.ID
	Generation   wire.Generation // that is known of it: a later process is another matter
	ForNeighbour bool            // who asked about it
	// Tell is called once: with what a dial has shown, or with Unreachable at Until.
	Until time.Time
	Tell  func(answer Answer, now time.Time)
}

// dialing is one dial, with those who wait for it.
type dialing struct {
	Inquiry
	answer Answer // 0: it runs
	ended  time.Time
	wait   []Inquiry
}

// Ask takes an inquiry. begin says that the caller is to dial its owner now, and to give Ended what that shows. Who asks about a
// member that is dialled already, or was just now, causes no second dial. ok is false when there are too many: then Tell is not
// called.
func (d *Dials) Ask(q Inquiry, now time.Time) (begin, ok bool) {
	d.forget(now)
	i := slices.IndexFunc(d.all, func(o *dialing) bool { return o.Owner == q.Owner })
	switch {
	case i >= 0 && d.all[i].answer == 0:
		d.all[i].wait = append(d.all[i].wait, q)
		return false, true
	case i >= 0 && d.all[i].Generation == q.Generation:
		q.Tell(d.all[i].answer, now)
		return false, true
	case d.running >= maxDials || q.ForNeighbour && (d.forNeighbours >= maxDialsFor || !d.allowance.AllowN(now, 1)):
		return false, false
	case i >= 0:
		d.all = slices.Delete(d.all, i, i+1)
	}
	d.all = append(d.all, &dialing{Inquiry: q, wait: []Inquiry{q}})
	d.count(q, 1)
	return true, true
}

// Ended takes what the dial of owner that Ask began has shown.
func (d *Dials) Ended(owner wire.ID, answer Answer, now time.Time) {
	i := slices.IndexFunc(d.all, func(o *dialing) bool { return o.Owner == owner && o.answer == 0 })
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

// Overdue answers those who cannot wait any longer. Call it as often as Tick.
func (d *Dials) Overdue(now time.Time) {
	d.forget(now)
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

// Running is how many dials have begun and not ended.
func (d *Dials) Running() int { return d.running }

func (d *Dials) count(q Inquiry, n int) {
	d.running += n
	if q.ForNeighbour {
		d.forNeighbours += n
	}
}

// forget drops what was shown too long ago.
func (d *Dials) forget(now time.Time) {
	d.all = slices.DeleteFunc(d.all, func(o *dialing) bool { return o.answer != 0 && now.Sub(o.ended) >= dialAgain })
}
