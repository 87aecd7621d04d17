package worker

// This file treats the attached jobs of one submitter as one long job, with one rate, one share of the threads and one pause.

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/deep"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

const (
	seriesLinger = time.Minute // how long a series is remembered after its last running job; guess

	// quietStart is how long a worker delays its records of a new attached job, other than a result. The leases of all workers would
	// otherwise compete with the job on its way to the last of them, and their first cells differ without leases. Guess.
	quietStart = 250 * time.Millisecond

	// See staggerResult. Guesses.
	trivialWork      = 1 << 10 // nonces
	staggerPerWorker = 40 * time.Millisecond
)

// Series describes the attached jobs of one submitter.
type Series struct {
	Submitter nonce.ID
	Note      string      // of the newest job; for this node, of the last call of Attach within a minute
	Rate      float64     // nonces per second of all workers over the last 10 s, by their own reports
	Workers   int         // live workers that are not excluded from a running job
	Jobs      []SeriesJob // oldest first
}

// SeriesJob is an attached job.
type SeriesJob struct {
	nonce.Progress
	Payload []byte
}

// series is what a node keeps from one attached job of a submitter to the next.
type series struct {
	meter meter
	lane  lane
	held  nonce.Cause // see own.held
	rates map[nonce.ID]reportedRate

	note   string
	active time.Time // when a job was last seen running
}

type reportedRate struct {
	rate float64
	at   time.Time
}

// seriesOf returns the series of a defined job, or nil if it has none.
func (l *loop) seriesOf(id nonce.JobID) *series {
	if def, submitter, _ := l.board.Job(id); def.Attached {
		return l.series[submitter]
	}
	return nil
}

// followSeries is called after the board has accepted a value of owner.
func (l *loop) followSeries(owner nonce.ID, change board.Change, value []byte, now time.Time) {
	def, submitter, _ := l.board.Job(change.Job)
	if !def.Attached || value == nil {
		return
	}
	if l.series[submitter] == nil {
		l.series[submitter] = &series{rates: make(map[nonce.ID]reportedRate)}
	}
	switch s := l.series[submitter]; change.Part {
	case board.PartDefinition:
		s.note, s.active = def.Note, now
		if submitter == l.cfg.Self || l.cfg.Trusted(submitter) {
			l.planAt, l.assignAt, l.quietUntil = time.Time{}, time.Time{}, now.Add(quietStart)
		}
	case board.PartLease:
		if lease, _ := board.DecodeLease(value); lease.Rate > 0 {
			s.rates[owner] = reportedRate{float64(lease.Rate), now}
		}
	case board.PartFound:
		l.wakeCollectors(now)
	}
}

// staggerResult delays a result that took almost no work, as on regtest. All workers then have one, and the submitter's own or the first
// to be published usually ends the job before the others are.
func (l *loop) staggerResult(id nonce.JobID, o *own, now time.Time) {
	def, submitter, _ := l.board.Job(id)
	if l.resultAt = now; !def.Attached || o.meter.tried.Load() > trivialWork {
		return
	}
	if l.participants > 1 {
		l.resultAt = now.Add(rand.N(time.Duration(l.participants) * staggerPerWorker))
	}
	if has(l.cfg.Workers(), submitter) {
		l.resultAt = l.resultAt.Add(quietStart)
	}
}

// quietEnd returns until when the pending writes wait, if all of them belong to attached jobs. However fast the jobs follow each other,
// that is at most two cadences, so that this worker's rate is known.
func (o *outbox) quietEnd() time.Time {
	end := o.quietUntil
	for _, p := range o.pending {
		if !p.attached {
			return time.Time{}
		}
		if p.result {
			end = o.resultAt
		}
	}
	return o.since.Add(min(end.Sub(o.since), 2*board.Cadence(o.participants)))
}

// maintainSeries samples the rates, and forgets the series that have ended and the workers that have gone.
func (l *loop) maintainSeries(workers []nonce.Worker, now time.Time) {
	for id := range l.running {
		if s := l.seriesOf(id); s != nil {
			s.active = now
		}
	}
	for submitter, s := range l.series {
		s.meter.sample(now)
		maps.DeleteFunc(s.rates, func(w nonce.ID, r reportedRate) bool { return now.Sub(r.at) > rateWindow && !has(workers, w) })
		if now.Sub(s.active) > seriesLinger {
			delete(l.series, submitter)
		}
	}
}

// Series returns a Series for this node, and then one for each other submitter that has attached jobs.
func (p *Pool) Series(ctx context.Context) ([]Series, error) {
	var all []Series
	err := p.do(ctx, false, func(l *loop) {
		now := time.Now()
		all = append(all, l.describeSeries(l.cfg.Self, now))
		for _, submitter := range slices.SortedFunc(maps.Keys(l.series), nonce.ID.Compare) {
			if submitter != l.cfg.Self && len(l.attachedJobs(submitter)) > 0 {
				all = append(all, l.describeSeries(submitter, now))
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return deep.Copy(all), nil
}

func (l *loop) describeSeries(submitter nonce.ID, now time.Time) Series {
	s := l.series[submitter]
	if s == nil {
		s = &series{}
	}
	out := Series{Submitter: submitter, Note: s.note}
	excluded, busy, measured := map[nonce.ID]bool{}, map[nonce.ID]bool{}, map[nonce.ID]float64{}
	for _, id := range l.attachedJobs(submitter) {
		def, _, _ := l.board.Job(id)
		progress, _ := l.progress(id)
		out.Jobs = append(out.Jobs, SeriesJob{progress, def.Payload})
		run := l.running[id]
		if run == nil {
			continue
		}
		for _, c := range l.board.Contributions(id) {
			excluded[c.Worker], busy[c.Worker] = excluded[c.Worker] || c.Excluded != "", busy[c.Worker] || c.Leased > 0
			if meter := run.workers[c.Worker]; meter != nil {
				measured[c.Worker] += meter.latest(now)
			}
		}
	}
	for _, w := range l.cfg.Workers() {
		if excluded[w.ID] {
			continue
		}
		out.Workers++
		switch r, reports := s.rates[w.ID]; {
		case len(out.Jobs) == 0:
		case w.ID == l.cfg.Self:
			out.Rate += s.meter.rate(now)
		case reports && (busy[w.ID] || now.Sub(r.at) < rateWindow):
			out.Rate += r.rate
		default: // the worker has not reported a rate
			out.Rate += measured[w.ID]
		}
	}
	return out
}
