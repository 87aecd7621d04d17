// This file holds the part of a sync or pull that transfers updates: byte budgets and batch verification.

package session

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/progress"
	"github.com/p2pnode/p2pnode/gossipstate/internal/syncer"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// sessionBytes is how much one side normally sends in one session. Other peers then get their turn, and the next session transfers
	// the rest. The value is a guess.
	sessionBytes = 16 << 20
	// limitedBytes replaces sessionBytes on a limited connection, which a relay typically closes after 128 KiB in either direction.
	limitedBytes = 96 << 10
	// reportEvery is the shortest time between two reports of a transfer to the holder.
	reportEvery = 100 * time.Millisecond
)

// measure reports the progress of a transfer to the holder and to ctx, until stop is called.
func (s *Session) measure(ctx context.Context, topic string, sending bool) (flow *policy.Flow, stop func()) {
	flow = &policy.Flow{Start: time.Now()}
	reported := flow.Start
	s.Framer.onProgress = func(bytes int) {
		if flow.Add(bytes, time.Now()); flow.Last.Sub(reported) >= reportEvery {
			reported = flow.Last
			progress.Note(ctx)
			if err := s.try(ctx, func() error { return s.Flowed(topic, sending, *flow) }); err != nil {
				s.aborted = err
				_ = s.Framer.stream.Reset()
			}
		}
	}
	return flow, func() {
		if flow.Bytes > 0 {
			progress.Note(ctx)
		}
		if s.Framer.onProgress = nil; reported.After(flow.Start) {
			_ = s.node.Do(context.WithoutCancel(ctx), s.FlowEnded) // it fails only if the node has stopped
		}
	}
}

// encode returns the frame of an update, or nil if the transfer must end before it.
func (s *Session) encode(ctx context.Context, u *wire.SyncUpdate, continuesCopy bool, flow *policy.Flow) []byte {
	allowed := flow.Duration() < policy.TransferTurn
	if !allowed && continuesCopy && !s.node.PeerIsMember() {
		_ = s.node.Do(ctx, func() { allowed = s.MayFinishCopy() }) // after an error the stream is reset
		if allowed && s.Extend != nil {
			s.Extend()
		}
	}
	if allowed && s.IsLargeWrite(u) {
		_ = s.node.Do(ctx, func() { allowed = s.MaySend(u.Topic) }) // after an error the stream is reset
	}
	b := wire.MarshalSyncFrame(&wire.SyncFrame{Update: u})
	if isScarce := flow.Slow() || s.Framer.stream.Conn().Stat().Limited; isScarce && s.Framer.window.on {
		b = deflate(b)
	}
	if !allowed || !s.withinBudget(len(b)) {
		return nil
	}
	return b
}

// withinBudget reports whether an update of n bytes may be sent. The first one always may, or a large one would never be transferred.
func (s *Session) withinBudget(n int) bool { return s.Sent == 0 || s.Framer.sent+n <= s.Budget }

// sendUpdates sends the updates of a transfer, for as long as the budget lasts.
func (s *Session) sendUpdates(ctx context.Context, m *syncer.Machine) error {
	flow, stop := s.measure(ctx, m.Topic(), true)
	defer stop()
	truncated := false
	for m.HasUpdates() && !truncated {
		var batch holder.Batch
		if err := s.node.Do(ctx, func() { batch = m.NextUpdates() }); err != nil {
			return err
		}
		updates := batch.Updates()
		for i := range updates {
			b := s.encode(ctx, &updates[i], i > 0 && updates[i-1].Update.More, flow)
			if truncated = b == nil; truncated {
				break
			}
			s.Sent++
			if s.Framer.Queue(b); len(s.Framer.queued) < readAhead {
				continue
			}
			if err := s.Framer.flush(); err != nil {
				return err
			}
		}
	}
	m.UpdatesSent(truncated)
	if truncated {
		return s.Framer.flush()
	}
	done, _ := m.Next()
	return s.sendAll(done) // together with the queued updates, whose progress counts too
}

// inbox collects updates that arrived together, to verify their signatures as a batch. On a slow stream each batch has one update. All
// are of one topic and from one peer, which is responsible for an invalid one.
type inbox struct {
	updates []wire.Update
	frames  []*wire.SyncUpdate
	bytes   int
}

func (b *inbox) add(u *wire.SyncUpdate) {
	b.updates, b.frames = append(b.updates, u.Update), append(b.frames, u)
	b.bytes += holder.SizeOf(u.Update.Entries)
}

func (b *inbox) full() bool {
	return len(b.updates) >= holder.BatchUpdates || b.bytes >= holder.BatchBytes
}

// batchFunc takes a batch of verified updates, together with their frames.
type batchFunc func(ctx context.Context, frames []*wire.SyncUpdate, verified []wire.Verified) error

// receiveUpdates passes the updates of a transfer to take. If the stream fails, it still passes those that have arrived.
func (s *Session) receiveUpdates(ctx context.Context, m *syncer.Machine, take batchFunc) error {
	_, stop := s.measure(ctx, m.Topic(), false)
	defer stop()
	var b inbox
	for {
		f, err := s.Receive()
		if err == nil {
			err = m.Receive(&f)
		}
		if err != nil || f.Done {
			return errors.Join(err, s.flush(ctx, &b, take))
		}
		if f.Update == nil {
			continue
		}
		b.add(f.Update)
		if s.Framer.waiting() && !b.full() && !f.Update.Update.More {
			continue
		}
		if err := s.flush(ctx, &b, take); err != nil {
			return err
		}
	}
}

// flush verifies the updates in b, and passes those before the first invalid one to take.
func (s *Session) flush(ctx context.Context, b *inbox, take batchFunc) error {
	if len(b.updates) == 0 {
		return nil
	}
	defer func() { *b = inbox{} }()
	verified, faults := wire.VerifyBatch(s.node.Domain(b.frames[0].Topic), b.updates)
	for i, fault := range faults {
		if fault != nil {
			return cmp.Or(take(ctx, b.frames[:i], verified[:i]), fault)
		}
	}
	return take(ctx, b.frames, verified)
}

// apply is the batchFunc that gives the updates to the Holder. It fails if the peer sends too many useless ones.
func (s *Session) apply(ctx context.Context, frames []*wire.SyncUpdate, verified []wire.Verified) error {
	return s.try(ctx, func() error {
		established := s.node.PeerIsEstablished()
		for i := range verified {
			if err := s.Take(frames[i], &verified[i], established); err != nil {
				return err
			}
		}
		return nil
	})
}
