package history

// This file derives the write that undoes the changes since a time.

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// Revert is node.Revert, whose fields the manual shows and which is therefore declared there.
type Revert struct {
	Txn     replica.Txn
	Changes int
	Skipped []string
}

// PlanRevert returns the write that undoes the changes under prefix that took effect at or after to.
func (s *Service) PlanRevert(ctx context.Context, topic, prefix string, to time.Time) (Revert, error) {
	r, err := s.require(topic)
	switch {
	case err != nil:
		return Revert{}, err
	case gossipstate.Internal(prefix):
		return Revert{}, feature.NewError("reserved-key", nil, fmt.Sprintf("p2pnode writes the keys under %.80q itself", prefix), "")
	case to.After(time.Now()):
		return Revert{}, feature.NewError("validation", nil, "the time "+to.UTC().Format(TimeLayout)+" is in the future by the node's clock",
			"'p2pnode state history --prefix PREFIX' shows the times of the changes")
	}
	p := newPlanner(s.replica.Host().ID(), to)
	if err := r.scan(ctx, prefix, Position{}, p.take); err != nil {
		return Revert{}, err
	}
	return p.plan(time.Now())
}

// planner collects the changes since a time from a scan.
type planner struct {
	self peer.ID
	to   time.Time

	keys    map[string]*keySpan
	foreign map[string]bool // the changed keys of other owners
	changes int
	resumed time.Time // the end of the latest gap so far
	gap     *Gap      // the latest that hides the state at to
	cutOff  *Gap      // the one in which to lies
	late    *Change   // a change that a sync has brought since to, although it was written before
	synced  bool      // a sync has brought the first change of some key
}

// keySpan holds the values of a key before its first change and after its last.
type keySpan struct{ then, now replica.Value }

func newPlanner(self peer.ID, to time.Time) *planner {
	return &planner{self: self, to: to.Truncate(time.Millisecond), keys: map[string]*keySpan{}, foreign: map[string]bool{}}
}

func (p *planner) take(e Entry) bool {
	if e.Gap != nil {
		p.takeGap(e.Gap)
	} else if e.Change.Kind != replica.Lost && !e.Change.Time.Before(p.to) {
		p.takeChange(e.Change)
	}
	return true
}

func (p *planner) takeGap(g *Gap) {
	p.resumed = g.To
	within := p.to.After(g.From) && p.to.Before(g.To)
	switch g.Reason {
	case CutOff:
		if within {
			p.cutOff = g
		}
	case Stopped:
		if within {
			p.gap = g
		}
	case ClockStep:
		if within || p.to.Equal(g.To) {
			p.gap = g
		}
	default:
		if p.to.Before(g.To) {
			p.gap = g
		}
	}
}

func (p *planner) takeChange(c *Change) {
	key := c.New.Key
	if isOwned(key) && c.New.Owner != p.self {
		p.foreign[key] = true
		return
	}
	if p.keys[key] == nil {
		p.keys[key] = &keySpan{then: c.Old.Value}
		p.checkArrival(c)
	}
	p.keys[key].now = c.New.Value
	p.changes++
}

// checkArrival notes whether this node may have been behind at the time. The old value of a key's first change is then not what the
// network held.
func (p *planner) checkArrival(first *Change) {
	if first.Cause != replica.CauseSync {
		return
	}
	p.synced = true
	switch written := first.New.Written; {
	case !written.Before(p.to):
	case written.Before(p.resumed):
		p.late = first
	case first.Time.Sub(written) < leastCutOff: // an ordinary pull
	case first.Time.Equal(p.to) && !skipsVersions(first): // the user has chosen this change, as of a large batch that took long
	default:
		p.late = first
	}
}

// skipsVersions reports whether the key has had other values between the old and the new one.
func skipsVersions(c *Change) bool {
	return c.Old.Key != "" && c.New.Clock > c.Old.Clock+1
}

// refusal returns why the state at the time is not known, or nil.
func (p *planner) refusal() error {
	const hint = "nothing was written; choose another time, or use a member whose history has no such gap"
	refuse := func(why string) error {
		detail := "the history does not show the state at " + p.to.UTC().Format(TimeLayout) + ": " + why
		return feature.NewError("history-gap", nil, detail, hint)
	}
	switch {
	case p.gap != nil:
		return refuse(p.gap.String())
	case p.cutOff != nil && p.synced:
		return refuse(p.cutOff.String())
	case p.late != nil:
		return refuse(fmt.Sprintf("a change of %.80q was written at %s, but reached this node only at %s", p.late.New.Key,
			p.late.New.Written.UTC().Format(TimeLayout), p.late.Time.UTC().Format(TimeLayout)))
	}
	return nil
}

func (p *planner) plan(now time.Time) (Revert, error) {
	if err := p.refusal(); err != nil {
		return Revert{}, err
	}
	r := Revert{Changes: p.changes, Skipped: slices.Collect(maps.Keys(p.foreign))}
	for _, key := range slices.Sorted(maps.Keys(p.keys)) {
		span := p.keys[key]
		set := replica.TxnSet{Key: key, Value: span.then.Value, ContentType: span.then.ContentType}
		expires := !span.then.Expires.IsZero()
		if expires {
			set.TTL = span.then.Expires.Sub(now).Truncate(time.Second)
		}
		switch {
		case span.unchanged():
			continue
		case !isLive(&span.then):
			r.Txn.Delete = append(r.Txn.Delete, key)
		case expires && set.TTL <= 0:
			r.Skipped = append(r.Skipped, key)
			continue
		default:
			r.Txn.Set = append(r.Txn.Set, set)
		}
		r.Txn.If = append(r.Txn.If, span.condition(key))
	}
	slices.Sort(r.Skipped)
	if most := replica.MaxTxnKeys / 2; len(r.Txn.If) > most { // each key counts again for its condition
		return Revert{}, feature.NewError("value-too-large", replica.ErrTxnTooLarge,
			fmt.Sprintf("the revert would change %d keys, and one write can change %d", len(r.Txn.If), most),
			"nothing was written; revert longer prefixes one after the other")
	}
	return r, nil
}

func (s *keySpan) unchanged() bool {
	if !isLive(&s.then) || !isLive(&s.now) {
		return isLive(&s.then) == isLive(&s.now)
	}
	return bytes.Equal(s.then.Value, s.now.Value) && s.then.ContentType == s.now.ContentType && s.then.Expires.Equal(s.now.Expires)
}

// condition requires that the key has not changed again.
func (s *keySpan) condition(key string) replica.Condition {
	if !isLive(&s.now) {
		return replica.Condition{Key: key}
	}
	return replica.Condition{Key: key, Clock: s.now.Clock}
}
