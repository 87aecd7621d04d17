// This file runs a handler for the keys whose values differ from those in its journal.

package handler

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// stateFollower passes the events of one watch to a backlog.
type stateFollower struct {
	h       *handler
	topic   *replica.Topic
	prefix  string
	journal *journal
	backlog *backlog
	history *newcomer

	baseline bool             // the snapshot is the starting point of a new handler
	snapshot map[subject]bool // the keys of the snapshot that is arriving; nil between snapshots
}

// followState runs the program for the changes of the keys under prefix, including those made while the handler was not running.
func (h *handler) followState(ctx context.Context, prefix string, started func()) error {
	topic, err := h.o.Replica.Topic(h.cfg.Topic)
	if err != nil {
		return err
	}
	if err := h.awaitReady(ctx); err != nil {
		return err
	}
	j, found := h.loadJournal()
	defer j.close()
	f := &stateFollower{
		h: h, topic: topic, prefix: prefix, journal: j, backlog: newBacklog(j), history: h.newcomer(ctx, topic, j, !found),
		baseline: !found,
	}
	if found {
		j.rewrite()
	}
	h.backlog.Store(f.backlog)
	defer h.backlog.Store(nil)
	defer background(ctx, f.drain)()
	defer background(ctx, func(ctx context.Context) {
		if f.history.awaitCatchUp(ctx, j) {
			f.backlog.release()
		}
	})()
	if found && !topic.Contact().WasCurrent {
		if err := f.followOwnWrites(ctx, started); err != nil {
			return err
		}
	}
	f.snapshot = map[subject]bool{}
	for e, err := range topic.Watch(ctx, prefix) {
		switch {
		case err != nil:
			return err
		case e.Kind == replica.Synced:
			if err := f.endSnapshot(ctx); err != nil {
				return err
			}
			started()
		case e.Kind == replica.Lagged:
			f.snapshot = map[subject]bool{}
		case isKeyChange(e):
			f.observe(e)
		}
	}
	return nil
}

// followOwnWrites handles only the writes on this node, until the topic is current. Any other value may
// be older than that in the journal. The snapshot that follows has all that is skipped here.
func (f *stateFollower) followOwnWrites(ctx context.Context, started func()) error {
	defer background(ctx, func(ctx context.Context) {
		for e := range f.topic.Changes(ctx, f.prefix) {
			started()
			if e.Cause == replica.CauseWrite && isKeyChange(e) {
				f.observe(e)
			}
		}
	})()
	for c, err := range f.topic.WatchContact(ctx) {
		if err != nil || c.WasCurrent {
			return err
		}
	}
	return nil
}

func isKeyChange(e replica.Event) bool {
	return e.Kind != replica.Lost && !strings.HasPrefix(e.New.Key, gossipstate.LayerPrefix)
}

func (f *stateFollower) subjectOf(v replica.Value) subject {
	if gossipstate.Shared(f.topic.Name(), v.Key) {
		return subject{Key: v.Key}
	}
	return subject{v.Key, v.Owner}
}

// observe handles the present value of one key.
func (f *stateFollower) observe(e replica.Event) {
	v, inSnapshot := e.New, f.snapshot != nil
	c := &change{subject: f.subjectOf(v), Clock: cmp.Or(v.Clock, e.Old.Clock), Writer: v.Owner}
	if !v.Deleted {
		sum := sha256.Sum256(v.Value)
		c.Value, c.payload = hex.EncodeToString(sum[:16]), v.Value
	}
	if inSnapshot {
		f.snapshot[c.subject] = true
	}
	last := f.journal.get(c.subject)
	// Adoption by a keeper causes no event. It must not make the next snapshot admit a value that was denied.
	allowed := f.h.allows(v.Owner) && (!inSnapshot || v.Author == "" || f.h.allows(v.Author))
	switch {
	case f.baseline, last.Unfinished == 0 && last.Value != c.Value && last.Clock <= c.Clock && f.predates(e):
		f.journal.put(c.subject, c.runRecord)
		f.backlog.add(c, false, false) // it replaces a waiting change, and runs nothing
	case allowed || inSnapshot && last.covers(c.runRecord):
		f.backlog.add(c, inSnapshot, v.Clock < last.Clock)
	default:
		if f.h.deny(cmp.Or(v.Author, v.Owner)); v.Deleted { // once the tombstone is gone, the deletion would pass as the last writer's
			f.journal.put(c.subject, runRecord{})
		}
	}
}

// predates reports whether e brings a value that was written before the handler existed.
func (f *stateFollower) predates(e replica.Event) bool {
	local := e.Cause == replica.CauseWrite || e.Cause == replica.CauseImport
	return !local && !e.New.Deleted && f.history.predates(e.New.Owner, e.New.Written, time.Now())
}

// endSnapshot stores the baseline, or handles the known keys that the snapshot lacks.
func (f *stateFollower) endSnapshot(ctx context.Context) error {
	defer func() { f.snapshot, f.baseline = nil, false }()
	if f.baseline {
		f.journal.rewrite()
		return nil
	}
	missing := f.backlog.known()
	if maps.DeleteFunc(missing, func(s subject, _ runRecord) bool { return f.snapshot[s] }); len(missing) == 0 {
		return nil
	}
	entries, err := f.topic.List(ctx, replica.ListOptions{Prefix: f.prefix, Tombstones: true})
	if err != nil {
		return err
	}
	for _, v := range entries {
		if _, ok := missing[f.subjectOf(v)]; ok && v.Deleted {
			f.observe(replica.Event{New: v})
		}
		delete(missing, f.subjectOf(v)) // if it was set since the snapshot, an event follows
	}
	for s, last := range missing {
		f.observe(replica.Event{Old: replica.Value{Clock: last.Clock}, New: replica.Value{Key: s.Key, Owner: last.Writer, Deleted: true}})
	}
	return nil
}

// drain runs the program for the backlog until ctx ends.
func (f *stateFollower) drain(ctx context.Context) {
	for c := f.backlog.next(ctx); c != nil; c = f.backlog.next(ctx) {
		t := trigger{name: c.Key, id: fmt.Sprint(c.Clock), from: c.Writer, change: "put", payload: c.payload}
		if c.Value == "" {
			t.change = "del"
		}
		if f.journal.get(c.subject).covers(c.runRecord) || f.h.attempt(ctx, f.journal, c.subject, c.runRecord, t) {
			f.backlog.finish(c)
		}
	}
}
