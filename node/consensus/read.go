// This file reads the total-order log.

package consensus

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/node/internal/fsm"
)

// fetchRetry is the pause after no voter could supply a record.
const fetchRetry = 500 * time.Millisecond

// ErrBadCursor means that a text is not a Cursor.
var ErrBadCursor = errors.New("not a cursor of the total-order log: expected GROUP:NUMBER")

// Cursor is a position in the log: that just after the record Seq. It is valid on any node. The zero Cursor stands for the oldest
// record that the voters retain.
type Cursor struct {
	Group [16]byte // the ID of the voter group
	Seq   uint64   // records are numbered from 1 without holes
}

// String returns the group's ID in hex, a colon, and the number.
func (c Cursor) String() string { return fmt.Sprintf("%x:%d", c.Group, c.Seq) }

// ParseCursor is the inverse of Cursor.String. Its error is ErrBadCursor.
func ParseCursor(text string) (c Cursor, err error) {
	digits, number, _ := strings.Cut(text, ":")
	id, idErr := hex.DecodeString(digits)
	if c.Seq, err = strconv.ParseUint(number, 10, 53); err != nil || idErr != nil || len(id) != len(c.Group) {
		return Cursor{}, ErrBadCursor
	}
	c.Group = [16]byte(id)
	return c, nil
}

// Record is one record of the log.
type Record struct {
	Seq     uint64
	Author  peer.ID
	Time    time.Time // by the leader's clock, in whole milliseconds; it can go back at a change of leader
	Name    string
	Payload []byte
}

// Gap reports records that the voters no longer retain, from the number From to the number To.
type Gap struct{ From, To uint64 }

// Delivery is a record, a gap or a reset.
type Delivery struct {
	Cursor Cursor  // the reader's position after this delivery
	Record *Record // nil for a gap or a reset
	Gap    Gap     // not zero for a gap
	// Reset means that the group has been replaced after the loss of a majority. Records that were delivered may be lost, and their
	// numbers may be used again. Reading continues at the start of the new group's log, which repeats the records that survived.
	Reset bool
}

// Head asks the leader for the end of the log. Reading from there yields exactly the records that are committed later.
func (c *Client) Head(ctx context.Context) (Cursor, error) {
	reply, err := c.service.request(ctx, fsm.Request{Op: fsm.Head})
	return Cursor{reply.Group, reply.Last}, err
}

// Read yields the records that follow a cursor, and waits for more. All readers on all nodes get the same records under the same
// numbers. Records arrive by gossip, and what gossip misses is fetched from any voter, so Read needs no majority. It waits while no
// voter is reachable. An error is the last thing yielded: ErrNotConfigured, ErrReplaced, ErrRolledBack, replica.ErrStopped or that of ctx.
func (c *Client) Read(ctx context.Context, after Cursor) iter.Seq2[Delivery, error] {
	return func(yield func(Delivery, error) bool) {
		r := &reader{service: c.service, at: after, fromOldest: after == Cursor{}, yield: yield}
		err := c.checkObserved("")
		for err == nil {
			err = r.step(ctx)
		}
		if !errors.Is(err, errReaderLeft) {
			yield(Delivery{}, err)
		}
	}
}

var errReaderLeft = errors.New("the loop over Read has ended")

type reader struct {
	*service
	at         Cursor
	fromOldest bool // records that are no longer retained are not a gap, because nothing has been delivered
	yield      func(Delivery, error) bool
}

// step delivers the next records, or waits for a change.
func (r *reader) step(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	changed := r.records.next()
	p, voter := r.readCache.Load(), r.localVoter()
	switch view, _ := r.group.View(); {
	case view.RolledBack:
		return ErrRolledBack
	case p.group == fsm.Group{}:
		return r.await(ctx, changed)
	case r.fromOldest:
		r.at.Group = p.group
	case r.at.Group != p.group:
		return r.deliver(Delivery{Cursor: Cursor{Group: p.group}, Reset: true})
	}
	if s := p.after(r.at.Seq); len(s.Records) > 0 {
		return r.deliverSegment(s)
	}
	local := voter != nil && voter.last() > r.at.Seq
	if !local && p.last <= r.at.Seq {
		return r.await(ctx, changed)
	}
	if !local {
		r.fetches.Add(1)
	}
	request := fsm.Request{Op: fsm.Fetch, After: r.at.Seq}
	reply, err := r.decode(r.group.CallAny(ctx, request.Encode()))
	switch s := reply.Records; {
	case errors.Is(err, replica.ErrStopped), errors.Is(err, ErrReplaced):
		return err
	case err == nil && reply.Group == r.at.Group && s.After >= r.at.Seq && s.Last() > r.at.Seq:
		return r.deliverSegment(s)
	}
	wait.Sleep(ctx, fetchRetry)
	return nil
}

// deliverSegment delivers a segment that starts at or after the reader's position.
func (r *reader) deliverSegment(s fsm.Segment) error {
	if s.After > r.at.Seq && !r.fromOldest {
		if err := r.deliver(Delivery{Cursor: Cursor{r.at.Group, s.After}, Gap: Gap{r.at.Seq + 1, s.After}}); err != nil {
			return err
		}
	}
	r.at.Seq, r.fromOldest = s.After, false
	for _, record := range s.Records {
		next := Cursor{r.at.Group, r.at.Seq + 1}
		own := &Record{next.Seq, replica.PeerOf(record.Author), record.Time, record.Name, bytes.Clone(record.Payload)}
		err := r.deliver(Delivery{Cursor: next, Record: own})
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *reader) deliver(d Delivery) error {
	if r.at = d.Cursor; !r.yield(d, nil) {
		return errReaderLeft
	}
	return nil
}
