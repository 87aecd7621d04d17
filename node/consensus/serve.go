// This file answers the requests of clients on a voter.

package consensus

import (
	"context"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/consensus/internal/group"
	"github.com/p2pnode/p2pnode/node/internal/fsm"
)

// Handle implements group.Service.
func (s *service) Handle(ctx context.Context, in group.Request) ([]byte, error) {
	if len(in.Body) == 1 && fsm.Op(in.Body[0]) == fsm.Summarize {
		return serveSummary(ctx, in)
	}
	if part, err := fsm.DecodePart(in.Body); err == nil {
		return serveLoad(ctx, in, &part)
	}
	request, err := fsm.DecodeRequest(in.Body)
	from, fromErr := replica.OwnerOf(in.From)
	reply := fsm.Reply{Status: fsm.Invalid}
	if err != nil || fromErr != nil || request.Op == fsm.Expire || request.Op == fsm.Resume || request.Op == fsm.Grant {
		s.malformed.Add(1)
	} else if reply, err = (&served{in, request, from, in.Machine.(*machine), s.group}).answer(ctx); err != nil {
		return nil, err
	}
	reply.Group = in.Group
	return reply.Encode(), nil
}

// served is one valid request.
type served struct {
	in group.Request
	fsm.Request
	from  gossipstate.ID
	m     *machine
	group *group.Group
}

func (r *served) answer(ctx context.Context) (fsm.Reply, error) {
	switch {
	case r.Op == fsm.Fetch:
		return r.fetch()
	case r.Op == fsm.Clock:
		return fsm.Reply{Last: uint64(max(time.Now().UnixMilli(), 0))}, nil
	case r.in.Leader == nil:
		return fsm.Reply{}, group.ErrNotLeader
	case r.Op == fsm.Query, r.Op == fsm.Head:
		return r.query(ctx)
	case !r.in.Client:
		return fsm.Reply{}, ErrNotClient
	case r.Op == fsm.Renew:
		return r.renew(ctx)
	case r.Op == fsm.Acquire:
		return r.acquire(ctx)
	}
	return r.propose(ctx)
}

func (r *served) propose(ctx context.Context) (fsm.Reply, error) {
	if r.Conditional() {
		return r.proposeConditional(ctx)
	}
	result, err := r.in.Leader.Propose(ctx, fsm.Entry(r.from, time.Now(), r.in.Body))
	reply, _ := result.(fsm.Reply)
	return reply, err
}

// fetch needs no leader, because committed records never change.
func (r *served) fetch() (fsm.Reply, error) {
	records, last, err := r.m.read(r.After, fsm.MaxFetch)
	if err == nil && last <= r.After {
		err = group.ErrNotLeader // this voter is behind, and the client tries another
	}
	return fsm.Reply{Records: records, Last: last}, err
}

func (r *served) query(ctx context.Context) (fsm.Reply, error) {
	if err := r.in.Leader.ReadIndex(ctx); err != nil {
		return fsm.Reply{}, err
	}
	r.m.mu.Lock()
	defer r.m.mu.Unlock()
	reply := fsm.Reply{Index: r.m.state.Index(), Last: r.m.state.Last()}
	if r.Op == fsm.Query {
		reply.Holders = r.m.state.Holders(r.Name)
	}
	return reply, nil
}

// renew extends the session. The ReadIndex round proves that no later leader had been elected when the request arrived, so any later
// leader starts the session's timer after the client sent it.
func (r *served) renew(ctx context.Context) (fsm.Reply, error) {
	if err := r.in.Leader.ReadIndex(ctx); err != nil {
		return fsm.Reply{}, err
	}
	r.m.mu.Lock()
	defer r.m.mu.Unlock()
	timers := r.m.timersOf(r.in.Leader.Term)
	if timers == nil {
		return fsm.Reply{}, group.ErrNotLeader
	}
	ttl := timers.Renew(r.m.state, r.from, r.Session, time.Now())
	if ttl == 0 {
		return fsm.Reply{Status: fsm.NoSession}, nil
	}
	return fsm.Reply{Index: r.m.state.Index(), TTL: ttl, Holders: r.m.state.HeldBy(r.Session)}, nil
}

// acquire queues the session, renews it, and waits for the grant. The renewal comes before the wait, so that a handover takes only the
// commit of the release and this reply.
func (r *served) acquire(ctx context.Context) (fsm.Reply, error) {
	if status := r.claim().Status; status != fsm.OK && status != fsm.Queued {
		changed := r.m.bucketChanged[fsm.BucketOf(r.Name)].next()
		switch reply, err := r.propose(ctx); {
		case reply.Status == fsm.Held && !r.Try:
			return r.waitOutsideQueue(ctx, reply, changed)
		case err != nil || reply.Status != fsm.OK && reply.Status != fsm.Queued:
			return reply, err
		}
	}
	if reply, err := r.renew(ctx); err != nil || reply.Status != fsm.OK {
		return reply, err
	}
	timeout := time.After(r.Wait)
	for {
		changed := r.m.bucketChanged[fsm.BucketOf(r.Name)].next()
		if reply := r.claim(); reply.Status != fsm.Queued {
			return reply, nil
		}
		if err := r.grantNext(ctx); err != nil {
			return fsm.Reply{}, err
		}
		select {
		case <-changed:
		case <-timeout:
			return r.claim(), nil
		case <-ctx.Done():
			return fsm.Reply{}, ctx.Err()
		}
	}
}

// claim describes the session's claim on the lock.
func (r *served) claim() fsm.Reply {
	r.m.mu.Lock()
	defer r.m.mu.Unlock()
	s := r.m.state
	return fsm.Reply{Status: s.Claim(r.from, r.Session, r.Name), Index: s.Index(), TTL: s.TTL(r.from, r.Session), Holders: s.HolderFor(r.Session, r.Name)}
}
