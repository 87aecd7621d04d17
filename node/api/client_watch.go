package api

// This file holds the loop of all watches, and the readers that continue a stream on a new connection.

import (
	"context"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/ring"
	"github.com/p2pnode/p2pnode/node/internal/apiclient"
)

// A streamReader turns the events of one watch into its items. It lasts for all connections of that watch.
type streamReader[T any] interface {
	// open begins the stream on a new connection.
	open(ctx context.Context, c *Client) iter.Seq2[rawEvent, error]
	// read returns the items that an event adds to what the caller has seen.
	read(e rawEvent) ([]T, error)
}

// watchStream yields the items of a new reader until ctx ends, the caller stops, or there is an error that Retry does not repeat.
func watchStream[T any](ctx context.Context, c *Client, newReader func() streamReader[T]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		reader := newReader()
		err := c.Retry(ctx, func(ctx context.Context, c *Client) error {
			return clientError(apiclient.Relay(reader.open(ctx, c), reader.read, yield))
		})
		if err != nil && ctx.Err() == nil {
			var none T
			yield(none, err)
		}
	}
}

// namedReader reads the events of one name from a stream that the node continues after Last-Event-ID.
type namedReader[T any] struct {
	path   string
	query  url.Values
	name   string
	lastID string
}

// Staticcheck does not see that a generic type implements a generic interface, and would report these methods as unused.
var _, _ = (*namedReader[any]).open, (*namedReader[any]).read

func (r *namedReader[T]) open(ctx context.Context, c *Client) iter.Seq2[rawEvent, error] {
	return c.streamAfter(ctx, http.MethodGet, r.path, r.query, nil, &r.lastID)
}

func (r *namedReader[T]) read(e rawEvent) ([]T, error) { return decodeNamed[T](e, r.name) }

// watchNamed yields the data of a stream's events of one name.
func watchNamed[T any](ctx context.Context, c *Client, path string, query url.Values, name string) iter.Seq2[T, error] {
	return watchStream(ctx, c, func() streamReader[T] { return &namedReader[T]{path: path, query: query, name: name} })
}

// decodeNamed returns the data of e, or nothing if e has another name.
func decodeNamed[T any](e rawEvent, name string) ([]T, error) {
	if e.Name != name {
		return nil, nil
	}
	v, err := decodeEvent[T](e)
	return []T{v}, err
}

// transitionReader reads the changes of members' statuses.
type transitionReader struct{ opened bool }

func (r *transitionReader) open(ctx context.Context, c *Client) iter.Seq2[rawEvent, error] {
	var lastID string
	if r.opened {
		lastID = "0" // the node answers any ID with a gap
	}
	r.opened = true
	return c.streamAfter(ctx, http.MethodGet, "/v1/events", params("types", eventMember), nil, &lastID)
}

func (r *transitionReader) read(e rawEvent) ([]Transition, error) {
	if e.Name == EventGap {
		return []Transition{{}}, nil
	}
	return decodeNamed[Transition](e, eventMember)
}

// deliveryReader reads broadcast events.
type deliveryReader struct{ apiclient.BroadcastWatch }

func (r *deliveryReader) open(ctx context.Context, c *Client) iter.Seq2[rawEvent, error] {
	return r.Open(ctx, &c.conn)
}

func (r *deliveryReader) read(e rawEvent) ([]Delivery, error) {
	d, err := decodeDelivery(e)
	return []Delivery{d}, err
}

// memberReader reads the member list. On later connections it compares the list with the members that it knows.
type memberReader struct {
	known  map[string]MemberState // by ID
	listed map[string]bool        // the members of the list that is arriving; nil after it
	synced bool
	lastID string
}

func (r *memberReader) open(ctx context.Context, c *Client) iter.Seq2[rawEvent, error] {
	r.listed = map[string]bool{}
	return c.streamAfter(ctx, http.MethodGet, followMembersPath, nil, nil, &r.lastID)
}

func (r *memberReader) read(e rawEvent) ([]MemberChange, error) {
	switch e.Name {
	case EventGap: // the list follows
		return nil, nil
	case EventSynced:
		return r.endList(), nil
	}
	m, err := decodeEvent[MemberState](e)
	if err != nil {
		return nil, err
	}
	old := r.known[m.ID]
	if r.known[m.ID] = m; e.Name == EventDel {
		delete(r.known, m.ID)
	}
	if r.listed != nil {
		if r.listed[m.ID] = true; m.Name == old.Name && m.Status == old.Status && maps.Equal(m.Tags, old.Tags) {
			return nil, nil
		}
	}
	return []MemberChange{{e.Name, m}}, nil
}

// endList returns a deletion for each known member that the list lacks, and EventSynced after the first list.
func (r *memberReader) endList() (changes []MemberChange) {
	for _, id := range slices.Sorted(maps.Keys(r.known)) {
		if m := r.known[id]; !r.listed[id] {
			m.Status = "forgotten"
			changes = append(changes, MemberChange{EventDel, m})
			delete(r.known, id)
		}
	}
	if !r.synced {
		changes = append(changes, MemberChange{Kind: EventSynced})
	}
	r.synced, r.listed = true, nil
	return changes
}

// lockReader reads the holders of one lock, or of all for the name "".
type lockReader struct {
	name  string
	known map[string]Lock // the held locks, and the named one
	freed []Lock          // during the last outage
}

func (r *lockReader) open(ctx context.Context, c *Client) iter.Seq2[rawEvent, error] {
	return func(yield func(rawEvent, error) bool) {
		if r.name == "" && len(r.known) > 0 { // the stream begins with only the locks that are held
			if err := r.findFreed(ctx, c); !yield(rawEvent{Name: EventGap}, err) {
				return
			}
		}
		c.stream(ctx, "/v1/watch/locks", params("name", r.name))(yield)
	}
}

func (r *lockReader) findFreed(ctx context.Context, c *Client) error {
	held, err := c.Locks(ctx, false)
	if err != nil {
		return err
	}
	r.freed = nil
	for _, name := range slices.Sorted(maps.Keys(r.known)) {
		if !slices.ContainsFunc(held, func(l Lock) bool { return l.Name == name }) {
			r.freed = append(r.freed, Lock{Name: name})
			delete(r.known, name)
		}
	}
	return nil
}

func (r *lockReader) read(e rawEvent) ([]Lock, error) {
	if e.Name == EventGap {
		return r.freed, nil
	}
	l, err := decodeEvent[Lock](e)
	if old, had := r.known[l.Name]; err != nil || had && old.Holder == l.Holder && old.Token == l.Token && old.Broken == l.Broken {
		return nil, err
	}
	if r.known[l.Name] = l; !l.Held && r.name == "" {
		delete(r.known, l.Name)
	}
	return []Lock{l}, nil
}

// ringReader reads the changes of a ring. Each connection begins with all partitions, which it compares with those that it knows.
type ringReader struct {
	path   string
	query  url.Values
	held   map[ring.Partition]bool
	lastID string
	first  bool // the next change is the first of its connection
}

func (r *ringReader) open(ctx context.Context, c *Client) iter.Seq2[rawEvent, error] {
	if r.first = true; r.held == nil {
		r.held = map[ring.Partition]bool{}
	}
	return c.streamAfter(ctx, http.MethodGet, r.path, r.query, nil, &r.lastID)
}

func (r *ringReader) read(e rawEvent) ([]RingChange, error) {
	changes, err := decodeNamed[RingChange](e, EventRing)
	if err != nil || changes == nil {
		return nil, err
	}
	change := &changes[0]
	if r.first {
		r.first = false
		r.subtractHeld(change)
	}
	for _, p := range change.Gained {
		r.held[p] = true
	}
	for _, p := range change.Lost {
		delete(r.held, p)
	}
	return changes, nil
}

// subtractHeld turns a change that gains all needed partitions into the difference from the held ones.
func (r *ringReader) subtractHeld(c *RingChange) {
	lost := maps.Clone(r.held)
	for _, p := range c.Gained {
		delete(lost, p)
	}
	held := func(p ring.Partition) bool { return r.held[p] }
	c.Gained, c.Lost = slices.DeleteFunc(c.Gained, held), append(c.Lost, slices.Sorted(maps.Keys(lost))...)
	for i, s := range c.Sources {
		c.Sources[i].Partitions = slices.DeleteFunc(s.Partitions, held)
	}
	c.Sources = slices.DeleteFunc(c.Sources, func(s RingSource) bool { return len(s.Partitions) == 0 })
}
