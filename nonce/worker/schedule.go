package worker

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// A worker holds cells of several jobs at once, and its threads alternate between them by stride scheduling (Waldspurger and Weihl
// 1995): each slice goes to the job that has used the least time relative to its priority. A new job therefore starts within one slice,
// however long the cells of the others are.

// maxActive is the number of jobs whose cells a worker queues at once. Further jobs take turns, one lease at a time. Guess.
const maxActive = 32

// lane is the account of one job with the scanner. Its fields are guarded by scanner.mu.
type lane struct {
	pass float64 // seconds of scanning divided by the priority
}

// refill leases the next cells of each job that has none left to hand out. skipped reports that it is too early to ask again.
func (l *loop) refill(running []nonce.JobID, workers []nonce.Worker, now time.Time) (skipped bool) {
	queued := l.scanner.queued()
	var hungry []nonce.JobID
	for _, id := range running {
		if queued[id] == 0 && !l.isProgram(id) && l.declines(id) == "" {
			hungry = append(hungry, id)
		}
	}
	if len(hungry) == 0 {
		return false
	}
	if now.Before(l.assignAt) {
		return true
	}
	slices.SortStableFunc(hungry, func(a, b nonce.JobID) int { return cmp.Compare(l.pass(a), l.pass(b)) })
	for _, id := range hungry {
		if len(queued) >= maxActive {
			if o := l.own[id]; o != nil && o.lease.Cells.Empty() {
				l.leave(id, now) // so that other workers do not keep cells for this one
			}
			continue
		}
		def, _, _ := l.board.Job(id)
		most := l.batch(id, &def, len(workers), now)
		cells := l.board.Assign(id, l.cfg.Self, workers, now, most)
		if o := l.own[id]; len(cells) == 0 && (o == nil || o.lease.Cells.Empty()) {
			cells = l.overdue(id, workers, now, most)
		}
		if len(cells) == 0 {
			l.assignAt = now.Add(max(retryAssign, time.Duration(len(workers))*time.Millisecond))
			continue
		}
		queued[id] = def.Weight()
		l.take(id, &def, cells, now)
	}
	l.announceLoad(queued, now)
	return false
}

func (l *loop) pass(id nonce.JobID) float64 {
	if s := l.seriesOf(id); s != nil {
		return l.scanner.pass(&s.lane)
	}
	if o := l.own[id]; o != nil {
		return l.scanner.pass(&o.lane)
	}
	return 0
}

// announceLoad publishes in each lease how much the other queued jobs slow it down, so that other workers do not take it for stalled.
func (l *loop) announceLoad(weights map[nonce.JobID]int, now time.Time) {
	total := 0
	for _, weight := range weights {
		total += weight
	}
	for id, weight := range weights {
		o := l.own[id]
		if load := min((total-1)/weight, board.MaxLoad); o != nil && load > o.lease.Load {
			o.lease.Load = load
			l.writeLease(id, o, false, now)
		}
	}
}

// batch is how many more cells of a job to lease: what this node scans in half of the time between two publications, so
// that leasing adds little to what is published and a death frees little.
func (l *loop) batch(id nonce.JobID, def *nonce.Job, workers int, now time.Time) int {
	rate := l.board.Problem(id).Rate() * float64(l.cfg.Threads)
	held := uint64(0)
	if o := l.own[id]; o != nil {
		rate = cmp.Or(o.meter.rate(now), rate)
		held = o.lease.Cells.Len()
	}
	cells := board.Cadence(workers).Seconds() / 2 * rate / float64(min(def.Cell, def.Range.Len()))
	return int(min(max(math.Ceil(cells), 1), float64(board.MaxLease-held)))
}
