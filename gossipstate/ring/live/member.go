// This file holds the write side of a ring: joining, leaving and the steps of a handoff.

package live

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/fresh"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/ring"
)

var (
	// ErrLeaving means that a node cannot join a ring until it has finished leaving it.
	ErrLeaving = errors.New("this node is leaving the ring")
	// ErrTooManyRings means that this node is already a member of ring.MaxRings rings.
	ErrTooManyRings = fmt.Errorf("a node can be a member of at most %d rings", ring.MaxRings)
	// ErrNotAllowed means that other nodes would ignore this node's entry.
	ErrNotAllowed = errors.New("the access list does not allow this node to join the ring")
)

// Join makes this node a member, or changes its options if it is one. The membership survives restarts and lasts until Leave. Join
// returns when the entry is on disk and visible on this node. With handoff, a new member is joining until it calls Ready. A change of
// weight or zone takes effect at once, without handoff.
//
// Errors: those of ring.Options.Validate, ErrLeaving, ErrTooManyRings, ErrNotAllowed and those of replica.Topic.Write.
func (r *Ring) Join(ctx context.Context, o ring.Options) error {
	if err := o.Validate(); err != nil {
		return err
	}
	return r.rings.do(ctx, func(l *loop) error {
		e, member := l.own()[r.name]
		switch {
		case !l.replica.Contributes(l.replica.Host().ID(), ring.Prefix+r.name):
			return ErrNotAllowed
		case member && e.State >= ring.Leaving:
			return ErrLeaving
		case member:
			return l.write(ctx, r.name, e.With(o))
		case len(l.own()) == ring.MaxRings:
			return ErrTooManyRings
		}
		return l.write(ctx, r.name, ring.NewEntry(o, fresh.Uint64()))
	})
}

// Ready reports that this node has copied all partitions that Watch has named, up to the Change with the given fingerprint. A joining
// node becomes active, and leaving members stop waiting for this node. With handoff, call it after every Change that has Member set.
//
// The error ring.ErrChanged means that the node may need more partitions: continue with the next Change. Other errors:
// ring.ErrNotMember and those of replica.Topic.Write.
func (r *Ring) Ready(ctx context.Context, done ring.Fingerprint) error {
	return r.rings.do(ctx, func(l *loop) error {
		present := r.Table()
		if _, member := present.Member(l.self); !member {
			return ring.ErrNotMember
		}
		tables := append(slices.Clip(l.history[r.name]), present)
		i := slices.IndexFunc(tables, func(t *ring.Table) bool { return t.Fingerprint() == done })
		if i < 0 {
			return ring.ErrChanged
		}
		e, err := present.Ready(tables[i], l.self)
		if err != nil {
			return err
		}
		return l.write(ctx, r.name, e)
	})
}

// Leave is StartLeave, and then waits until this node is no longer a member. If ctx ends during that wait, the node continues to leave.
func (r *Ring) Leave(ctx context.Context) error {
	if err := r.StartLeave(ctx); err != nil {
		return err
	}
	for {
		s := r.rings.current.Load()
		if m, member := s.view(r.name).table.Member(r.rings.self); !member || m.State < ring.Leaving {
			return nil
		}
		if err := r.rings.await(ctx, s.replaced); err != nil {
			return err
		}
	}
}

// StartLeave begins to leave the ring. An active member with handoff keeps serving until all other members with handoff that are up have
// called Ready, and must itself keep following Watch until then. Any other member leaves at once. If the node has only just become
// active, StartLeave first waits until all nodes have seen that. Errors: ring.ErrNotMember and those of replica.Topic.Write.
func (r *Ring) StartLeave(ctx context.Context) error {
	for {
		var retry <-chan struct{}
		err := r.rings.do(ctx, func(l *loop) error {
			_, counts := r.Table().Member(l.self)
			switch e, member := l.own()[r.name]; {
			case !member || !counts || !e.Handoff || e.State == ring.Joining:
				return l.remove(ctx, r.name)
			case e.State == ring.Active && e.Settled:
				return l.write(ctx, r.name, e.Enter(ring.Leaving))
			case e.State == ring.Active:
				retry = l.current.Load().replaced
			}
			return nil
		})
		if retry == nil {
			return err
		}
		if err := r.rings.await(ctx, retry); err != nil {
			return err
		}
	}
}

// ForceLeave leaves the ring at once, without waiting for other members to copy anything. Its errors are those of StartLeave.
func (r *Ring) ForceLeave(ctx context.Context) error {
	return r.rings.do(ctx, func(l *loop) error { return l.remove(ctx, r.name) })
}

// own returns this node's entries by ring.
func (l *loop) own() map[string]stored { return l.entries[l.replica.Host().ID()] }

func (l *loop) write(ctx context.Context, name string, e ring.Entry) error {
	if l.own()[name].Entry == e {
		return nil
	}
	return l.commit(ctx, gossipstate.Mutation{Key: ring.Prefix + name, Value: e.Encode()})
}

func (l *loop) remove(ctx context.Context, name string) error {
	err := l.commit(ctx, gossipstate.Mutation{Key: ring.Prefix + name, Delete: true})
	if errors.Is(err, replica.ErrNotFound) {
		return ring.ErrNotMember
	}
	return err
}

// commit writes m and makes it visible. Once it has begun, it ignores the end of ctx, so that the loop always knows its own entries.
func (l *loop) commit(ctx context.Context, m gossipstate.Mutation) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	if _, err := l.topic.Write(ctx, m); err != nil {
		return err
	}
	if err := l.readOwn(ctx); err != nil {
		return err
	}
	return l.update(ctx)
}

// maxHistory is the number of tables per ring that Ready can refer to (guess). An older fingerprint only costs another call.
const maxHistory = 32

// settling is the wait until all live nodes have seen one state of this node.
type settling struct {
	epoch  uint64
	state  ring.State
	cancel context.CancelFunc
	done   bool
}

// advance takes the steps of this node's handoffs that are due. They depend only on the entries, so they resume after a restart.
func (l *loop) advance(ctx context.Context) {
	for name, s := range l.settling {
		if e, member := l.own()[name]; !member || e.Settled || e.Epoch != s.epoch || e.State != s.state {
			s.cancel()
			delete(l.settling, name)
		}
	}
	for name := range l.history {
		if _, member := l.own()[name]; !member {
			delete(l.history, name)
		}
	}
	for name, e := range l.own() {
		t := l.current.Load().view(name).table
		if h := l.history[name]; len(h) == 0 || h[len(h)-1].Fingerprint() != t.Fingerprint() {
			l.history[name] = append(h[max(0, len(h)+1-maxHistory):], t)
		}
		if err := l.step(ctx, name, e, t); err != nil {
			l.failed.Add(1)
		}
	}
}

func (l *loop) step(ctx context.Context, name string, e stored, t *ring.Table) error {
	switch s := l.settling[name]; {
	case e.State == ring.Drained && (e.Settled || s != nil && s.done):
		return l.remove(ctx, name)
	case !e.Settled && s == nil:
		l.settle(ctx, name, e)
	case !e.Settled && s.done:
		e.Settled = true
		return l.write(ctx, name, e.Entry)
	case e.Settled && e.State == ring.Leaving && len(t.Awaited(l.self)) == 0:
		return l.write(ctx, name, e.Enter(ring.Drained))
	}
	return nil
}

// settle starts to wait until all live nodes have seen e.
func (l *loop) settle(ctx context.Context, name string, e stored) {
	ctx, cancel := context.WithCancel(ctx)
	s := &settling{epoch: e.Epoch, state: e.State, cancel: cancel}
	l.settling[name] = s
	l.waiters.Go(func() {
		asking, stop := context.WithTimeout(ctx, l.cfg.SeenTimeout)
		defer stop()
		if _, _, err := l.topic.WaitSeen(asking, e.version, -1); errors.Is(err, context.DeadlineExceeded) {
			l.unconfirmed.Add(1)
		} else if err != nil {
			return // the wait was cancelled, or the replica has stopped
		}
		select {
		case <-time.After(l.cfg.Grace):
			_ = l.do(ctx, func(*loop) error { s.done = true; return nil }) // fails only if the wait was cancelled
		case <-ctx.Done():
		}
	})
}
