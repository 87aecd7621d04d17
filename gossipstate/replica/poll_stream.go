// This file holds the initiator's side of a poll stream, which carries one poll of a neighbour after the other.

package replica

import (
	"context"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Opening and closing a stream costs more than a small poll, so a stream stays open for the next one.
const (
	// pollStreamIdle is how long a stream waits for the next poll. The responder waits for policy.SyncTimeout.
	pollStreamIdle = policy.SyncTimeout / 4
	// pollStreamAge is the age from which a stream takes no further poll. It leaves the last one most of sessionTimeout.
	pollStreamAge = sessionTimeout / 4
)

// pollStream is the state of the goroutine that polls one neighbour.
type pollStream struct {
	r    *Replica
	link *link
	next chan []wire.SyncWants // the loop puts the requests of the next poll here, while link.pollStream refers to this stream

	requests []wire.SyncWants // of the running poll, one for each topic; nil between polls
	sent     int              // requests so far
}

// startPoll polls l, on its open stream if it has one.
func (t *loop) startPoll(l *link, requests []wire.SyncWants) {
	if l.pollStream != nil {
		l.pollStream.next <- requests // it has room, because policy.Polls runs one poll of a peer at a time
		return
	}
	p := &pollStream{r: t.r, link: l, next: make(chan []wire.SyncWants, 1), requests: requests}
	l.pollStream = p
	t.tasks.spawn(p.run)
}

// run opens the stream and runs polls on it until one fails or the stream is idle or used up.
func (p *pollStream) run(ctx context.Context) {
	s := &session{r: p.r, peer: p.link.peer, opening: &wire.SyncFrame{Wants: &p.requests[0]}}
	_, err := s.open(ctx, p.r.pollProtocol(), nil, func(ctx context.Context, s *session) error {
		for opened := time.Now(); p.requests != nil; p.await(ctx) {
			if err := p.poll(ctx, s); err != nil {
				return err
			}
			if s.truncated || p.sent+len(p.r.topicNames()) >= maxRequests || time.Since(opened) >= pollStreamAge {
				break
			}
			if err := p.r.do(ctx, func(t *loop) { t.pollDone(p.link, true, s.intake) }); err != nil {
				return err
			}
			p.requests, s.intake = nil, 0
		}
		return nil
	})
	p.r.do(ctx, func(t *loop) {
		p.link.pollStream = nil
		switch {
		case p.requests != nil:
			t.pollDone(p.link, err == nil, s.intake)
		case len(p.next) > 0: // it came while the stream was closing
			t.startPoll(p.link, <-p.next)
		}
	})
}

// poll sends the requests of the running poll and applies the answers.
func (p *pollStream) poll(ctx context.Context, s *session) (err error) {
	for _, request := range p.requests {
		if p.sent++; p.sent == 1 { // it was sent along with the hello
			err = s.receiveUpdates(ctx, request.Topic, answers(request.Wants))
		} else {
			err = s.pull(ctx, request.Topic, request.Wants)
		}
		if err != nil || s.truncated {
			break
		}
	}
	return err
}

// await waits for the requests of the next poll, for at most pollStreamIdle.
func (p *pollStream) await(ctx context.Context) {
	idle := time.NewTimer(pollStreamIdle)
	defer idle.Stop()
	select {
	case p.requests = <-p.next:
	case <-idle.C:
	case <-ctx.Done():
	}
}
