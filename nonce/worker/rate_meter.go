package worker

import (
	"iter"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

// rateSteps is the least number of steps of the count over which a rate is measured. Just before the next step, it is an eighth too low.
const rateSteps = 8

// rateMeter measures the nonces per second that all workers search in a job. Their progress arrives in whole cells, in steps that may be
// minutes apart, so the rate is taken over the last rateWindow or the last rateSteps steps, whichever is longer.
type rateMeter struct {
	samples []sample // a tick or more apart, each with more nonces than the one before
}

// sample records the number of nonces searched at now, and whether any worker holds cells. It is called about once per
// tick.
func (p *rateMeter) sample(done uint64, busy bool, now time.Time) {
	if n := len(p.samples); n > 0 {
		switch last := p.samples[n-1]; {
		case done < last.tried: // a worker has withdrawn some finished cells
			p.samples = nil
		case done == last.tried && n == 1 && !busy: // the job has not started yet
			p.samples = nil
		case done == last.tried || now.Sub(last.at) < tick:
			return
		}
	}
	p.samples = append(p.samples, sample{at: now, tried: done})
	for len(p.samples) > rateSteps+1 && now.Sub(p.samples[1].at) >= rateWindow {
		p.samples = p.samples[1:]
	}
}

// rate returns the nonces per second up to now, given that done nonces have been searched. It is 0 before the first
// progress, and if there has been no progress for rateWindow plus the time that the samples span.
func (p *rateMeter) rate(done uint64, now time.Time) float64 {
	if len(p.samples) == 0 {
		return 0
	}
	first, last := p.samples[0], p.samples[len(p.samples)-1]
	seconds := now.Sub(first.at).Seconds()
	if seconds <= 0 || done <= first.tried || now.Sub(last.at) > rateWindow+last.at.Sub(first.at) {
		return 0
	}
	return float64(done-first.tried) / seconds
}

// latest is the rate up to now, as of the last sample.
func (p *rateMeter) latest(now time.Time) float64 {
	if len(p.samples) == 0 {
		return 0
	}
	return p.rate(p.samples[len(p.samples)-1].tried, now)
}

// run holds the paces of a running job: that of all workers together, and that of each.
type run struct {
	rateMeter
	workers map[nonce.ID]*rateMeter
}

// sampleWorkers notes the nonces that each worker has reported, and forgets the workers that are not listed.
func (r *run) sampleWorkers(reported iter.Seq2[nonce.ID, uint64], now time.Time) {
	old := r.workers
	r.workers = make(map[nonce.ID]*rateMeter, len(old))
	for w, nonces := range reported {
		p := old[w]
		if p == nil {
			p = &rateMeter{}
		}
		p.sample(nonces, true, now)
		r.workers[w] = p
	}
}
