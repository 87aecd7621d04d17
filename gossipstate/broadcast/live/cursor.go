package live

// This file holds event IDs and the operations on stored cursors.

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/broadcast"
	"github.com/p2pnode/p2pnode/gossipstate/internal/eventlog"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

var (
	// ErrBadID means that a text is not of the form that ID.String returns.
	ErrBadID = errors.New("not an event ID of the form AUTHOR/GENERATION/SEQ")
	// ErrUnknownID means that an ID lies beyond the newest event that this node has of its author.
	ErrUnknownID = errors.New("this node has not received that event")
)

// Cursor is a subscriber's position in the events of all authors. It can be stored as bytes, text or JSON, and is valid on any node.
type Cursor = broadcast.Cursor

// ID identifies an event.
type ID struct {
	Author     peer.ID
	Generation gossipstate.Generation // the author's generation when it sent the event
	Seq        uint64                 // counts the author's events from 1, across restarts
}

// String returns "author/generation/seq".
func (id ID) String() string { return fmt.Sprintf("%s/%d/%d", id.Author, id.Generation, id.Seq) }

// ParseID is the inverse of ID.String. Its error is ErrBadID.
func ParseID(s string) (ID, error) {
	parts := strings.SplitN(s, "/", 3)
	if len(parts) != 3 {
		return ID{}, ErrBadID
	}
	author, badAuthor := peer.Decode(parts[0])
	generation, badGeneration := strconv.ParseUint(parts[1], 10, 64)
	seq, badSeq := strconv.ParseUint(parts[2], 10, 64)
	if errors.Join(badAuthor, badGeneration, badSeq) != nil || generation == 0 {
		return ID{}, ErrBadID
	}
	return ID{author, gossipstate.Generation(generation), seq}, nil
}

func (id ID) position() eventlog.Position {
	return eventlog.Position{Generation: id.Generation, Seq: id.Seq}
}

func idOf(id eventlog.ID) ID { return ID{replica.PeerOf(id.Author), id.Generation, id.Seq} }

func idsOf(ids []eventlog.ID) []ID {
	var out []ID
	for _, id := range ids {
		out = append(out, idOf(id))
	}
	return out
}

// Present returns the position after all events that have been delivered on this node. Its errors are replica.ErrStopped and that of ctx.
func (b *Broadcaster) Present(ctx context.Context) (Cursor, error) {
	return b.start(ctx, SubscribeOptions{})
}

// Oldest returns the position before all events that this node retains. Its errors are those of Present.
func (b *Broadcaster) Oldest(ctx context.Context) (Cursor, error) {
	return b.start(ctx, SubscribeOptions{Replay: true})
}

// Pending returns the number of retained events that follow c. It does not wait for Run.
func (b *Broadcaster) Pending(c Cursor) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.logs.Retained(c)
}

// Advance returns c moved forward to the given values of Delivery.At, for a subscriber that acknowledges deliveries by ID. It ignores
// IDs that c has passed and those of authors that this node does not know. An ID beyond its author's newest event would hide later events
// without a gap, so the error then wraps ErrUnknownID. The other errors are those of Present.
func (b *Broadcaster) Advance(ctx context.Context, c Cursor, ids ...ID) (Cursor, error) {
	if err := b.await(ctx, b.loaded); err != nil {
		return Cursor{}, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	var moves []eventlog.ID
	for _, id := range ids {
		author, err := replica.OwnerOf(id.Author)
		to, last := id.position(), b.logs.Last(author)
		switch {
		case err != nil || last == eventlog.Position{}:
		case last.Compare(to) < 0:
			return Cursor{}, fmt.Errorf("%s: %w", id, ErrUnknownID)
		default:
			moves = append(moves, eventlog.ID{Author: author, Position: to})
		}
	}
	return eventlog.NewSequencer(b.logs, c.Advance(moves...)).Cursor(), nil
}
