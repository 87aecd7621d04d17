// This file holds the part of a sync or pull that transfers updates: requests, byte budgets and batch verification.

package session

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/progress"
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
func (s *Session) encode(ctx context.Context, u *wire.SyncUpdate, flow *policy.Flow) []byte {
	allowed := flow.Duration() < policy.TransferTurn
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

// checkWants rejects wants that are not sorted by owner or that repeat an owner, because each want costs an answer.
func checkWants(wants []wire.Want) error {
	if len(wants) > wire.MaxOwners {
		return fmt.Errorf("%w: over %d wants", wire.ErrTooLarge, wire.MaxOwners)
	}
	for i := 1; i < len(wants); i++ {
		if wants[i-1].Owner.Compare(wants[i].Owner) >= 0 {
			return fmt.Errorf("%w: wants out of order", wire.ErrMalformed)
		}
	}
	return nil
}

// sendWants sends wants in as many frames as they need.
func (s *Session) sendWants(topic string, wants []wire.Want) error {
	for wants := range slices.Chunk(wants, wire.MaxFrameItems) {
		if err := s.Send(&wire.SyncFrame{Wants: &wire.SyncWants{Topic: topic, Wants: wants}}); err != nil {
			return err
		}
	}
	return nil
}

// Pull requests the owners in wants, at most wire.MaxFrameItems, and applies the answers.
func (s *Session) Pull(ctx context.Context, topic string, wants []wire.Want) error {
	if err := s.sendWants(topic, wants); err != nil {
		return err
	}
	return s.receiveUpdates(ctx, topic, answers(wants))
}

// sendUpdates answers wants and then sends Done. It works in batches, so that a large topic is never in memory twice. If the budget runs
// out, it stops and tells the peer. If once is set, it skips copies that a concurrent sync with the peer has sent.
func (s *Session) sendUpdates(ctx context.Context, topic string, wants []wire.Want, once bool) error {
	flow, stop := s.measure(ctx, topic, true)
	defer stop()
	truncated := false
	for first := true; len(wants) > 0 && !truncated; first = false {
		var updates []wire.SyncUpdate
		if err := s.node.Do(ctx, func() {
			if first {
				s.Prioritize(topic, wants)
			}
			updates, wants = s.Answers(topic, wants, policy.MaxUpdate, once)
		}); err != nil {
			return err
		}
		for i := range updates {
			b := s.encode(ctx, &updates[i], flow)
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
	if truncated {
		s.Truncated = true
		if err := s.node.Do(ctx, s.ForgetSent); err != nil {
			return err
		}
	}
	return s.Send(&wire.SyncFrame{Done: true, More: truncated})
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

// expected describes what the peer may send before Done. Anything else is a protocol violation, because this node would pay for verifying
// it and then drop it.
type expected struct {
	update func(gossipstate.ID) bool   // reports whether updates of an owner are expected
	wants  func(*wire.SyncWants) error // handles wants; nil if none are expected
}

// answers expects updates of the owners in wants, which must be sorted by owner.
func answers(wants []wire.Want) expected {
	return expected{update: func(owner gossipstate.ID) bool {
		_, asked := slices.BinarySearchFunc(wants, owner, func(w wire.Want, id gossipstate.ID) int { return w.Owner.Compare(id) })
		return asked
	}}
}

func anyUpdate(gossipstate.ID) bool { return true }

// receiveUpdates applies updates until the peer sends Done. If the stream fails, it still applies those that have arrived.
func (s *Session) receiveUpdates(ctx context.Context, topic string, e expected) error {
	_, stop := s.measure(ctx, topic, false)
	defer stop()
	var b inbox
	err := s.collect(ctx, topic, &b, e)
	return errors.Join(err, s.flush(ctx, topic, &b))
}

// collect reads frames until the peer sends Done.
func (s *Session) collect(ctx context.Context, topic string, b *inbox, e expected) error {
	for {
		f, err := s.Receive()
		if err != nil {
			return err
		}
		switch {
		case f.Done:
			s.Truncated = s.Truncated || f.More
			return nil
		case f.Update != nil && f.Update.Topic == topic && e.update(f.Update.Update.Digest.Owner):
			b.add(f.Update)
			if s.Framer.waiting() && !b.full() && !f.Update.Update.More {
				continue
			}
			if err := s.flush(ctx, topic, b); err != nil {
				return err
			}
		case f.Wants != nil && f.Wants.Topic == topic && e.wants != nil:
			if err := e.wants(f.Wants); err != nil {
				return err
			}
		default:
			return ErrUnexpectedFrame
		}
	}
}

// flush verifies the updates in b and applies them in order, up to the first invalid one. It returns an error only for faults that the
// sender could have detected, and for too many useless updates.
func (s *Session) flush(ctx context.Context, topic string, b *inbox) error {
	if len(b.updates) == 0 {
		return nil
	}
	defer func() { *b = inbox{} }()
	verified, faults := wire.VerifyBatch(s.node.Domain(topic), b.updates)
	return s.try(ctx, func() error {
		established := s.node.PeerIsEstablished()
		for i := range verified {
			if faults[i] != nil {
				return faults[i]
			}
			if err := s.Take(b.frames[i], &verified[i], established); err != nil {
				return err
			}
		}
		return nil
	})
}

// Fetch is like Pull, but passes each verified update to take instead of applying it.
func (s *Session) Fetch(ctx context.Context, topic string, wants []wire.Want, take func(*wire.Verified) error) error {
	if err := s.sendWants(topic, wants); err != nil {
		return err
	}
	_, stop := s.measure(ctx, topic, false)
	defer stop()
	for asked := answers(wants); ; {
		f, err := s.Receive()
		if err != nil || f.Done {
			return err
		}
		if f.Update == nil || !asked.update(f.Update.Update.Digest.Owner) {
			return ErrUnexpectedFrame
		}
		v, err := wire.Verify(s.node.Domain(topic), f.Update.Update)
		if err != nil {
			return err
		}
		if err := take(&v); err != nil {
			return err
		}
	}
}
