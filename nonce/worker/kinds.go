package worker

// This file guards the calls of the kinds that an embedding program adds. Their methods take no context, and get their
// input from peers, so one job could otherwise block or crash one node after the other.

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/callback"
	"github.com/p2pnode/p2pnode/gossipstate/deep"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
	"github.com/p2pnode/p2pnode/nonce/sha256d"
)

// A call of a kind may take kindTimeout, or kindSlack times what its rate promises if that is longer. Guesses.
const (
	kindTimeout = 30 * time.Second
	kindSlack   = 100
)

// guardKinds returns kinds with a guard around each that is not built in. Calls are abandoned after life has ended.
func guardKinds(life context.Context, runner *callback.Runner, kinds nonce.Kinds) nonce.Kinds {
	guarded := make(nonce.Kinds, len(kinds))
	for name, kind := range kinds {
		g := &guardedKind{kind: kind, name: name, life: life, runner: runner}
		switch kind := kind.(type) {
		case nonce.ExecKind, sha256d.Kind:
			guarded[name] = kind
		case board.ShareKind:
			guarded[name] = guardedShareKind{g, kind}
		default:
			guarded[name] = g
		}
	}
	return guarded
}

type guardedKind struct {
	kind   nonce.Kind
	name   string
	life   context.Context // stored because the methods of a kind take none
	runner *callback.Runner
}

func callKind[T any](k *guardedKind, limit time.Duration, f func() (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(k.life, limit)
	defer cancel()
	return callback.Call(ctx, k.runner, "kind "+k.name, f)
}

func (k *guardedKind) Name() string { return k.name }

func (k *guardedKind) Complete(j *nonce.Job) error {
	job := deep.Copy(*j) // an abandoned call must not write to the caller's job
	completed, err := callKind(k, kindTimeout, func() (*nonce.Job, error) { return &job, k.kind.Complete(&job) })
	if err == nil {
		*j = *completed
	}
	return err
}

func (k *guardedKind) Open(j *nonce.Job) (nonce.Problem, error) {
	job := deep.Copy(*j)
	return k.open(func() (nonce.Problem, error) { return k.kind.Open(&job) })
}

func (k *guardedKind) open(f func() (nonce.Problem, error)) (nonce.Problem, error) {
	return callKind(k, kindTimeout, func() (nonce.Problem, error) {
		problem, err := f()
		if err != nil {
			return nil, err
		}
		return &guardedProblem{kind: k, problem: problem, rate: problem.Rate()}, nil
	})
}

type guardedShareKind struct {
	*guardedKind
	shares board.ShareKind
}

func (k guardedShareKind) OpenTarget(j *nonce.Job, target nonce.Target) nonce.Problem {
	job := deep.Copy(*j)
	problem, err := k.open(func() (nonce.Problem, error) { return k.shares.OpenTarget(&job, target), nil })
	if err != nil {
		failed := &guardedProblem{kind: k.guardedKind, rate: 1}
		failed.cannotScan.Store(true)
		failed.cannotVerify.Store(true)
		return failed
	}
	return problem
}

type guardedProblem struct {
	kind    *guardedKind
	problem nonce.Problem
	rate    float64

	cannotScan   atomic.Bool // a call of Scan has failed, so its result does not mean that the range has no hit
	cannotVerify atomic.Bool // a call of Verify was abandoned, and each further one could delay all jobs as long
}

// isFaulty reports whether this node must not search p, which may be nil.
func isFaulty(p nonce.Problem) bool {
	g, guarded := p.(*guardedProblem)
	return guarded && (g.cannotScan.Load() || g.cannotVerify.Load())
}

func (p *guardedProblem) Rate() float64 { return p.rate }

// limit returns how long a call may take that tries the given number of nonces.
func (p *guardedProblem) limit(nonces uint64) time.Duration {
	seconds := min(kindSlack*float64(nonces)/p.rate, nonce.MaxRunTime.Seconds())
	return max(kindTimeout, time.Duration(seconds*float64(time.Second)))
}

// attempt is the result of Scan or Verify.
type attempt struct {
	nonce.Result
	hit bool
}

// Scan reports no hit after a failure. The caller must check isFaulty before it counts r as searched.
func (p *guardedProblem) Scan(r nonce.Range) (nonce.Result, bool) {
	if p.cannotScan.Load() {
		return nonce.Result{}, false
	}
	a, err := callKind(p.kind, p.limit(r.Len()), func() (a attempt, _ error) {
		a.Result, a.hit = p.problem.Scan(r)
		return a, nil
	})
	if err != nil {
		p.cannotScan.Store(true)
	}
	return a.Result, a.hit
}

// Verify rejects a nonce that it cannot check, and returns the highest hash so that it is no share either.
func (p *guardedProblem) Verify(n uint64) (nonce.Hash, bool) {
	if p.cannotVerify.Load() {
		return highestHash(), false
	}
	a, err := callKind(p.kind, p.limit(1), func() (a attempt, _ error) {
		a.Hash, a.hit = p.problem.Verify(n)
		return a, nil
	})
	if errors.Is(err, callback.ErrAbandoned) {
		p.cannotVerify.Store(true)
	}
	if err != nil {
		return highestHash(), false
	}
	return a.Hash, a.hit
}

func highestHash() (h nonce.Hash) {
	for i := range h {
		h[i] = 0xff
	}
	return h
}
