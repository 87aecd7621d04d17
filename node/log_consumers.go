// This file holds the stored consumers of the total-order log.

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/p2pnode/p2pnode/node/consensus"
)

// logConsumersDir is the directory in consumersDir for the consumers of the log. No topic can have this name.
const logConsumersDir = "total.order"

// LogConsumers stores cursors of the total-order log by name, as Consumers does for the events of a topic. The methods are safe for
// concurrent use. Their errors are those of Consumers and of the consensus client.
type LogConsumers struct {
	log   *consensus.Client
	files *consumerFiles
}

// LogConsumer describes one stored consumer of the log.
type LogConsumer struct {
	Name    string
	Cursor  consensus.Cursor // after all that the consumer has acknowledged
	Pending int              // committed records after Cursor, as far as this node knows
}

// LogConsumers returns the stored consumers of the total-order log.
func (n *Node) LogConsumers() *LogConsumers { return &LogConsumers{n.Consensus(), n.logConsumers} }

// Create stores a new consumer at the present, which needs a majority of the voters, or with replay at the oldest retained record. An
// existing consumer is returned unchanged.
func (c *LogConsumers) Create(ctx context.Context, name string, replay bool) (LogConsumer, error) {
	if existing, err := c.Get(name); !errors.Is(err, fs.ErrNotExist) {
		return existing, err
	}
	start, err := c.log.Head(ctx)
	if replay && (err == nil || errors.Is(err, consensus.ErrNoQuorum)) {
		start, err = c.oldest(ctx, cmp.Or(start, c.log.Usage().Last)), nil
	}
	if err != nil {
		return LogConsumer{}, err
	}
	c.files.mu.Lock()
	defer c.files.mu.Unlock()
	if existing, err := c.Get(name); !errors.Is(err, fs.ErrNotExist) {
		return existing, err
	}
	if err := c.files.checkRoom(); err != nil {
		return LogConsumer{}, err
	}
	return c.describe(name, start), c.files.write(name, []byte(start.String()))
}

// oldest returns the position before the oldest record that is retained now, so that records which are dropped later leave a gap. If no
// voter answers, it returns the start of the log.
func (c *LogConsumers) oldest(ctx context.Context, head consensus.Cursor) consensus.Cursor {
	if head.Seq == 0 {
		return head
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for d := range c.log.Read(ctx, consensus.Cursor{}) {
		if d.Record != nil {
			return consensus.Cursor{Group: d.Cursor.Group, Seq: d.Record.Seq - 1}
		}
	}
	return consensus.Cursor{Group: head.Group}
}

// Get returns one consumer. Pass its cursor to consensus.Client.Read.
func (c *LogConsumers) Get(name string) (LogConsumer, error) {
	var cursor consensus.Cursor
	err := c.files.read(name, func(data []byte) (err error) {
		cursor, err = consensus.ParseCursor(string(data))
		return err
	})
	return c.describe(name, cursor), err
}

func (c *LogConsumers) describe(name string, cursor consensus.Cursor) LogConsumer {
	last := c.log.Usage().Last
	if cursor == (consensus.Cursor{}) { // stored by release 0.2 or before a group was known; Read would skip dropped records silently
		cursor.Group = last.Group
	}
	if cursor.Group == last.Group {
		last.Seq -= min(cursor.Seq, last.Seq)
	}
	return LogConsumer{name, cursor, int(last.Seq)}
}

// List returns all consumers, sorted by name.
func (c *LogConsumers) List() ([]LogConsumer, error) { return listConsumers(c.files, c.Get) }

// Ack records that the consumer has processed the deliveries up to the given cursors, in that order. It returns once the position is
// on disk. The error has the code validation if a cursor is not in the log.
func (c *LogConsumers) Ack(ctx context.Context, name string, cursors ...consensus.Cursor) (LogConsumer, error) {
	last := c.end(ctx, cursors)
	c.files.mu.Lock()
	defer c.files.mu.Unlock()
	old, err := c.Get(name)
	if err != nil {
		return LogConsumer{}, err
	}
	at := old.Cursor
	for _, next := range cursors {
		switch present := next.Group == last.Group; {
		case present && next.Seq > last.Seq, !present && next.Group != at.Group:
			return LogConsumer{}, NewError(CodeValidation, nil, fmt.Sprintf("%s is not a position in the log", next), "acknowledge only IDs that this node has delivered")
		case next.Group != at.Group, next.Seq > at.Seq:
			at = next
		}
	}
	if at == old.Cursor {
		return old, nil
	}
	return c.describe(name, at), c.files.write(name, []byte(at.String()))
}

// end returns the end of the log, against which acknowledgements are checked. A reader that fetches can be ahead of what gossip has
// brought, so a higher cursor is checked with the leader, and is accepted if there is none.
func (c *LogConsumers) end(ctx context.Context, cursors []consensus.Cursor) consensus.Cursor {
	known := c.log.Usage().Last
	highest := known
	for _, next := range cursors {
		if next.Group == known.Group {
			highest.Seq = max(highest.Seq, next.Seq)
		}
	}
	if highest == known {
		return known
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if head, err := c.log.Head(ctx); err == nil {
		return head
	}
	return highest
}

// Delete removes a consumer.
func (c *LogConsumers) Delete(name string) error { return c.files.remove(name) }
