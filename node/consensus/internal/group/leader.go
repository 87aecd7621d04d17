// This file holds what a voter does while it leads: proposals, linearizable reads, and handing over the leadership.

package group

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Limits of one batch of proposals. Both are guesses.
const (
	maxBatch      = 1024
	maxBatchBytes = 4 << 20
)

// Leader is one term of this node's leadership. Its methods are safe for concurrent use, and fail with ErrNotLeader after the term.
type Leader struct {
	Group   ID
	Term    uint64
	Machine StateMachine // the live instance

	proposals chan *proposal
	reads     chan chan struct{}
	done      chan struct{}
}

type proposal struct {
	data   []byte
	result any
	err    error
	done   chan struct{} // closed when result or err is set
}

// Done returns a channel that is closed when the term has ended.
func (l *Leader) Done() <-chan struct{} { return l.done }

// Propose appends a command to the log, and returns the result of StateMachine.Apply. Concurrent calls share a write to the store.
// After ErrNotLeader or an error of ctx, the command may still be committed.
func (l *Leader) Propose(ctx context.Context, command []byte) (any, error) {
	return l.proposeEntry(ctx, []byte{entryCommand}, command)
}

func (l *Leader) proposeEntry(ctx context.Context, header, command []byte) (any, error) {
	if len(command) > MaxMessage {
		return nil, ErrTooLarge
	}
	p := &proposal{data: slices.Concat(header, command), done: make(chan struct{})}
	if err := submit(ctx, l, l.proposals, p, p.done); err != nil {
		return nil, err
	}
	return p.result, p.err
}

// ReadIndex returns once the state machine has every command that was committed before the call, by any leader.
func (l *Leader) ReadIndex(ctx context.Context) error {
	done := make(chan struct{})
	return submit(ctx, l, l.reads, done, done)
}

// submit queues a request for the voter's goroutine, and waits until that closes done.
func submit[T any](ctx context.Context, l *Leader, queue chan<- T, request T, done <-chan struct{}) error {
	for err := ctx.Err(); err == nil; err = ctx.Err() {
		select {
		case queue <- request:
			queue = nil
		case <-done:
			return nil
		case <-ctx.Done():
		case <-l.done:
			select {
			case <-done:
				return nil
			default:
				return ErrNotLeader
			}
		}
	}
	return ctx.Err()
}

// leadership is the part of a term that belongs to the voter's goroutine.
type leadership struct {
	*Leader
	cancel     context.CancelFunc
	pending    []*proposal // in the order of the log
	rounds     map[uint64]*readRound
	lastRound  uint64
	changing   bool                  // a membership change is proposed and not yet applied
	paused     bool                  // see pauseGrants
	candidates map[peer.ID]time.Time // peers that an operator is adding, with the time of the latest request
}

// readRound is the reads that share one round of heartbeats.
type readRound struct {
	// index is the end of the log when the round began. Raft's read index is the commit index, which is too low if this leader was
	// saved with an entry in flight, has confirmed that entry, and was reverted.
	index     uint64
	confirmed bool // a quorum has confirmed the leadership
	waiters   []chan struct{}
}

// leads reports whether the leadership is still this voter's. Messages may have deposed it since the last updateLeadership.
func (v *voter) leads() bool {
	status := v.raft.BasicStatus()
	return v.leadership != nil && status.RaftState == raft.StateLeader && status.GetTerm() == v.leadership.Term
}

// updateLeadership ends the leadership of a past term, and begins one when the first entry of this voter's term is applied.
func (v *voter) updateLeadership(ctx context.Context) {
	if v.leads() {
		return
	}
	v.stepDown()
	if status := v.raft.BasicStatus(); status.RaftState != raft.StateLeader || v.appliedTerm != status.GetTerm() {
		return
	}
	l := &Leader{
		Group: v.id.Group, Term: v.appliedTerm, Machine: v.live.StateMachine,
		proposals: make(chan *proposal, maxBatch), reads: make(chan chan struct{}, maxBatch), done: make(chan struct{}),
	}
	ctx, cancel := context.WithCancel(ctx)
	v.leadership = &leadership{Leader: l, cancel: cancel, rounds: map[uint64]*readRound{}, candidates: map[peer.ID]time.Time{}}
	previous, ended := v.lastLead, make(chan struct{})
	v.lastLead = ended
	v.workers.Go(func() {
		defer close(ended)
		if previous != nil {
			<-previous
		}
		v.service.Lead(ctx, l)
	})
}

func (v *voter) stepDown() {
	if v.leadership != nil {
		close(v.leadership.done)
		v.leadership.cancel()
		v.leadership = nil
	}
}

// propose appends first and the proposals that wait behind it.
func (v *voter) propose(first *proposal) {
	batch, size := []*proposal{first}, len(first.data)
	for len(v.leadership.proposals) > 0 && len(batch) < maxBatch && size < maxBatchBytes {
		p := <-v.leadership.proposals
		batch, size = append(batch, p), size+len(p.data)
	}
	m := &raftpb.Message{Type: raftpb.MsgProp.Enum(), From: new(v.id.Store)}
	for _, p := range batch {
		m.Entries = append(m.Entries, &raftpb.Entry{Data: p.data})
	}
	if v.leads() && v.raft.Step(m) == nil {
		v.leadership.pending = append(v.leadership.pending, batch...)
		return
	}
	for _, p := range batch {
		p.err = ErrNotLeader
		close(p.done)
	}
}

// applied takes note of an entry of this term. Only this leader has proposed such entries, and they commit in that order.
func (o *leadership) applied(e *raftpb.Entry, result any) {
	switch {
	case isConfChange(e):
		o.changing = false
	case isCommand(e):
		p := o.pending[0]
		o.pending[0], o.pending = nil, o.pending[1:]
		p.result = result
		close(p.done)
	}
}

// read starts one round for first and the reads that wait behind it.
func (v *voter) read(first chan struct{}) {
	o, round := v.leadership, &readRound{waiters: []chan struct{}{first}}
	for range len(o.reads) {
		round.waiters = append(round.waiters, <-o.reads)
	}
	if v.leads() {
		round.index, _ = v.memory.LastIndex()
		o.lastRound++
		o.rounds[o.lastRound] = round
		v.raft.ReadIndex(binary.BigEndian.AppendUint64(nil, o.lastRound))
	}
}

// confirm releases the reads whose index is confirmed and applied.
func (o *leadership) confirm(states []raft.ReadState, applied uint64) {
	for _, s := range states {
		if round := o.rounds[binary.BigEndian.Uint64(s.RequestCtx)]; round != nil {
			round.index, round.confirmed = max(round.index, s.Index), true
		}
	}
	for id, round := range o.rounds {
		if !round.confirmed || round.index > applied {
			continue
		}
		for _, done := range round.waiters {
			close(done)
		}
		delete(o.rounds, id)
	}
}

// transfer hands the leadership to the connected voter with the longest log. It reports whether there is one.
func (v *voter) transfer() bool {
	var best, match uint64
	v.raft.WithProgress(func(store uint64, kind raft.ProgressType, p tracker.Progress) {
		if store != v.id.Store && kind == raft.ProgressTypePeer && v.reaches(store) && p.Match >= match {
			best, match = store, p.Match
		}
	})
	if best == raft.None || !v.leads() {
		return false
	}
	v.raft.TransferLeader(best)
	return true
}

// StepDown hands the leadership to another voter, if this node leads and one is connected. It waits for that at most one election timeout.
func (g *Group) StepDown(ctx context.Context) {
	v := g.running()
	if v == nil || v.status().leadership == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, g.cfg.ElectionTimeout)
	defer cancel()
	err := v.do(ctx, func() error {
		if !v.transfer() {
			return errors.ErrUnsupported
		}
		return nil
	})
	// Wait for the successor, not only for the end of the term: it may need this voter's vote.
	for view, changed := g.View(); err == nil && (view.Leader == "" || view.Leader == g.self); view, changed = g.View() {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
