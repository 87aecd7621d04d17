package replica

import (
	"context"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Watch yields what is under prefix as Put events, then Synced, then every change in order: of the merged view for shared
// keys, of each owner's entry for keys of its own. A reader that falls behind gets Lagged with the number of events it
// missed, then the snapshot anew. It ends when the loop breaks, and with an error when ctx ends or the replica stops. Any
// call to the replica is allowed inside the loop.
func (t *Reader) Watch(ctx context.Context, prefix string) iter.Seq2[Event, error] {
	return t.watch(ctx, prefix, func(tt *topicState) []Event { return tt.snapshot(prefix) })
}

// Resume is Watch for a reader that has seen all up to the event of number since: it yields Synced, of that number, and the
// changes after it. When this replica does not remember all of those (it does the newest 4,096 of the last five minutes, up to
// 1 MiB, of this process), it yields Lagged and goes on as Watch does.
func (t *Reader) Resume(ctx context.Context, prefix string, since uint64) iter.Seq2[Event, error] {
	return t.watch(ctx, prefix, func(tt *topicState) []Event { return tt.resumed(prefix, since) })
}

// watch yields what begin gives and the changes after that.
func (t *Reader) watch(ctx context.Context, prefix string, begin func(*topicState) []Event) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		f := newFeed[Event]()
		events, _, err := t.watchFrom(ctx, f, prefix, begin)
		if err == nil {
			defer t.do(context.WithoutCancel(ctx), func(_ *loop, tt *topicState) { delete(tt.feeds, f) })
		}
		var missed uint64
		for err == nil {
			for _, e := range events {
				if !yield(e, nil) {
					return
				}
			}
			if missed > 0 {
				events, err = t.catchUp(ctx, f, prefix, missed)
				missed = 0
				continue
			}
			select {
			case <-f.wake:
				events, missed = f.take()
			case <-ctx.Done():
				err = ctx.Err()
			case <-t.r.idle:
				err = ErrStopped
			}
		}
		yield(Event{}, err)
	}
}

// catchUp is what a reader sees after the events that waited for it, when others did not fit: Lagged and a new snapshot.
func (t *Reader) catchUp(ctx context.Context, f *feed[Event], prefix string, missed uint64) ([]Event, error) {
	snapshot, skipped, err := t.watchFrom(ctx, f, prefix, func(tt *topicState) []Event { return tt.snapshot(prefix) })
	if err != nil {
		return nil, err
	}
	missed += skipped
	t.r.counters.add(CountLagged, "state", missed)
	synced := snapshot[len(snapshot)-1]
	return append([]Event{{Seq: synced.Seq, Kind: Lagged, Missed: missed}}, snapshot...), nil
}

// watchFrom registers f and returns the events that its events follow, and how many that waited in f those make up for.
func (t *Reader) watchFrom(ctx context.Context, f *feed[Event], prefix string, begin func(*topicState) []Event,
) (events []Event, skipped uint64, err error) {
	err = t.do(ctx, func(_ *loop, tt *topicState) {
		waiting, missed := f.take()
		skipped = uint64(len(waiting)) + missed
		tt.feeds[f] = prefix
		events = begin(tt)
	})
	return events, skipped, err
}

// snapshot is what is under prefix, with Synced at its end.
func (tt *topicState) snapshot(prefix string) []Event {
	var events []Event
	for _, rec := range tt.state.List(prefix) {
		if tt.state.Visible(rec).Live() {
			events = append(events, Event{Seq: tt.seq, Kind: Put, New: tt.value(rec), Remote: rec.Owner != tt.self})
		}
	}
	return append(events, Event{Seq: tt.seq, Kind: Synced})
}

// resumed is what a reader has missed that has seen all up to since.
func (tt *topicState) resumed(prefix string, since uint64) []Event {
	missed, remembered := tt.recent.after(since, tt.seq)
	if !remembered {
		return append([]Event{{Seq: tt.seq, Kind: Lagged, Missed: tt.seq - min(tt.seq, max(since, tt.began))}}, tt.snapshot(prefix)...)
	}
	events := []Event{{Seq: since, Kind: Synced}}
	for i, e := range missed {
		if strings.HasPrefix(e.event.Key, prefix) {
			events = append(events, tt.eventOf(&e, since+1+uint64(i)))
		}
	}
	return events
}

// notify gives the events of one change to the watchers of the topic, and keeps them for those who come back.
func (t *loop) notify(tt *topicState, events []gossipstate.Event, cause Cause) {
	if cause != CauseForgotten && cause != CauseAccess {
		tt.history.Take(events)
	}
	now := time.Now()
	for _, e := range events {
		tt.seq++
		r := recentEvent{now, e, t.causeOf(&e, cause), cause != CauseWrite}
		t.noteEnding(tt, &e, r.cause, now)
		tt.recent.add(r)
		if len(tt.feeds) == 0 {
			continue
		}
		out := tt.eventOf(&r, tt.seq)
		for f, prefix := range tt.feeds {
			if strings.HasPrefix(e.Key, prefix) {
				f.put(out, len(out.Old.Value)+len(out.New.Value))
			}
		}
	}
}

// eventOf is an event as readers see it.
func (tt *topicState) eventOf(r *recentEvent, seq uint64) Event {
	e := &r.event
	out := Event{Seq: seq, Kind: eventKinds[e.Kind], Old: tt.value(e.Old), New: tt.value(e.New), Remote: r.remote, Cause: r.cause}
	if e.Kind == gossipstate.EventDelete {
		out.New.Key, out.New.Deleted = e.Key, true
		if out.New.Owner == "" { // the entry is gone altogether, without a tombstone
			out.New.Owner, out.New.Author = out.Old.Owner, out.Old.Author
		}
	}
	return out
}

var eventKinds = map[gossipstate.EventKind]EventKind{
	gossipstate.EventPut: Put, gossipstate.EventDelete: Deleted, gossipstate.EventLost: Lost,
}

// value is rec as readers see it; the zero Value for the zero Record.
func (tt *topicState) value(rec gossipstate.Record) Value {
	if rec.Entry == nil {
		return Value{}
	}
	e := rec.Entry
	v := Value{
		Key: e.Key, Owner: PeerOf(rec.Owner), Value: e.Value, Clock: e.Clock, Version: e.Version,
		ContentType: e.ContentType, Deleted: e.Tombstone,
	}
	if author := rec.Author(); author != rec.Owner {
		v.Author = PeerOf(author)
	}
	v.Written, v.Expires = stamp(e.Written), stamp(e.Expires)
	if d, _, held := tt.state.Digest(rec.Owner); held {
		v.Root = d.Root
	}
	return v
}

// lastStamp is the end of the year 9999 in unix ms: what comes after has no form in RFC 3339.
const lastStamp = 253_402_300_799_999

// stamp is a time that an owner claims; zero for none, and for one that no clock shows.
func stamp(ms uint64) time.Time {
	if ms == 0 || ms > lastStamp {
		return time.Time{}
	}
	return time.UnixMilli(int64(ms))
}

// transitions gives changes of members to the watchers and the log. Whatever the failure detector is told, what it returns goes
// here, so that what else it has come up with is looked at.
func (t *loop) transitions(all []liveness.Transition) {
	t.stirred = true
	t.noteGone(all)
	for i := range all {
		out := t.transition(&all[i])
		t.r.counters.one(CountTransition, out.To)
		t.r.log.Debug("member "+out.To, "peer", out.ID, "name", out.Name, "from", out.From, "phi", out.Phi, "accusers", out.Accusers,
			"timeout", out.Timeout, "refuter", out.Refuter, "reason", out.Reason)
		for f := range t.feeds {
			f.put(out, len(out.Accusers)*accuserBytes)
		}
	}
}

// accuserBytes is what one accuser of a Transition takes: a peer ID and its header.
const accuserBytes = 64

// transition is tr as readers see it.
func (t *loop) transition(tr *liveness.Transition) Transition {
	return Transition{
		ID: PeerOf(tr.Owner), Name: t.nameOf(tr.Owner), From: tr.From.String(), To: tr.To.String(), Phi: tr.Phi,
		Accusers: peersOf(tr.Accusers), Timeout: tr.Timeout, Refuter: peerOrNone(tr.Refuter), Reason: tr.Reason, At: tr.At,
	}
}

func peersOf(owners []gossipstate.ID) []peer.ID {
	var peers []peer.ID
	for _, owner := range owners {
		peers = append(peers, PeerOf(owner))
	}
	return peers
}

// peerOrNone is "" for the zero owner.
func peerOrNone(owner gossipstate.ID) peer.ID {
	if owner == (gossipstate.ID{}) {
		return ""
	}
	return PeerOf(owner)
}

// WatchMembers yields every change of a member's status from now on. It ends when the loop breaks, and with an error when ctx
// ends or the replica stops. A slow reader misses changes, and gets the zero Transition in their place: Members tells where things
// stand.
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
				yield(Transition{}, ErrStopped)
				return
			}
			events, missed := f.take()
			if missed > 0 {
				r.counters.add(CountLagged, "members", missed)
				events = append(events, Transition{})
			}
			for _, e := range events {
				if !yield(e, nil) {
					return
				}
			}
		}
	}
}

// What a slow reader may be behind before it lags: bounded, so that no reader costs memory. One update of an owner, the largest
// included, makes nobody lag who was not behind before; and at 5,000 changes a second a reader has most of a second for what
// keeps it, such as a snapshot. With 256 events, readers of 5,000 keys at that rate got one snapshot after the other (measured).
const (
	feedSize  = wire.MaxEntries // events; of a topic 400 bytes each
	feedBytes = 4 << 20         // of values in them, as they are reckoned by whoever puts them
)

// feed is the bounded queue between the loop and one reader. The table never waits for it: events that do not
// fit are dropped and counted, and the reader is told.
type feed[T any] struct {
	mu     sync.Mutex
	queue  []T
	bytes  int // of queue
	missed uint64
	wake   chan struct{} // holds one token while there is something to take
}

func newFeed[T any]() *feed[T] { return &feed[T]{wake: make(chan struct{}, 1)} }

// put adds one event that holds bytes; false when it was dropped. After the first drop all are dropped until the reader has
// caught up.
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
	select {
	case f.wake <- struct{}{}:
	default:
	}
	return fits
}

// take empties the queue and says how many events were dropped after what it returns.
func (f *feed[T]) take() (events []T, missed uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	events, missed = f.queue, f.missed
	f.queue, f.bytes, f.missed = nil, 0, 0
	return events, missed
}

// What a topic remembers of its newest events, for readers that come back. Guess: a browser reconnects within seconds.
const (
	recentEvents = 4096
	recentBytes  = 1 << 20 // of entries in them
	recentFor    = 5 * time.Minute
)

// recent is the newest events of a topic. The zero value is empty.
type recent struct {
	events []recentEvent // numbered one by one; the last one has the topic's newest number
	bytes  int
}

type recentEvent struct {
	at     time.Time
	event  gossipstate.Event
	cause  Cause
	remote bool
}

// size is what e holds that the state need not hold any more, in bytes.
func (e *recentEvent) size() int {
	n := len(e.event.Key)
	for _, rec := range []gossipstate.Record{e.event.Old, e.event.New} {
		if rec.Entry != nil {
			n += rec.Entry.Size()
		}
	}
	return n
}

// add remembers e and forgets the oldest for which there is no room.
func (r *recent) add(e recentEvent) {
	r.events = append(r.events, e)
	r.bytes += e.size()
	for len(r.events) > recentEvents || r.bytes > recentBytes {
		r.bytes -= r.events[0].size()
		r.events[0] = recentEvent{} // the array lives on
		r.events = r.events[1:]
	}
}

// expire forgets what happened before then.
func (r *recent) expire(then time.Time) {
	n := 0
	for ; n < len(r.events) && r.events[n].at.Before(then); n++ {
		r.bytes -= r.events[n].size()
	}
	if n > 0 {
		r.events = slices.Clone(r.events[n:]) // in an array of its size
	}
}

// after is the events above since, up to newest, the number of the last one; false when one of them is forgotten, or since is
// no number of this process. They must not be kept.
func (r *recent) after(since, newest uint64) ([]recentEvent, bool) {
	if since > newest || newest-since > uint64(len(r.events)) {
		return nil, false
	}
	return r.events[uint64(len(r.events))-(newest-since):], true
}
