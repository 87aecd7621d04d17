// This file holds the watches on keys and members, their bounded queues, and the buffer of recent events from which a watch resumes.

package replica

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/deep"
	"github.com/p2pnode/p2pnode/gossipstate/internal/fifo"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Watch yields the current entries under prefix as Put events, then Synced, and then every change in order. It follows the merged view
// for shared keys, and each owner's entry for owned keys. A reader that falls behind receives Lagged with the number of missed events,
// followed by a new snapshot. The sequence ends when the caller stops iterating, or with an error when ctx ends or the replica stops.
// The caller may use any method of the replica while iterating.
//
// On a Follower, the sequence ends with ErrMemoryFull as soon as any state does not fit into Config.MaxMemory.
func (t *Reader) Watch(ctx context.Context, prefix string) iter.Seq2[Event, error] {
	return t.watch(ctx, prefix, func(tt *topicState) iter.Seq[Event] { return tt.snapshot(prefix) })
}

// Changes is like Watch without the first snapshot: it yields Synced at once, and then every change. Its cost does not depend on the
// size of the state, unless the reader falls behind.
func (t *Reader) Changes(ctx context.Context, prefix string) iter.Seq2[Event, error] {
	return t.watch(ctx, prefix, func(tt *topicState) iter.Seq[Event] { return tt.resumed(prefix, tt.seq) })
}

// Resume is like Watch for a reader that has seen all events up to sequence number since. It yields Synced with that number, and then
// the later changes. The replica buffers the newest 4,096 events of this process, for up to five minutes and up to 1 MiB. If a needed
// event is no longer buffered, Resume yields Lagged and continues as Watch does.
//
// If since is not a number of this process, Resume first waits until the topic has been current: see Contact.WasCurrent.
func (t *Reader) Resume(ctx context.Context, prefix string, since uint64) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		if err := t.awaitResumable(ctx, since); err != nil {
			yield(Event{}, err)
			return
		}
		t.watch(ctx, prefix, func(tt *topicState) iter.Seq[Event] { return tt.resumed(prefix, since) })(yield)
	}
}

// awaitResumable blocks while the state may be older than what a reader has seen up to sequence number since.
func (t *Reader) awaitResumable(ctx context.Context, since uint64) error {
	var sameProcess bool
	err := t.do(ctx, func(_ *loop, tt *topicState) { sameProcess = tt.began <= since && since <= tt.seq })
	if err != nil || sameProcess {
		return err
	}
	for c, err := range t.WatchContact(ctx) {
		switch {
		case err != nil, c.WasCurrent:
			return err
		case errors.Is(c.Err, ErrMemoryFull):
			return c.Err
		}
	}
	return nil
}

// watch yields the events that begin returns, and then all later changes. begin runs in the loop, and its result outside of it.
func (t *Reader) watch(ctx context.Context, prefix string, begin func(*topicState) iter.Seq[Event]) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		f := newFeed[*Event]()
		var events iter.Seq[Event]
		var exceeded <-chan struct{}
		err := t.do(ctx, func(l *loop, tt *topicState) { tt.feeds[f], events, exceeded = prefix, begin(tt), l.exceeded })
		if err == nil {
			defer t.do(context.WithoutCancel(ctx), func(_ *loop, tt *topicState) { delete(tt.feeds, f) })
			err = t.r.checkExceeded(exceeded)
		}
		var missed uint64
		for err == nil {
			for e := range t.shown(events, prefix) {
				if !yield(e, nil) {
					return
				}
			}
			if events = nil; missed > 0 { // a snapshot must not stay in memory while the reader waits
				events, err = t.catchUp(ctx, f, prefix, missed)
				missed = 0
				continue
			}
			select {
			case <-f.wake:
				var queued []*Event
				queued, missed = f.take()
				events = copiesOf(queued)
			case <-exceeded:
				err = t.r.memoryFull()
			case <-ctx.Done():
				err = ctx.Err()
			case <-t.handle.left:
				err = t.checkJoined()
			case <-t.r.idle:
				err = t.r.errStopped()
			}
		}
		yield(Event{}, err)
	}
}

// copiesOf yields the values of events, which all watchers share.
func copiesOf(events []*Event) iter.Seq[Event] {
	return func(yield func(Event) bool) {
		for _, e := range events {
			if !yield(*e) {
				return
			}
		}
	}
}

// shown leaves out the events of the keys that the handle hides, and gives the others their own bytes.
func (t *Reader) shown(events iter.Seq[Event], prefix string) iter.Seq[Event] {
	return func(yield func(Event) bool) {
		for e := range events {
			if t.hides(e.New.Key, prefix) {
				continue
			}
			if e.Old, e.New = e.Old.owned(), e.New.owned(); !yield(e) {
				return
			}
		}
	}
}

// catchUp returns the events for a reader whose queue overflowed: Lagged and a new snapshot, which replaces whatever f has queued or
// dropped since.
func (t *Reader) catchUp(ctx context.Context, f *feed[*Event], prefix string, missed uint64) (events iter.Seq[Event], err error) {
	err = t.do(ctx, func(_ *loop, tt *topicState) {
		queued, dropped := f.take()
		missed += uint64(len(queued)) + dropped
		t.r.counters.add(CountLagged, "state", missed)
		events = tt.lagged(prefix, missed)
	})
	return events, err
}

// snapshot returns the live entries under prefix as Put events, followed by Synced. Each event is built only when it is read.
func (tt *topicState) snapshot(prefix string) iter.Seq[Event] {
	live := slices.DeleteFunc(tt.State.List(prefix), func(rec gossipstate.Record) bool {
		return !tt.State.Visible(rec).Live() || lifetime.IsLegacyMark(rec.Entry.Key)
	})
	found, seq, self := tt.capture(live), tt.seq, tt.Self
	return func(yield func(Event) bool) {
		for _, rec := range found.records {
			if !yield(Event{Seq: seq, Kind: Put, New: found.value(rec), Remote: rec.Owner != self}) {
				return
			}
		}
		yield(Event{Seq: seq, Kind: Synced})
	}
}

// lagged returns Lagged, followed by a snapshot.
func (tt *topicState) lagged(prefix string, missed uint64) iter.Seq[Event] {
	first, snapshot := Event{Seq: tt.seq, Kind: Lagged, Missed: missed}, tt.snapshot(prefix)
	return func(yield func(Event) bool) {
		if yield(first) {
			snapshot(yield)
		}
	}
}

// resumed returns the initial events for a reader that has seen all events up to since.
func (tt *topicState) resumed(prefix string, since uint64) iter.Seq[Event] {
	missed, remembered := tt.recent.after(since, tt.seq)
	if !remembered {
		return tt.lagged(prefix, tt.seq-min(tt.seq, max(since, tt.began)))
	}
	events := []Event{{Seq: since, Kind: Synced}}
	for i, e := range missed {
		if strings.HasPrefix(e.event.Key, prefix) {
			events = append(events, tt.eventOf(&e, since+1+uint64(i)))
		}
	}
	return slices.Values(events)
}

// notify delivers the events of one change to the topic's watchers and buffers them for Resume. access is nil in a non-private network.
func (tt *topicState) notify(events []gossipstate.Event, cause Cause, access *gossipstate.Access) {
	if cause != CauseForgotten && cause != CauseAccess {
		tt.history.Take(events)
	}
	now := time.Now()
	for _, e := range events {
		if lifetime.IsLegacyMark(e.Key) {
			continue
		}
		tt.seq++
		r := recentEvent{now, e, Cause(holder.CauseOf(&e, holder.Cause(cause), access.On(tt.Name))), cause != CauseWrite}
		tt.recordRemoval(&e, r.cause, now)
		tt.recent.add(r)
		if tt.observe != nil && tt.Name != wire.Members && !gossipstate.Internal(e.Key) {
			tt.observe(tt.Name, now, tt.eventOf(&r, tt.seq))
		}
		var out *Event // built once, and only if a watcher wants it
		for f, prefix := range tt.feeds {
			if !strings.HasPrefix(e.Key, prefix) {
				continue
			}
			if out == nil {
				out = new(tt.eventOf(&r, tt.seq))
			}
			f.put(out, len(out.Old.Value)+len(out.New.Value))
		}
	}
}

// eventOf converts r to its public form.
func (tt *topicState) eventOf(r *recentEvent, seq uint64) Event {
	e := &r.event
	out := Event{Seq: seq, Kind: eventKinds[e.Kind], Old: tt.value(e.Old), New: tt.value(e.New), Remote: r.remote, Cause: r.cause}
	if e.Kind == gossipstate.EventDelete {
		out.New.Key, out.New.Deleted = e.Key, true
		if out.New.Owner == "" { // the entry was removed without a tombstone
			out.New.Owner, out.New.Author = out.Old.Owner, out.Old.Author
		}
	}
	return out
}

var eventKinds = map[gossipstate.EventKind]EventKind{
	gossipstate.EventPut: Put, gossipstate.EventDelete: Deleted, gossipstate.EventLost: Lost,
}

// value converts rec to its public form. The zero Record gives the zero Value.
func (tt *topicState) value(rec gossipstate.Record) Value {
	if rec.Entry == nil {
		return Value{}
	}
	return tt.ownerFields(rec.Owner).value(rec)
}

// ownerFields are the fields of a Value that all entries of one owner share.
type ownerFields struct {
	peer peer.ID
	root gossipstate.Root
}

func (tt *topicState) ownerFields(owner gossipstate.ID) ownerFields {
	d, _, _ := tt.State.Digest(owner)
	return ownerFields{PeerOf(owner), d.Root}
}

// value converts rec, an entry of that owner, to its public form.
func (o ownerFields) value(rec gossipstate.Record) Value {
	e := rec.Entry
	v := Value{
		Key: e.Key, Owner: o.peer, Root: o.root, Value: e.Value, Clock: e.Clock, Version: e.Version,
		ContentType: e.ContentType, Deleted: e.Tombstone, Ext: e.Ext,
	}
	if author := rec.Author(); author != rec.Owner {
		v.Author = PeerOf(author)
	}
	v.Written, v.Expires = timestamp(e.Written), timestamp(e.Expires)
	return v
}

// maxTimestamp is the end of the year 9999 in Unix milliseconds. RFC 3339 cannot represent later times.
const maxTimestamp = 253_402_300_799_999

// timestamp converts a time claimed by an owner, in Unix milliseconds. It returns the zero time if ms is 0 or out of range.
func timestamp(ms uint64) time.Time {
	if ms == 0 || ms > maxTimestamp {
		return time.Time{}
	}
	return time.UnixMilli(int64(ms))
}

// accuserBytes is the memory used by one accuser in a Transition: a peer ID and its string header.
const accuserBytes = 64

// transitionOf converts tr to its public form.
func transitionOf(view *holder.View, tr *liveness.Transition) Transition {
	return Transition{
		ID: PeerOf(tr.Owner), Name: view.NameOf(tr.Owner), From: tr.From.String(), To: tr.To.String(), Phi: tr.Phi,
		Accusers: peersOf(tr.Accusers), Timeout: tr.Timeout, Refuter: peerOrNone(tr.Refuter), Reason: tr.Reason, At: tr.At,
		Initial: tr.Inherited,
	}
}

func peersOf(owners []gossipstate.ID) []peer.ID {
	var peers []peer.ID
	for _, owner := range owners {
		peers = append(peers, PeerOf(owner))
	}
	return peers
}

// peerOrNone is like PeerOf, but returns "" for the zero owner.
func peerOrNone(owner gossipstate.ID) peer.ID {
	if owner == (gossipstate.ID{}) {
		return ""
	}
	return PeerOf(owner)
}

// WatchMembers yields every later change of a member's status. The sequence ends when the caller stops iterating, or with an error when
// ctx ends or the replica stops. A slow reader misses changes and receives the zero Transition in their place; it should then call
// Members for the current state. FollowMembers starts with a snapshot, and also reports changes of tags and addresses.
func (r *Replica) WatchMembers(ctx context.Context) iter.Seq2[Transition, error] {
	return func(yield func(Transition, error) bool) {
		f := newFeed[Transition]()
		if err := r.do(ctx, func(t *loop) { t.feeds[f] = true }); err != nil {
			yield(Transition{}, err)
			return
		}
		defer r.do(context.WithoutCancel(ctx), func(t *loop) { delete(t.feeds, f) })
		for {
			select {
			case <-f.wake:
			case <-ctx.Done():
				yield(Transition{}, ctx.Err())
				return
			case <-r.idle:
				yield(Transition{}, r.errStopped())
				return
			}
			events, missed := f.take()
			if missed > 0 {
				r.counters.add(CountLagged, "members", missed)
				events = append(events, Transition{})
			}
			for _, e := range events {
				if !yield(deep.Copy(e), nil) {
					return
				}
			}
		}
	}
}

// Limits on how far a reader may fall behind before it lags. They bound the memory used per reader. An update of 4,096 entries
// fits into an empty queue, and at 5,000 changes per second a reader can pause for almost a second, for example to process a snapshot.
// With a limit of 256 events, readers of 5,000 keys at that rate received one snapshot after another (measured).
const (
	feedSize  = wire.MaxEntries // events; a topic event takes 400 bytes
	feedBytes = 4 << 20         // bytes of values in the events, as estimated by the caller of put
)

// feed is the bounded queue between the loop and one reader. The loop never blocks on it: events that do not fit are dropped and
// counted, and the reader receives the count.
type feed[T any] struct {
	mu     sync.Mutex
	queue  []T
	bytes  int // total size of queue
	missed uint64
	wake   chan struct{} // holds one token while there is something to take
}

func newFeed[T any]() *feed[T] { return &feed[T]{wake: make(chan struct{}, 1)} }

// put queues an event of the given size, and returns false if the event was dropped. After one drop, all events are dropped until the
// reader calls take.
func (f *feed[T]) put(event T, bytes int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	fits := f.missed == 0 && len(f.queue) < feedSize && (len(f.queue) == 0 || f.bytes+bytes <= feedBytes)
	if fits {
		f.queue = append(f.queue, event)
		f.bytes += bytes
	} else {
		f.missed++
	}
	wait.Signal(f.wake)
	return fits
}

// take empties the queue. It returns the queued events and the number of events that were dropped after them.
func (f *feed[T]) take() (events []T, missed uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	events, missed = f.queue, f.missed
	f.queue, f.bytes, f.missed = nil, 0, 0
	return events, missed
}

// Limits on the events that a topic buffers for Resume. Guess: a browser reconnects within seconds.
const (
	recentEvents = 4096
	recentBytes  = 1 << 20 // bytes of entries in the events
	recentFor    = 5 * time.Minute
)

// recent buffers the newest events of a topic. The zero value is empty.
type recent struct {
	events fifo.Queue[recentEvent] // consecutive; the last one has the topic's latest sequence number
	bytes  int
}

type recentEvent struct {
	at     time.Time
	event  gossipstate.Event
	cause  Cause
	remote bool
}

// size returns the bytes that e retains even if the state has released them.
func (e *recentEvent) size() int {
	n := len(e.event.Key)
	for _, rec := range []gossipstate.Record{e.event.Old, e.event.New} {
		if rec.Entry != nil {
			n += rec.Entry.Size()
		}
	}
	return n
}

// add appends e and drops the oldest events that exceed the limits.
func (r *recent) add(e recentEvent) {
	r.events.Push(e)
	r.bytes += e.size()
	for r.events.Len() > recentEvents || r.bytes > recentBytes {
		e = r.events.Pop()
		r.bytes -= e.size()
	}
}

// expire drops the events that are older than then.
func (r *recent) expire(then time.Time) {
	n, events := 0, r.events.All()
	for ; n < len(events) && events[n].at.Before(then); n++ {
		r.bytes -= events[n].size()
	}
	if n > 0 {
		r.events = fifo.Of(slices.Clone(events[n:])) // release the larger backing array
	}
}

// after returns the events that follow sequence number since; newest is the number of the last event. It returns false if one of them
// has been dropped, or if since is not a number of this process. The caller must not retain the slice.
func (r *recent) after(since, newest uint64) ([]recentEvent, bool) {
	if since > newest || newest-since > uint64(r.events.Len()) {
		return nil, false
	}
	return r.events.All()[uint64(r.events.Len())-(newest-since):], true
}
