// This file holds the stored positions of broadcast consumers.

package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/node/internal/atomicfile"
)

const (
	// consumersDir is the directory in the data directory that holds one file TOPIC/NAME per consumer.
	consumersDir = "consumers"
	// maxConsumers bounds the consumers of one topic. A guess.
	maxConsumers = 64
)

// Consumers stores cursors by name for the events of one topic, so that a subscriber without storage of its own can resume after either
// side restarts. A consumer exists on one node only. The methods are safe for concurrent use. Their errors are *gossipstate.NameError,
// *Error with the codes not-found, too-many-consumers, store-unreadable and disk-full, and those of the Broadcaster.
type Consumers struct {
	events *live.Broadcaster
	dir    string

	mu sync.Mutex // serializes changes to the files; nothing else waits for it
}

// Consumer describes one stored consumer.
type Consumer struct {
	Name    string
	Cursor  live.Cursor // after all that the consumer has acknowledged
	Pending int         // retained events after Cursor
}

// Consumers returns the stored consumers of a state topic, or of the first configured topic for "". The error is a
// *replica.UnknownTopicError.
func (n *Node) Consumers(topic string) (*Consumers, error) {
	b, err := n.Broadcaster(topic)
	if err != nil {
		return nil, err
	}
	return n.broadcasts[b.Topic()].consumers, nil
}

// Create stores a new consumer at the present or, with replay, at the oldest retained event. An existing consumer is returned unchanged.
func (c *Consumers) Create(ctx context.Context, name string, replay bool) (Consumer, error) {
	start := c.events.Present
	if replay {
		start = c.events.Oldest
	}
	cursor, err := start(ctx)
	if err != nil {
		return Consumer{}, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if existing, err := c.Get(name); !errors.Is(err, fs.ErrNotExist) {
		return existing, err
	}
	names, err := c.names()
	if err != nil {
		return Consumer{}, err
	}
	if len(names) >= maxConsumers {
		return Consumer{}, NewError(CodeTooManyConsumers, nil, fmt.Sprintf("this node already stores %d consumers on topic %s", len(names), c.events.Topic()),
			"delete one with 'p2pnode broadcast consumer del NAME'")
	}
	return c.write(name, cursor)
}

// Get returns one consumer. Pass its cursor as live.SubscribeOptions.After.
func (c *Consumers) Get(name string) (Consumer, error) {
	if err := gossipstate.CheckName("consumer", name); err != nil {
		return Consumer{}, err
	}
	data, err := os.ReadFile(filepath.Join(c.dir, name))
	if err != nil {
		return Consumer{}, c.fileError(name, err)
	}
	var cursor live.Cursor
	if err := cursor.UnmarshalBinary(data); err != nil {
		return Consumer{}, NewError(CodeStoreUnreadable, err, fmt.Sprintf("the file of consumer %s is damaged", name),
			"delete it with 'p2pnode broadcast consumer del "+name+"', and create it again with --replay")
	}
	return Consumer{name, cursor, c.events.Pending(cursor)}, nil
}

// List returns all consumers, sorted by name.
func (c *Consumers) List() ([]Consumer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	names, err := c.names()
	if err != nil {
		return nil, err
	}
	all := make([]Consumer, len(names))
	for i, name := range names {
		if all[i], err = c.Get(name); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// Ack records that the consumer has processed the given deliveries, and with each all earlier ones of the same author. The IDs are those
// of live.Delivery.At. Ack returns once the position is on disk.
func (c *Consumers) Ack(ctx context.Context, name string, ids ...live.ID) (Consumer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old, err := c.Get(name)
	if err != nil {
		return Consumer{}, err
	}
	cursor, err := c.events.Advance(ctx, old.Cursor, ids...)
	if err != nil || cursor.Equal(old.Cursor) {
		return old, err
	}
	return c.write(name, cursor)
}

// Delete removes a consumer.
func (c *Consumers) Delete(name string) error {
	if err := gossipstate.CheckName("consumer", name); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := os.Remove(filepath.Join(c.dir, name)); err != nil {
		return c.fileError(name, err)
	}
	return nil
}

func (c *Consumers) write(name string, cursor live.Cursor) (Consumer, error) {
	data, err := cursor.MarshalBinary()
	if err == nil {
		err = atomicfile.Write(filepath.Join(c.dir, name), data)
	}
	if err != nil {
		return Consumer{}, StorageError(c.dir, err)
	}
	return Consumer{name, cursor, c.events.Pending(cursor)}, nil
}

// names returns the sorted names of the consumers. It skips other files, such as a temporary one that a crash has left.
func (c *Consumers) names() ([]string, error) {
	entries, err := os.ReadDir(c.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, c.fileError("", err)
	}
	var names []string
	for _, e := range entries {
		if gossipstate.CheckName("consumer", e.Name()) == nil {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

func (c *Consumers) fileError(name string, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return NewError(CodeNotFound, err, fmt.Sprintf("this node has no consumer %s on topic %s", name, c.events.Topic()), "p2pnode broadcast consumer ls")
	}
	return NewError(CodeStoreUnreadable, err, "cannot access the stored consumers: "+err.Error(), "check that this user can read and write the data directory")
}
