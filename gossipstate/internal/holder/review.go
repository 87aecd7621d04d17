package holder

import (
	"fmt"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file holds the last step of the sync of a topic: a review, if package lifetime needs one.

// reportPart is the size of a report's parts, which leaves room for the rest of a frame.
const reportPart = wire.MaxFrame / 2

func reportFrames(topic string, r *lifetime.Report) (frames []*wire.SyncFrame) {
	for part := range slices.Chunk(r.Encode(), reportPart) {
		frames = append(frames, &wire.SyncFrame{Review: &wire.SyncReview{Topic: topic, Part: part, More: true}})
	}
	frames[len(frames)-1].Review.More = false
	return frames
}

// TopicDone records that the initiator has fetched what the peer has of a topic. It returns the request for a review, or nil.
// If the peer is still sending a copy in another session, it sets Truncated instead.
func (s *Sync) TopicDone(topic string) []*wire.SyncFrame {
	if _, _, both := s.Owners(topic); !both {
		return nil
	}
	if s.lacksOffered(topic) {
		s.Truncated, s.overlapped = true, true
		return nil
	}
	s.takeDroppedClock(topic)
	now := s.h.env.Now()
	request := s.h.Life.Synced(topic, s.peer, s.theirSummary(topic).Marks, now)
	if s.h.runLifetime(now); request == nil {
		return nil
	}
	return reportFrames(topic, request)
}

// TakeReport adds a frame to the peer's request or report, and reports whether more follow. It does not use the Holder.
func (s *Sync) TakeReport(topic string, f *wire.SyncFrame) (more bool, err error) {
	switch part := f.Review; {
	case part == nil, part.Topic != topic, part.More && len(part.Part) < reportPart:
		return false, fmt.Errorf("%w: unexpected frame", wire.ErrMalformed)
	case len(s.parts)+len(part.Part) > lifetime.MaxReport:
		return false, fmt.Errorf("%w: report of over %d bytes", wire.ErrTooLarge, lifetime.MaxReport)
	case !s.h.cfg.KeepsKeys:
		return false, fmt.Errorf("%w: review in a network that is not trusted", wire.ErrMalformed)
	}
	if s.parts = append(s.parts, f.Review.Part...); f.Review.More {
		return true, nil
	}
	s.report, err = lifetime.ParseReport(s.parts)
	s.parts = nil
	return false, err
}

// AnswerReview returns the responder's report.
func (s *Sync) AnswerReview(topic string) []*wire.SyncFrame {
	report := s.h.Life.Answer(topic, s.peer, s.report, s.h.env.Now())
	if s.mayBeForked(topic) {
		report.MarkPartial()
	}
	return reportFrames(topic, report)
}

func (s *Sync) noteMisfit(topic string) {
	if !slices.Contains(s.misfits, topic) {
		s.misfits = append(s.misfits, topic)
	}
}

// noteUncompared records that the peer's want of this node's own state stays unanswered. The peer then cannot test its copy
// against that state, which may come from another branch.
func (s *Sync) noteUncompared(topic string, want wire.Want) {
	if holdsCopy := want.Generation != 0; holdsCopy {
		s.noteMisfit(topic)
	}
}

// mayBeForked reports whether the two sides may hold different states of an owner under one version. A report names only
// versions, so it then does not show that either side has all writes of the other.
func (s *Sync) mayBeForked(topic string) bool {
	tt := s.h.topics[topic]
	isPeers := func(item wire.Item) bool { return item.Owner == s.peer }
	switch {
	case slices.Contains(s.misfits, topic), s.h.pulls.Misfits(tt.Key(s.peer)):
		return true
	case slices.ContainsFunc(s.h.Life.Refused(topic), isPeers): // it was refused before it could be compared
		return true
	}
	return s.h.isRecovering(tt)
}

// ReviewWants returns the requests for what the peer has received since the sync began.
func (s *Sync) ReviewWants(topic string) (wants []wire.Want) {
	refused, elsewhere := s.refused(topic), s.h.arrivingElsewhere(s, topic)
	for _, owner := range s.h.Life.Lacking(topic, s.report) {
		isRefused := slices.ContainsFunc(refused, func(item wire.Item) bool { return item.Owner == owner })
		isWanted := !isRefused && !slices.Contains(elsewhere, owner) && !s.h.Memory.Rejects(topic, owner)
		if isWanted && len(wants) < wire.MaxFrameItems {
			wants = append(wants, s.h.topics[topic].wantOf(owner, s.peer))
		}
	}
	return wants
}

// EndReview passes the peer's report on.
func (s *Sync) EndReview(topic string) {
	now := s.h.env.Now()
	if s.mayBeForked(topic) {
		s.report.MarkPartial()
	}
	if !s.h.Access().ReadOnly(s.peer) {
		generation, version := s.report.NewestMark(s.h.Self)
		s.h.exceedDropped(s.h.topics[topic], generation, version, now)
	}
	s.h.Life.Reviewed(topic, s.peer, s.report, now)
	s.h.runLifetime(now)
	s.h.DecideContact(now)
}

// refused returns the copies that this node does not request, because it would refuse them again.
func (s *Sync) refused(topic string) []wire.Item {
	return slices.Concat(s.h.Life.Refused(topic), s.h.pulls.Refused(topic, s.peer))
}
