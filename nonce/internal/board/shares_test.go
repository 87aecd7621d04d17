package board

import (
	"crypto/sha256"
	"encoding/binary"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/p2pnode/p2pnode/nonce"
)

// hashKind is a ShareKind that counts the hashes that it verifies.
type hashKind struct{ verified *int }

func (hashKind) Name() string                               { return "hash" }
func (hashKind) Complete(*nonce.Job) error                  { return nil }
func (k hashKind) Open(j *nonce.Job) (nonce.Problem, error) { return k.OpenTarget(j, j.Target), nil }
func (k hashKind) OpenTarget(_ *nonce.Job, t nonce.Target) nonce.Problem {
	return hashProblem{target: t, verified: k.verified}
}

type hashProblem struct {
	list
	target   nonce.Target
	verified *int
}

func uniform(n uint64) nonce.Hash { return sha256.Sum256(binary.BigEndian.AppendUint64(nil, n)) }

func (p hashProblem) Verify(n uint64) (nonce.Hash, bool) {
	*p.verified++
	return uniform(n), uniform(n).Meets(p.target)
}

// shareTable is a table whose job needs shares and has 20 cells of 200 nonces, none of them a result.
type shareTable struct {
	*table
	def      nonce.Job
	verified int
}

func newShareTable(t testing.TB, change ...func(*nonce.Job)) *shareTable {
	x := &shareTable{def: nonce.Job{Kind: "hash", Range: nonce.Range{End: 4000}, Target: nonce.Target{31: 1}, Cell: 200, Submitted: t0, Shares: true}}
	for _, c := range change {
		c(&x.def)
	}
	x.table = &table{t: t, b: NewBoard(nonce.NewKinds(hashKind{&x.verified})), now: t0, job: nonce.NewJobID(id(9), EncodeJob(&x.def))}
	x.say(9, Key{Part: PartDefinition}, EncodeJob(&x.def))
	return x
}

// sharesOf scans cells.
func (x *shareTable) sharesOf(cells RangeSet) (shares []uint64) {
	target := x.def.ShareTarget()
	for c := range cells.Values() {
		for n := range NewRangeSet(x.def.Cells().At(c)).Values() {
			if uniform(n).Meets(target) {
				shares = append(shares, n)
			}
		}
	}
	return shares
}

// report makes a worker join the job and claim cells, of which it has scanned only some.
func (x *shareTable) report(owner byte, segment int, claimed, scanned RangeSet) {
	x.say(owner, Key{Part: PartStatus}, EncodeStatus(Status{}))
	x.say(owner, Key{Part: PartDone, Segment: segment}, EncodeDone(Segment{Cells: claimed, HasShares: true, Shares: x.sharesOf(scanned)}))
}

func TestCellCountsWithTwoSharesOrASecondWorker(t *testing.T) {
	x := newShareTable(t)
	shares := append(x.sharesOf(cells(0, 18)), x.sharesOf(Single(18))[:2]...)
	shares = append(shares, x.sharesOf(Single(19))[0])
	x.say(1, Key{Part: PartStatus}, EncodeStatus(Status{}))
	x.say(1, Key{Part: PartDone}, EncodeDone(Segment{Cells: cells(0, 20), HasShares: true, Shares: shares}))
	p := x.progress(1)
	require.Equal(t, []any{nonce.Running, uint64(3800), uint64(200), nonce.Waiting{Cause: nonce.Unconfirmed}}, []any{p.State, p.Done, p.Unconfirmed, p.Waiting})
	require.Equal(t, []nonce.Contribution{{Worker: id(1), Accepted: 19, Unconfirmed: 1, Shares: uint64(len(shares))}}, x.b.Contributions(x.job))

	x.say(2, Key{Part: PartStatus}, EncodeStatus(Status{}))
	require.Empty(t, x.assign(1, 1, 2), "a worker does not confirm itself")
	require.Equal(t, []uint64{19}, x.assign(2, 1, 2))
	x.report(2, 0, Single(19), RangeSet{})
	require.Equal(t, nonce.Running, x.progress().State, "a disregarded worker confirms nothing")
	x.report(2, 1, cells(0, 10), cells(0, 10))
	require.Equal(t, nonce.Exhausted, x.progress().State)
}

func TestWorkerWithTooFewSharesIsDisregardedAndItsCellsAreReissued(t *testing.T) {
	x := newShareTable(t)
	x.report(2, 0, cells(12, 20), cells(12, 20))
	x.report(1, 0, cells(0, 6), cells(0, 6))
	require.Equal(t, uint64(2800), x.progress().Done)
	x.report(1, 1, cells(6, 12), RangeSet{})
	require.Equal(t, uint64(1600), x.progress().Done)
	c := x.b.Contributions(x.job)[0]
	require.Equal(t, []any{nonce.Disregarded, uint64(0), uint64(12)}, []any{c.Excluded, c.Accepted, c.Rejected})
	require.Empty(t, x.assign(1, 1, 2))
	require.Equal(t, []uint64{0, 1, 2, 3, 4, 5, 6, 7}, x.assign(2, 1, 2))
	require.Equal(t, nonce.Waiting{Cause: nonce.Disregarded, Workers: []nonce.ID{id(1)}}, x.progress(1).Waiting)

	x.report(1, 2, cells(0, 6), cells(0, 6))
	require.Equal(t, c, x.b.Contributions(x.job)[0], "shares count once")
}

func TestFalseSharesCountAgainstTheirWorker(t *testing.T) {
	x := newShareTable(t)
	forged := slices.Collect(cells(0, 200).Values())
	for name, shares := range map[string][]uint64{"forged": forged, "of another cell": x.sharesOf(cells(0, 2)), "outside": {1 << 60}} {
		x.verified = 0
		err := x.apply(1, Key{Part: PartDone}, EncodeDone(Segment{Cells: Single(0), HasShares: true, Shares: shares}))
		require.ErrorContains(t, err, string(nonce.FalseShare), name)
		require.LessOrEqual(t, x.verified, len(x.sharesOf(Single(0)))+1, "the first false share ends the check")
		require.Zero(t, x.progress().Done)
		require.Equal(t, nonce.Disregarded, x.b.Contributions(x.job)[0].Excluded)
	}
}

func TestEachShareIsHashedOnce(t *testing.T) {
	x := newShareTable(t)
	for end := range uint64(20) {
		x.report(1, 0, cells(0, end+1), cells(0, end+1))
		x.progress(1)
	}
	x.say(9, Key{Part: PartDefinition}, nil)
	x.say(9, Key{Part: PartDefinition}, EncodeJob(&x.def))
	require.Equal(t, nonce.Exhausted, x.progress().State)
	require.Equal(t, len(x.sharesOf(cells(0, 20))), x.verified)
}

func TestCellsWithoutSharesNeedAConfirmationOrAWaiver(t *testing.T) {
	x := newShareTable(t)
	x.done(1, 0, cells(0, 20))
	x.done(2, 0, cells(0, 10))
	require.Zero(t, x.progress().Done, "two workers without shares do not confirm each other")

	want, _ := x.b.Waiver(x.job, id(9), participants(2))
	require.Equal(t, []nonce.ID{id(2)}, want, "1 is not a live worker")
	x.say(1, Key{Part: PartWaiver}, EncodeWaiver([]nonce.ID{id(1)}))
	require.Zero(t, x.progress().Done, "only the submitter's waiver counts")
	x.say(9, Key{Part: PartWaiver}, EncodeWaiver(want))
	require.Equal(t, uint64(2000), x.progress().Done)
	require.Equal(t, nonce.ProofWaived, x.progress().Proof)

	x.report(3, 0, Single(0), Single(0))
	want, have := x.b.Waiver(x.job, id(9), participants(1, 2, 3))
	require.Empty(t, want, "3 can confirm")
	require.Equal(t, []nonce.ID{id(2)}, have)
	x.say(9, Key{Part: PartWaiver}, nil)
	require.Equal(t, uint64(200), x.progress().Done)
	require.Empty(t, x.assign(2, 1, 2, 3))
	require.Len(t, x.assign(3, 1, 2, 3), 19)
}

func TestSharesGiveTheSameVerdictInAnyOrder(t *testing.T) {
	type write struct {
		owner byte
		key   Key
		value []byte
	}
	model := newShareTable(t)
	rapid.Check(t, func(rt *rapid.T) {
		writes := []write{{9, Key{Part: PartDefinition}, EncodeJob(&model.def)}, {9, Key{Part: PartWaiver}, EncodeWaiver([]nonce.ID{id(1)})}}
		for i := range 6 {
			start, n := rapid.Uint64Range(0, 15).Draw(rt, "start"), rapid.Uint64Range(1, 5).Draw(rt, "cells")
			s := Segment{Cells: cells(start, start+n), HasShares: rapid.Bool().Draw(rt, "shares")}
			s.Shares = model.sharesOf(cells(start, start+rapid.Uint64Range(0, n).Draw(rt, "scanned")))
			writes = append(writes, write{byte(1 + i%3), Key{Part: PartDone, Segment: i}, EncodeDone(s)})
		}
		outcome := func(writes []write) []any {
			x := newShareTable(t)
			x.b = NewBoard(x.b.kinds)
			for _, w := range writes {
				x.say(w.owner, w.key, w.value)
				x.b.State(x.job, nil, t0)
			}
			return []any{x.progress(1, 2, 3), x.b.Contributions(x.job)}
		}
		require.Equal(rt, outcome(writes), outcome(rapid.Permutation(writes).Draw(rt, "order")))
	})
}

func TestLeastSharesIsThePoissonQuantile(t *testing.T) {
	for _, mean := range []uint64{1, 13, 14, 16, 32, 160, 1001, 1600, 65536} {
		var k uint64
		for sum := 0.0; ; k++ {
			factorial, _ := math.Lgamma(float64(k + 1))
			if sum += math.Exp(float64(k)*math.Log(float64(mean)) - float64(mean) - factorial); sum >= 1e-6 {
				break
			}
		}
		require.Equal(t, k, leastShares(mean), "mean %d", mean)
	}
}

// The vectors of PROTOCOL.md.
func TestShareVectors(t *testing.T) {
	var least []uint64
	for _, n := range []uint64{1, 2, 10, 100, 4096} {
		least = append(least, leastShares(16*n))
	}
	require.Equal(t, []uint64{1, 9, 104, 1414, 64323}, least)
	j := nonce.Job{Range: nonce.Range{End: 1 << 32}, Cell: 1 << 20}
	require.Equal(t, "0001000000000000ffffffffffffffffffffffffffffffffffffffffffffffff", j.ShareTarget().String())
	require.Equal(t, `{"cells":"0","shares":"BacCxKAE"}`, string(EncodeDone(Segment{Cells: Single(0), HasShares: true, Shares: []uint64{5, 300, 70000}})))
}

func TestWaitingNamesTheCause(t *testing.T) {
	x := newTable(t)
	require.Equal(t, nonce.Waiting{Cause: nonce.NoWorkers}, x.progress().Waiting)
	require.Zero(t, x.progress(1).Waiting, "it has time to join")
	x.now = x.now.Add(joinGrace + time.Second)
	require.Equal(t, nonce.Waiting{Cause: nonce.Absent, Workers: []nonce.ID{id(1), id(2)}}, x.progress(2, 1).Waiting)
	for w, cause := range map[byte]nonce.Cause{2: nonce.Paused, 3: nonce.Untrusted, 4: nonce.Untrusted} {
		x.say(w, Key{Part: PartStatus}, EncodeStatus(Status{Declined: cause}))
	}
	require.Equal(t, nonce.Waiting{Cause: nonce.Paused, Workers: []nonce.ID{id(2)}}, x.progress(1, 2).Waiting)
	require.Equal(t, nonce.Waiting{Cause: nonce.Untrusted, Workers: []nonce.ID{id(3), id(4)}}, x.progress(1, 2, 3, 4).Waiting)
	x.lease(1, 0)
	require.Zero(t, x.progress(1, 2, 3, 4).Waiting)
}

func FuzzDecodeShares(f *testing.F) {
	f.Add("BacCxKAE")
	f.Add("gAA")
	f.Fuzz(func(t *testing.T, text string) {
		if shares, err := decodeShares(text); err == nil {
			require.True(t, slices.IsSorted(shares))
			require.Len(t, slices.Compact(slices.Clone(shares)), len(shares))
			require.Equal(t, text, encodeShares(shares))
		}
	})
}

func FuzzDecodeStatusAndWaiver(f *testing.F) {
	f.Add(EncodeStatus(Status{Declined: nonce.Paused}))
	f.Add(EncodeWaiver([]nonce.ID{id(1)}))
	f.Add([]byte(`{"declined":"\u001b[2J","workers":["zz"]}`))
	f.Fuzz(func(t *testing.T, value []byte) {
		if s, err := decodeStatus(value); err == nil {
			require.Regexp(t, `^[a-z0-9-]{0,32}$`, string(s.Declined))
		}
		if workers, err := decodeWaiver(value); err == nil {
			again, err := decodeWaiver(EncodeWaiver(workers))
			require.NoError(t, err)
			require.Equal(t, workers, again)
		}
	})
}
