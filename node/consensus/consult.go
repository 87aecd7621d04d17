// This file keeps the read cache right when the leader's keys are not: when it cannot write them, and when they go back.

package consensus

import (
	"context"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/node/consensus/internal/group"
	"github.com/p2pnode/p2pnode/node/internal/fsm"
)

// standInAfter is how long a voter waits for the leader's keys before it publishes a change itself (guess: many rumor delays).
const standInAfter = time.Second

// standIn publishes the changes that this node's voter has applied and gossip has not brought, as when the leader's quota is full. If
// that fails too, the voter's record says so, and all nodes ask the leader.
func (s *service) standIn(ctx context.Context) {
	for {
		applied := s.applied.next()
		view, viewChanged := s.group.View()
		var failed bool
		if live, id := s.group.Machine(); live != nil && view.Leader != "" {
			m := live.(*machine)
			m.mu.Lock()
			changed, last := m.changed, m.state.Last()
			m.mu.Unlock()
			if !wait.Sleep(ctx, standInAfter) {
				return
			}
			if mutations := m.missingFrom(s.gossiped.Load(), id, changed, last); len(mutations) > 0 {
				_, err := s.group.Topic().Write(ctx, mutations...)
				failed = err != nil
			}
		}
		if s.group.SetUnpublished(failed); failed {
			continue
		}
		select {
		case <-applied:
		case <-viewChanged:
		case <-ctx.Done():
			return
		}
	}
}

// missingFrom returns the mutations that publish the buckets which p shows as of before the given indexes, and the head if p lacks the
// record last.
func (m *machine) missingFrom(p *readCache, id fsm.Group, changed [fsm.Buckets]uint64, last uint64) []gossipstate.Mutation {
	if p.group != id {
		return nil
	}
	mutations, _ := m.encodeBuckets(id, func(i int, _ uint64) bool {
		return p.buckets[i] == nil || p.buckets[i].Index < changed[i]
	})
	if p.last < last {
		mutations = append(mutations, (&fsm.Window{Group: id}).Append(fsm.Segment{}, m.last(), time.Now())...)
	}
	return mutations
}

// consult asks the leader for the holders and the head whenever a voter reports changes that it cannot publish, or the mirror has seen
// a value go back. Like any request, that also checks the group against the watermark.
func (s *service) consult(ctx context.Context) {
	var answered group.View
	for {
		view, changed := s.group.View()
		if view.Unpublished == 0 || view.Unpublished == answered.Unpublished && view.Group == answered.Group {
			select {
			case <-ctx.Done():
				return
			case <-changed:
				continue
			case <-s.verify:
			}
		}
		for ctx.Err() == nil {
			if view, changed = s.group.View(); view.Leader == "" || view.RolledBack {
				_ = s.await(ctx, changed) // the loop checks ctx
			} else if reply, err := s.request(ctx, fsm.Request{Op: fsm.Query}); err != nil {
				wait.Sleep(ctx, s.group.ElectionTimeout())
			} else {
				s.queried.Store(&readCache{group: reply.Group, buckets: bucketsOf(reply.Group, reply.Index, reply.Holders), last: reply.Last})
				s.written.fire()
				break
			}
		}
		if answered = view; !wait.Sleep(ctx, retryInterval) {
			return
		}
	}
}

// checkReply returns ErrRolledBack if the leader's reply is older than what this node had seen before it sent the request. Otherwise it
// advances the watermark.
func (s *service) checkReply(before group.Watermark, op fsm.Op, reply fsm.Reply) error {
	if reply.Index == 0 { // the request was refused without a look at the log
		return nil
	}
	now := group.Watermark{Group: reply.Group, Index: reply.Index, Last: reply.Last}
	for _, o := range reply.Outcomes {
		now.Last = max(now.Last, o.Seq)
	}
	shorter := showsFewerRecords(op, reply, before.Last)
	// A reply of another group is comparable only if that group is the successor, in which case the index of the watermark carries over.
	if now.Index < min(before.Index, s.group.Watermark().Index) || shorter && now.Group == before.Group {
		s.group.NoteRollback(now.Group)
		return ErrRolledBack
	}
	if s.group.Advance(now); reply.TTL > 0 {
		s.group.NoteLease(now.Group)
	}
	return nil
}

// showsFewerRecords reports whether reply proves that the log had fewer than known records when the request arrived.
func showsFewerRecords(op fsm.Op, reply fsm.Reply, known uint64) bool {
	isRetry := op == fsm.Append && reply.Last > 0 // its outcomes are old
	if op == fsm.Query || op == fsm.Head || isRetry {
		return reply.Last < known
	}
	return slices.ContainsFunc(reply.Outcomes, func(o fsm.Outcome) bool { return o.Status == fsm.OK && o.Seq <= known })
}
