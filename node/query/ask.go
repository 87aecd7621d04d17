// This file is the asker's side of a query: it selects the targets and calls them.

package query

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/fresh"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// reviewEvery is how often a query checks whether the members that it still waits for are dead or have left. It is also the
// time in which a member that is wrongly held as dead can still answer (guess).
const reviewEvery = 2 * time.Second

// errGone is the cause with which the call to a member that is no longer live is cancelled.
var errGone = errors.New("the member is dead or has left")

// Options select the targets of a query and bound its time. The zero value asks all live members, including this node.
type Options struct {
	// Tags selects the members that have all of these tags with these values.
	Tags map[string]string
	// HasTags selects the members that have all of these tags, with any value.
	HasTags []string
	// Peers, unless it is nil, replaces the live members as the candidates. They are asked whatever their status, but a query waits
	// only 2 s for a member that is dead or has left.
	Peers []peer.ID
	// Timeout is 1 ms to maxTimeout, or 0 for DefaultTimeout. Targets that have not answered by then get the reason Timeout.
	Timeout time.Duration
}

// Check returns the error that Query would yield for these arguments before it sends anything: a *gossipstate.NameError or ErrInvalid.
func Check(name string, payload []byte, o Options) error {
	switch {
	case len(payload) > MaxPayload:
		return fmt.Errorf("%w: the payload has %d bytes; the limit is %d", ErrInvalid, len(payload), MaxPayload)
	case o.Timeout != 0 && o.Timeout < time.Millisecond || o.Timeout > maxTimeout:
		return fmt.Errorf("%w: the timeout is %s; it must be between 1ms and %s", ErrInvalid, o.Timeout, maxTimeout)
	}
	return gossipstate.CheckName("query", name)
}

// Query asks the selected members and yields exactly one Answer for each, in the order of arrival. A live member is one that this node
// holds as alive or suspect when the iteration starts. If it is declared dead or leaves before it has answered, it gets the reason
// Unreachable. Every iteration sends the query again.
//
// An error ends the sequence. It is that of Check, that of ctx, or replica.ErrStopped. Ending early does not stop the responders.
func (s *Service) Query(ctx context.Context, name string, payload []byte, o Options) iter.Seq2[Answer, error] {
	return func(yield func(Answer, error) bool) {
		if err := Check(name, payload, o); err != nil {
			yield(Answer{}, err)
			return
		}
		targets, err := s.targets(ctx, o)
		if err != nil {
			yield(Answer{}, err)
			return
		}
		q := s.begin(name, payload, o.Timeout)
		var wg sync.WaitGroup
		defer wg.Wait()
		asking, cancel := context.WithDeadline(ctx, q.deadline)
		defer cancel()
		answers := make(chan Answer, len(targets))
		waiting := map[peer.ID]context.CancelCauseFunc{} // the targets without an outcome
		for _, m := range targets {
			call, abandon := context.WithCancelCause(asking)
			waiting[m.ID] = abandon
			wg.Go(func() {
				defer abandon(nil)
				a := s.askOne(call, q, m.ID)
				a.Name = m.Name
				answers <- a
			})
		}
		review := time.NewTicker(reviewEvery)
		defer review.Stop()
		for left := len(targets); left > 0; {
			select {
			case <-review.C:
				s.abandonGone(asking, waiting)
			case a := <-answers:
				left--
				delete(waiting, a.From)
				if err := ctx.Err(); err != nil {
					yield(Answer{}, err)
					return
				}
				if !yield(a, nil) {
					return
				}
			}
		}
	}
}

// abandonGone ends the calls to members that are no longer live. A crashed machine sends no error, so the query would otherwise wait
// for it until the timeout.
func (s *Service) abandonGone(ctx context.Context, waiting map[peer.ID]context.CancelCauseFunc) {
	members, _ := s.replica.Members(ctx) // after an error the calls end by themselves
	for _, m := range members {
		if abandon := waiting[m.ID]; abandon != nil && !live(m) {
			abandon(errGone)
		}
	}
}

func live(m replica.Member) bool { return m.Status == "alive" || m.Status == "suspect" }

// Ask asks one peer, which may be this node. It waits until the deadline of ctx, but at most maxTimeout, or for DefaultTimeout if ctx has
// no deadline. The error is that of Check; every other failure is reported in Answer.Reason.
func (s *Service) Ask(ctx context.Context, target peer.ID, name string, payload []byte) (Answer, error) {
	if err := Check(name, payload, Options{}); err != nil {
		return Answer{}, err
	}
	var timeout time.Duration
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(time.Until(deadline), maxTimeout)
	}
	q := s.begin(name, payload, timeout)
	ctx, cancel := context.WithDeadline(ctx, q.deadline)
	defer cancel()
	return s.askOne(ctx, q, target), nil
}

// targets returns the members that o selects. Of a listed peer that is not a member, only the ID is set.
func (s *Service) targets(ctx context.Context, o Options) ([]replica.Member, error) {
	members, err := s.replica.Members(ctx)
	if err != nil {
		return nil, err
	}
	if o.Peers == nil {
		members = slices.DeleteFunc(members, func(m replica.Member) bool { return !live(m) })
	} else {
		known := map[peer.ID]replica.Member{}
		for _, m := range members {
			known[m.ID] = m
		}
		members = nil
		for _, id := range slices.Compact(slices.Sorted(slices.Values(o.Peers))) {
			members = append(members, replica.Member{ID: id, Name: known[id].Name, Tags: known[id].Tags})
		}
	}
	return slices.DeleteFunc(members, func(m replica.Member) bool {
		for k, want := range o.Tags {
			if v, ok := m.Tags[k]; !ok || v != want {
				return true
			}
		}
		return slices.ContainsFunc(o.HasTags, func(name string) bool { _, ok := m.Tags[name]; return !ok })
	}), nil
}

// outgoing is a query that this node asks.
type outgoing struct {
	id              uint64
	name            string
	payload         []byte
	start, deadline time.Time
}

func (s *Service) begin(name string, payload []byte, timeout time.Duration) *outgoing {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counters.Asked++
	now := time.Now()
	// The payload is copied because this node's own responder may outlast the query.
	return &outgoing{fresh.Uint64(), name, slices.Clone(payload), now, now.Add(cmp.Or(timeout, DefaultTimeout))}
}

// askOne sends the ask to one target, and then collects until there is a result or ctx ends.
func (s *Service) askOne(ctx context.Context, q *outgoing, target peer.ID) Answer {
	a := Answer{From: target}
	resp, rtt, err := s.exchange(ctx, target, q.deadline, request{kind: kindAsk, id: q.id, name: q.name, payload: q.payload})
	a.RTT = rtt
	acknowledged := resp.status == pending
	for resp.status == pending {
		next := time.After(ackAfter)
		resp, _, err = s.exchange(ctx, target, q.deadline, request{kind: kindCollect, id: q.id})
		if resp.status == pending { // a target that acknowledges at once must not make this loop spin
			select {
			case <-next:
			case <-ctx.Done():
			}
		}
	}
	// At the deadline the responder is cancelled too. Its failure is the same event, and must not race with the timeout.
	late := ctx.Err() != nil || !time.Now().Before(q.deadline)
	switch {
	case err == nil && resp.status == "":
		a.Payload = resp.body
	case context.Cause(ctx) == errGone:
		a.Reason, a.Detail = Unreachable, errGone.Error()
	case late && acknowledged:
		a.Reason, a.Detail = Timeout, "the member received the query but did not answer in time"
	case late && errors.Is(err, errNotConnected):
		a.Reason, a.Detail = Timeout, errNotConnected.Error()
	case late:
		a.Reason, a.Detail = Timeout, "the member did not respond in time"
	case err != nil:
		a.Reason, a.Detail = explain(err)
	default:
		a.Reason, a.Detail = resp.status, strings.ToValidUTF8(string(resp.body), "\uFFFD")
	}
	a.Elapsed = time.Since(q.start)
	s.count(s.counters.Outcomes, a.Reason)
	return a
}

// exchange sends one request, with the time that is left until deadline, and reads the response.
func (s *Service) exchange(ctx context.Context, target peer.ID, deadline time.Time, req request) (_ response, rtt time.Duration, _ error) {
	if err := ctx.Err(); err != nil {
		return response{}, 0, err
	}
	if target == s.host.ID() {
		req.timeout = time.Until(deadline)
		return s.handle(ctx, target, req), 0, nil
	}
	stream, temporary, release, err := s.open(ctx, target)
	defer release()
	if err != nil {
		return response{}, 0, err
	}
	defer context.AfterFunc(ctx, func() { _ = stream.Reset() })()
	sent := time.Now()
	req.timeout = deadline.Sub(sent)
	if temporary && req.kind == kindCollect {
		req.timeout = min(req.timeout, collectTurn)
	}
	var resp response
	if _, err = stream.Write(req.encode()); err == nil {
		resp, err = readResponse(stream)
	}
	if err != nil {
		_ = stream.Reset()
		return response{}, 0, err
	}
	rtt = time.Since(sent)
	_ = stream.Close()
	return resp, rtt, nil
}
