package board

import (
	"encoding/base64"
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"github.com/p2pnode/p2pnode/nonce"
)

// Parameters of the proof that a cell was scanned. A share is a nonce whose hash meets a target that is easier than the job's.
const (
	minShares = 2 // that prove a cell; an honest worker finds fewer in 2 cells of a million

	// falseAlarm is the probability with which the total of an honest worker is below leastShares.
	falseAlarm = 1e-6

	// provableCells is how many cells of a 32-bit range fit into one worker's segments with their shares, at about 60 bytes each.
	provableCells = 4096
)

// ShareKind is a Kind whose hashes are uniformly distributed, so that workers can prove with shares that they scanned a cell.
// Implementing it is optional.
type ShareKind interface {
	nonce.Kind
	// OpenTarget returns the Problem of a job that Open accepts, with target in place of the job's own.
	OpenTarget(j *nonce.Job, target nonce.Target) nonce.Problem
}

// Provable reports whether a new job of this kind can require shares. It cannot if the workers have no room for the shares of all cells.
func Provable(kind nonce.Kind, j *nonce.Job, workers int) bool {
	_, ok := kind.(ShareKind)
	return ok && j.Cells().Count() <= uint64(max(provableCells, provableCells/16*workers))
}

// leastShares returns the falseAlarm quantile of the Poisson distribution with the given mean. It sums probabilities relative to that of
// the mean and uses only basic arithmetic, which gives the same result on every platform.
func leastShares(mean uint64) uint64 {
	const negligible = 1e-20
	m, sum := float64(mean), 1.0
	for k, p := mean+1, 1.0; p > negligible; k++ {
		p = p * m / float64(k)
		sum += p
	}
	k, p := mean, 1.0
	for ; k > 0 && p > negligible; k-- {
		p = p * float64(k) / m
		sum += p
	}
	for below := p; below < falseAlarm*sum; below += p {
		k++
		p = p * m / float64(k)
	}
	return k
}

// encodeShares returns ascending nonces as the base64 of varints: the first nonce, and then the difference to each next one.
func encodeShares(shares []uint64) string {
	var b []byte
	var last uint64
	for _, n := range shares {
		b, last = binary.AppendUvarint(b, n-last), n
	}
	return base64.RawStdEncoding.EncodeToString(b)
}

func decodeShares(text string) ([]uint64, error) {
	b, err := base64.RawStdEncoding.DecodeString(text)
	if err != nil {
		return nil, refuse(nonce.Malformed, "shares are not base64")
	}
	var shares []uint64
	for last := uint64(0); len(b) > 0; {
		step, size := binary.Uvarint(b)
		if size <= 0 || step == 0 && len(shares) > 0 || step > math.MaxUint64-last {
			return nil, refuse(nonce.Malformed, "share %d is not a 64-bit number above the one before it", len(shares))
		}
		last, b = last+step, b[size:]
		shares = append(shares, last)
	}
	if encodeShares(shares) != text {
		return nil, refuse(nonce.Malformed, "shares are not in their shortest encoding")
	}
	return shares, nil
}

// proof is the outcome of checking the shares of a segment.
type proof struct {
	checked bool
	shares  []uint64 // all shares of the segment, or none if one is invalid
	cells   RangeSet // cells with enough of them
}

// prove checks the shares of s, once the job is defined. A segment has at most 3,072 shares. Those in known, the valid shares of the
// segment that s replaces, are not hashed again, and the first invalid share ends the check.
func (j *job) prove(s *segment, known []uint64) error {
	if !j.defined || !j.shares() || !s.HasShares || s.proof.checked {
		return nil
	}
	s.proof.checked = true
	target, enough := j.def.ShareTarget(), min(minShares, j.cells.MeanShares())
	var proved RangeSet
	var cell, count uint64
	for _, n := range s.Shares {
		if !j.def.Range.Contains(n) || !s.Cells.Contains(j.cells.Index(n)) {
			return refuse(nonce.FalseShare, "share %d is outside the cells of its segment", n)
		}
		if _, ok := slices.BinarySearch(known, n); !ok {
			if hash, _ := j.problem.Verify(n); !hash.Meets(target) {
				return refuse(nonce.FalseShare, "share %d has hash %v, which misses the share target", n, hash)
			}
		}
		if c := j.cells.Index(n); c != cell {
			cell, count = c, 0
		}
		if count++; count == enough {
			proved.push(nonce.Range{Start: cell, End: cell + 1})
		}
	}
	s.proof.shares, s.proof.cells = s.Shares, proved
	return nil
}

// shares reports whether the cells of a defined job need shares.
func (j *job) shares() bool { return j.shareProblem != nil }

// openShares returns the Problem that finds both the shares and the results of def, or nil if def needs no shares.
func openShares(kind nonce.Kind, def *nonce.Job) nonce.Problem {
	k, ok := kind.(ShareKind)
	if !ok || !def.Shares {
		return nil
	}
	target := def.ShareTarget()
	if slices.Compare(def.Target[:], target[:]) > 0 {
		target = def.Target
	}
	return k.OpenTarget(def, target)
}

// ShareProblem returns the Problem whose hits are the shares and the results of a job, or nil if the job is not defined or needs no shares.
func (b *Board) ShareProblem(id nonce.JobID) nonce.Problem {
	if j := b.jobs[id]; j != nil {
		return j.shareProblem
	}
	return nil
}

// shareTally sums up the shares of one worker in one job.
type shareTally struct {
	tested      RangeSet // cells reported with a list of shares, however short
	proved      RangeSet // those with enough valid shares
	shares      uint64   // valid shares in tested
	disregarded bool     // too few for an honest worker
}

// assess returns the tally of the worker with record r.
func (j *job) assess(r *record) shareTally {
	var st shareTally
	for _, n := range slices.Sorted(maps.Keys(r.segments)) {
		s := r.segments[n]
		// Segments must not overlap, or a worker could raise its average by repeating its best cells.
		if !s.proof.checked || s.Results > len(r.found) || !s.Cells.intersect(st.tested).Empty() {
			continue
		}
		st.tested, st.proved = st.tested.Union(s.Cells), st.proved.Union(s.proof.cells)
		st.shares += uint64(len(s.proof.shares))
	}
	st.disregarded = j.tooFewShares(st.shares, st.tested)
	return st
}

// tooFewShares reports whether an honest worker would have found more shares in cells.
func (j *job) tooFewShares(shares uint64, cells RangeSet) bool {
	mean := j.cells.MeanShares() * cells.Len()
	return shares < mean && shares < leastShares(mean)
}

// counted returns the reported cells that count as done.
func (j *job) counted() RangeSet {
	if !j.shares() {
		return j.reported
	}
	done := j.confirmed()
	for _, w := range j.waiver() {
		if r := j.workers[w]; r != nil && !r.disregarded {
			done = done.Union(r.done)
		}
	}
	return done
}

// confirmed returns the cells that are saved, that have enough shares, or that two workers reported, at least one of them with a list of
// shares. Two reports without one prove nothing, since identities are free.
func (j *job) confirmed() RangeSet {
	var proved, tested, once, twice RangeSet
	for _, r := range j.workers {
		if !r.disregarded {
			unproved := r.done.Subtract(r.proved)
			proved, tested = proved.Union(r.proved), tested.Union(r.tested.Subtract(r.proved))
			once, twice = once.Union(unproved), twice.Union(once.intersect(unproved))
		}
	}
	return proved.Union(twice.intersect(tested)).Union(j.saved.cells)
}

// mayRepeat reports whether a report of cell by worker w would help the cell to count, when others have reported it already.
func (j *job) mayRepeat(w nonce.ID, cell uint64) bool {
	r := j.workers[w]
	return r != nil && r.proves() && !r.tested.Contains(cell)
}

// proves reports whether the worker has announced that it takes part and reports shares, and is not disregarded.
func (r *record) proves() bool { return r.hasStatus && r.status.Declined == "" && !r.disregarded }

// intersect returns the numbers that are in both s and other.
func (s RangeSet) intersect(other RangeSet) RangeSet { return s.Subtract(s.Subtract(other)) }
