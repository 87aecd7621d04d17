// This file is the caller's side of a request: it finds the leader, and repeats the request until one answers.

package group

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// callTimeouts is the number of election timeouts for which a call looks for a leader (guess: an election takes at most two, and may
// have to be repeated once).
const callTimeouts = 5

var errSuperseded = errors.New("another voter has become the leader")

// Call sends a request to the leader's Service.Handle and returns the answer. The request is repeated after a change of leader, so it may
// be handled more than once. Errors: ErrNotConfigured, ErrTooLarge, ErrReplaced, ErrRolledBack, ErrVotersUnknown, ErrNotClient, *RemoteError,
// replica.ErrStopped, that of ctx, and a *NoQuorumError if no leader was reached for five election timeouts.
func (g *Group) Call(ctx context.Context, body []byte) ([]byte, error) {
	return g.call(ctx, frame{kindLeader, body})
}

// CallAny is like Call, but any voter may answer: this node if it is one, and otherwise a random one.
func (g *Group) CallAny(ctx context.Context, body []byte) ([]byte, error) {
	return g.call(ctx, frame{kindAny, body})
}

// search is the state of one call.
type search struct {
	*Group
	request  frame
	progress time.Time         // when a voter last worked on the request
	missing  map[peer.ID]error // why each voter failed when it was last asked
}

func (g *Group) call(ctx context.Context, request frame) (answer []byte, err error) {
	switch {
	case !g.Configured():
		return nil, ErrNotConfigured
	case len(request.body) > MaxMessage:
		return nil, ErrTooLarge
	}
	s := &search{Group: g, request: request, progress: time.Now(), missing: map[peer.ID]error{}}
	for backoff := g.tick() / 10; ; backoff = min(2*backoff, g.tick()/2) {
		g.mu.Lock()
		view, changed, hint, fault := g.view, g.changed, g.route.first(detourTimeouts*g.cfg.ElectionTimeout), g.known.fault
		g.mu.Unlock()
		if errors.Is(fault, ErrReplaced) || errors.Is(fault, ErrRolledBack) {
			return nil, fault
		}
		if f, ok := s.round(ctx, view, s.order(view, hint)); ok {
			return result(f)
		}
		if time.Since(s.progress) >= callTimeouts*g.cfg.ElectionTimeout {
			return nil, cmp.Or(fault, s.noQuorum(ctx, view))
		}
		select {
		case <-changed:
		case <-time.After(backoff):
		case <-g.stopped:
			return nil, cmp.Or(g.replica.Err(), replica.ErrStopped)
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.DeadlineExceeded) && 2*len(s.missing) >= len(view.Voters) {
				return nil, s.noQuorum(ctx, view)
			}
			return nil, ctx.Err()
		}
	}
}

// order returns the voters in the order in which to ask them. Suspected ones come last.
func (s *search) order(view View, hint peer.ID) []peer.ID {
	first := cmp.Or(hint, view.Leader)
	if s.request.kind == kindAny || first == "" {
		first = s.self
	}
	voters := slices.Clone(view.Voters)
	rand.Shuffle(len(voters), func(i, j int) { voters[i], voters[j] = voters[j], voters[i] })
	rank := func(p peer.ID) int {
		switch {
		case p != s.self && s.member(p).suspected():
			return 2
		case p == first:
			return 0
		}
		return 1
	}
	slices.SortStableFunc(voters, func(a, b peer.ID) int { return rank(a) - rank(b) })
	return voters
}

// round asks each voter at most once, and a leader that one of them names next. ok reports whether f is a final answer.
func (s *search) round(ctx context.Context, view View, queue []peer.ID) (f frame, ok bool) {
	var asked []peer.ID
	for len(queue) > 0 && ctx.Err() == nil {
		p := queue[0]
		if queue = queue[1:]; slices.Contains(asked, p) || len(asked) > maxSeats {
			continue
		}
		asked = append(asked, p)
		f, err := s.attempt(ctx, view, p)
		switch {
		case errors.Is(err, errSuperseded):
			return frame{}, false
		case err != nil && ctx.Err() != nil: // says nothing about the voter
		case err != nil:
			s.missing[p] = err
		case f.kind == kindNotVoting:
			s.missing[p] = errDeclined
		case f.kind == kindRedirect:
			if delete(s.missing, p); len(f.body) == len(gossipstate.ID{}) {
				queue = slices.Insert(queue, 0, replica.PeerOf(gossipstate.ID(f.body)))
			}
		default:
			if s.request.kind != kindAny {
				s.mu.Lock()
				// A follower stays the first choice only if the leader has failed, and not merely because the view was out of date.
				if s.route.failed = (time.Time{}); p == s.view.Leader || s.view.Leader == "" || s.missing[s.view.Leader] != nil {
					s.route.via = p
				}
				s.mu.Unlock()
			}
			return f, true
		}
	}
	return frame{}, false
}

// attempt asks one voter. It gives up with errSuperseded when the view shows that another voter has taken over since before.
func (s *search) attempt(ctx context.Context, before View, p peer.ID) (f frame, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	superseded := func() (bool, <-chan struct{}) {
		now, changed := s.View()
		moved := now.Term > before.Term || now.Leader != before.Leader
		return moved && s.request.kind != kindAny && now.Leader != "" && now.Leader != p, changed
	}
	over, changed := superseded()
	if over {
		return frame{}, errSuperseded
	}
	go func() {
		for ; !over; over, changed = superseded() {
			select {
			case <-ctx.Done():
				return
			case <-s.stopped:
				cancel(replica.ErrStopped)
				return
			case <-changed:
			}
		}
		cancel(errSuperseded)
	}()
	if p == s.self {
		start := time.Now()
		if f = s.answer(ctx, p, true, before.Group, s.request); time.Since(start) >= keepAliveTicks*s.tick() {
			s.progress = time.Now()
		}
		return f, nil
	}
	if f, err = s.exchange(ctx, p, before.Group); err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return f, err
}

// exchange sends the request on a new stream and returns the answer. It fails if the voter is silent for an election timeout.
func (s *search) exchange(ctx context.Context, p peer.ID, known ID) (frame, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	opening := s.cfg.ElectionTimeout
	if s.missing[p] != nil && s.replica.Host().Network().Connectedness(p) == network.NotConnected {
		opening *= linkTimeouts // a dial through a relay can be slow, so the second one gets more time
	}
	silence := time.AfterFunc(opening, cancel)
	defer silence.Stop()
	stream, err := s.replica.Stream(ctx, p, CallProtocol(s.replica.Network()))
	if err != nil {
		return frame{}, err
	}
	silence.Reset(s.cfg.ElectionTimeout)
	context.AfterFunc(ctx, func() { _ = stream.Reset() })
	// Keep-alives arrive while a large request is still being written, and a voter may refuse it without reading it.
	go func() { _, _ = stream.Write(encodeRequest(known, s.request)) }()
	for {
		f, err := readFrame(progressReader{stream, func() { silence.Reset(s.cfg.ElectionTimeout) }}, MaxMessage)
		if err != nil || f.kind != kindWorking {
			return f, err
		}
		s.progress = time.Now()
	}
}

// progressReader calls a function whenever it has read something.
type progressReader struct {
	reader   io.Reader
	progress func()
}

func (r progressReader) Read(b []byte) (int, error) {
	n, err := r.reader.Read(b)
	if n > 0 {
		r.progress()
	}
	return n, err
}

func result(f frame) ([]byte, error) {
	switch f.kind {
	case kindAnswer:
		return f.body, nil
	case kindNotClient:
		return nil, ErrNotClient
	case kindRefused:
		return nil, refusal(f.text())
	case kindFailed:
		return nil, &RemoteError{f.text()}
	}
	return nil, &RemoteError{fmt.Sprintf("the voter's answer is of the unknown kind %d", f.kind)}
}

func (s *search) noQuorum(ctx context.Context, view View) error {
	s.counters.noQuorum.Add(1)
	s.mu.Lock()
	if s.missing[s.view.Leader] != nil {
		s.route.failed = time.Now()
	}
	s.mu.Unlock()
	e := &NoQuorumError{Voters: len(view.Voters), Founded: view.Group != ID{}, Cause: ctx.Err()}
	for _, p := range view.Voters {
		if err := s.missing[p]; errors.Is(err, errDeclined) {
			e.NotVoting = append(e.NotVoting, s.named(p))
		} else if err != nil {
			e.Unreachable = append(e.Unreachable, s.named(p))
		}
	}
	return e
}
