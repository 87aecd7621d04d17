package live

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/broadcast"
	"github.com/p2pnode/p2pnode/gossipstate/internal/eventlog"
)

// readBatch bounds the events that are sequenced while the lock is held.
const readBatch = 256

// Event is a delivered event.
type Event struct {
	ID      ID
	Name    string
	Order   broadcast.Order
	Time    time.Time // by the author's clock
	Payload []byte
	Causes  []ID // the events that it directly depends on; none for a FIFO event
	// Missing lists the causes that may not have been delivered before this event: they did not arrive within eventlog.CauseTimeout, or
	// their author has lost them.
	Missing []ID
	// Tags selects the members that should act on the event. Subscribers get it on every member.
	Tags broadcast.Selector
}

// Gap reports events of one author that the subscriber will not get, usually because they are no longer retained. Their names are not
// known, so every subscriber gets it.
type Gap struct {
	Author peer.ID
	// From and To are the first and last sequence numbers that were missed. Both are 0 if the number of events is unknown, for example
	// because the author has lost its store; it may then be zero.
	From, To uint64
}

// Delivery is an event or a gap. With SubscribeOptions.Progress it can also be neither.
type Delivery struct {
	Event *Event
	Gap   *Gap
	// At is the subscriber's position in the author's events after this delivery. For an event it is the event's ID. It is zero if there
	// is neither an event nor a gap.
	At ID

	base  Cursor
	moves []eventlog.ID // since base
}

// Cursor returns the position after this delivery, for SubscribeOptions.After. It takes time in proportion to the number of authors.
func (d Delivery) Cursor() Cursor { return d.base.Advance(d.moves...) }

// SubscribeOptions are the options of Subscribe. The zero value yields the events of all names, starting at the present.
type SubscribeOptions struct {
	// Name, if not empty, selects the events of one name.
	Name string
	// Replay starts at the oldest retained event.
	Replay bool
	// After, if not nil, starts after a cursor. It cannot be combined with Replay.
	After *Cursor
	// Progress also yields a Delivery with only a cursor: once at the start, and after events of other names were skipped. A subscriber
	// that stores these cursors gets no gaps for such events when it resumes.
	Progress bool
}

// start returns the cursor at which a subscription begins.
func (b *Broadcaster) start(ctx context.Context, o SubscribeOptions) (Cursor, error) {
	if o.Replay && o.After != nil {
		return Cursor{}, errors.New("a subscription cannot have both Replay and After")
	}
	if o.Name != "" {
		if err := gossipstate.CheckName("event", o.Name); err != nil {
			return Cursor{}, err
		}
	}
	if err := b.await(ctx, b.loaded); err != nil {
		return Cursor{}, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case o.After != nil:
		return *o.After, nil
	case o.Replay:
		return b.logs.Oldest(), nil
	}
	b.advance(time.Now())
	return b.node.Cursor(), nil
}

// Subscribe yields events and gaps in delivery order. The subscription starts when the iteration does; to fix the start
// earlier, pass the result of Present as After. A slow subscriber delays no other, and gets gaps for events that are
// dropped before it reads them.
//
// The sequence ends when the caller stops iterating, or with an error: *gossipstate.NameError, replica.ErrStopped or that of ctx. The
// caller may call Send while iterating.
func (b *Broadcaster) Subscribe(ctx context.Context, o SubscribeOptions) iter.Seq2[Delivery, error] {
	return func(yield func(Delivery, error) bool) {
		cursor, err := b.start(ctx, o)
		if err != nil {
			yield(Delivery{}, err)
			return
		}
		b.mu.Lock()
		sequencer := eventlog.NewSequencer(b.logs, cursor)
		b.stats.Subscribers++
		b.mu.Unlock()
		defer func() {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.stats.Subscribers--
		}()
		if o.Progress && !yield(Delivery{base: cursor}, nil) {
			return
		}
		for {
			batch, next, err := b.read(ctx, sequencer)
			if err != nil {
				yield(Delivery{}, err)
				return
			}
			if !yieldBatch(batch, cursor, o, yield) {
				return
			}
			cursor = next
		}
	}
}

// read blocks until the sequencer has deliveries, and returns them with the cursor after them.
func (b *Broadcaster) read(ctx context.Context, s *eventlog.Sequencer) ([]eventlog.Delivery, Cursor, error) {
	for {
		if err := b.ended(ctx); err != nil {
			return nil, Cursor{}, err
		}
		b.mu.Lock()
		batch, retry := s.Next(time.Now(), readBatch)
		for _, d := range batch {
			b.frontier.Add(d) // with a cursor from another node, a subscriber can be ahead of this one
		}
		changed := b.changed
		b.mu.Unlock()
		if len(batch) > 0 {
			return batch, s.Cursor(), nil
		}
		var timeout <-chan time.Time
		if !retry.IsZero() {
			timeout = time.After(time.Until(retry))
		}
		select {
		case <-changed:
		case <-timeout:
		case <-ctx.Done():
		case <-b.stopped:
		}
	}
}

// yieldBatch yields the deliveries that o selects. base is the cursor before the batch.
func yieldBatch(batch []eventlog.Delivery, base Cursor, o SubscribeOptions, yield func(Delivery, error) bool) bool {
	moves := make([]eventlog.ID, 0, len(batch))
	for i, d := range batch {
		moves = append(moves, d.At)
		out := Delivery{base: base, moves: moves}
		switch e := d.Event; {
		case e == nil:
			out.At = idOf(d.At)
			out.Gap = &Gap{out.At.Author, d.Gap.From, d.Gap.To}
		case o.Name == "" || o.Name == e.Name:
			out.At = idOf(d.At)
			out.Event = &Event{out.At, e.Name, e.Order, e.Time, slices.Clone(e.Payload), idsOf(e.Causes), idsOf(e.Missing), e.Tags}
		case !o.Progress || i < len(batch)-1:
			continue
		}
		if !yield(out, nil) {
			return false
		}
	}
	return true
}
