package eventlog

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	cursorFormat = 1 // first byte of an encoded cursor
	// maxAuthors bounds the positions of a Sequencer. It leaves room for as many former authors as a topic can have present ones.
	maxAuthors = 2 * wire.MaxOwners
)

// errBadCursor means that the bytes or text are not an encoded Cursor.
var errBadCursor = errors.New("not a broadcast cursor")

// Cursor is a subscriber's position in the events of every author on one topic. It is valid on any node of the network. The zero Cursor
// precedes all events, including those that are no longer retained. A Cursor is immutable, and encodes to 48 bytes per author.
type Cursor struct {
	ids []ID // sorted by author
}

func cursorOf(positions map[gossipstate.ID]Position) Cursor {
	var ids []ID
	for author, p := range positions {
		ids = append(ids, ID{author, p})
	}
	slices.SortFunc(ids, byAuthor)
	return Cursor{ids}
}

func byAuthor(a, b ID) int { return a.Author.Compare(b.Author) }

// Position returns the position in one author's events, or the zero Position.
func (c Cursor) Position(author gossipstate.ID) Position {
	if i, found := slices.BinarySearchFunc(c.ids, ID{Author: author}, byAuthor); found {
		return c.ids[i].Position
	}
	return Position{}
}

// Positions returns the positions that are not zero, sorted by author.
func (c Cursor) Positions() []ID { return slices.Clone(c.ids) }

// Equal reports whether both cursors have the same positions.
func (c Cursor) Equal(other Cursor) bool { return slices.Equal(c.ids, other.ids) }

// Advance returns c moved forward to the given positions. A position that c has already passed, or that no event can have, is ignored.
func (c Cursor) Advance(to ...ID) Cursor {
	ids := slices.Clone(c.ids)
	for _, id := range to {
		switch i, found := slices.BinarySearchFunc(ids, id, byAuthor); {
		case id.Generation == 0 || id.Seq >= maxSeq:
		case !found:
			ids = slices.Insert(ids, i, id)
		case ids[i].before(id.Position):
			ids[i] = id
		}
	}
	return Cursor{ids}
}

// MarshalBinary encodes the cursor. It never fails.
func (c Cursor) MarshalBinary() ([]byte, error) { return appendIDs([]byte{cursorFormat}, c.ids), nil }

// UnmarshalBinary decodes the result of MarshalBinary. Its error wraps errBadCursor.
func (c *Cursor) UnmarshalBinary(data []byte) error {
	if len(data) == 0 || data[0] != cursorFormat {
		return fmt.Errorf("%w: unknown format", errBadCursor)
	}
	ids, err := decodeIDs(data[1:])
	if err != nil {
		return fmt.Errorf("%w: %w", errBadCursor, err)
	}
	c.ids = ids
	return nil
}

// MarshalText encodes the cursor as unpadded base64url, which is also its form in JSON. It never fails.
func (c Cursor) MarshalText() ([]byte, error) {
	data, err := c.MarshalBinary()
	return base64.RawURLEncoding.AppendEncode(nil, data), err
}

// UnmarshalText decodes the result of MarshalText. Its error wraps errBadCursor.
func (c *Cursor) UnmarshalText(text []byte) error {
	data, err := base64.RawURLEncoding.AppendDecode(nil, text)
	if err != nil {
		return fmt.Errorf("%w: %w", errBadCursor, err)
	}
	return c.UnmarshalBinary(data)
}
