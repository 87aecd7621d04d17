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

	"github.com/p2pnode/p2pnode/bootstrap/atomicfile"
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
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
	files  *consumerFiles
}

// Consumer describes one stored consumer.
type Consumer struct {
	Name    string
	Cursor  live.Cursor // after all that the consumer has acknowledged
	Pending int         // retained events after Cursor
}

// Consumers returns the stored consumers of a state topic, or of the first configured topic for "". The error is a
// *replica.UnknownTopicError, or an *Error with CodeValidation if the node runs in memory.
func (n *Node) Consumers(topic string) (*Consumers, error) {
	if n.cfg.inMemory() {
		return nil, needsDataDir(CodeValidation, "stored consumers")
	}
	s, err := n.topics.Get(topic)
	if err != nil {
		return nil, err
	}
	files, _ := n.consumers.LoadOrStore(s.Name, &consumerFiles{dir: filepath.Join(n.cfg.DataDir, consumersDir, s.Name), where: "on topic " + s.Name})
	return &Consumers{s.Broadcaster, files.(*consumerFiles)}, nil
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
	c.files.mu.Lock()
	defer c.files.mu.Unlock()
	if existing, err := c.Get(name); !errors.Is(err, fs.ErrNotExist) {
		return existing, err
	}
	if err := c.files.checkRoom(); err != nil {
		return Consumer{}, err
	}
	return c.write(name, cursor)
}

// Get returns one consumer. Pass its cursor as live.SubscribeOptions.After.
func (c *Consumers) Get(name string) (Consumer, error) {
	var cursor live.Cursor
	if err := c.files.read(name, cursor.UnmarshalBinary); err != nil {
		return Consumer{}, err
	}
	return Consumer{name, cursor, c.events.Pending(cursor)}, nil
}

// List returns all consumers, sorted by name.
func (c *Consumers) List() ([]Consumer, error) { return listConsumers(c.files, c.Get) }

// Ack records that the consumer has processed the given deliveries, and with each all earlier ones of the same author. The IDs are those
// of live.Delivery.At. Ack returns once the position is on disk.
func (c *Consumers) Ack(ctx context.Context, name string, ids ...live.ID) (Consumer, error) {
	c.files.mu.Lock()
	defer c.files.mu.Unlock()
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
func (c *Consumers) Delete(name string) error { return c.files.remove(name) }

func (c *Consumers) write(name string, cursor live.Cursor) (Consumer, error) {
	data, err := cursor.MarshalBinary()
	if err == nil {
		err = c.files.write(name, data)
	}
	if err != nil {
		return Consumer{}, err
	}
	return Consumer{name, cursor, c.events.Pending(cursor)}, nil
}

// consumerFiles is a directory with one file per consumer.
type consumerFiles struct {
	dir   string
	where string // for errors, such as "on topic main"
	flags string // that select these consumers on the command line

	mu sync.Mutex // serializes changes to the files; nothing else waits for it
}

func (c *consumerFiles) read(name string, decode func([]byte) error) error {
	if err := gossipstate.CheckName("consumer", name); err != nil {
		return err
	}
	data, err := os.ReadFile(filepath.Join(c.dir, name))
	if err != nil {
		return c.fileError(name, err)
	}
	if err := decode(data); err != nil {
		return NewError(CodeStoreUnreadable, err, fmt.Sprintf("the file of consumer %s is damaged", name),
			"delete it with 'p2pnode broadcast consumer del "+name+c.flags+"', and create it again with --replay")
	}
	return nil
}

func (c *consumerFiles) write(name string, data []byte) error {
	if err := atomicfile.Write(filepath.Join(c.dir, name), data); err != nil {
		return StorageError(c.dir, err)
	}
	return nil
}

func (c *consumerFiles) remove(name string) error {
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

// checkRoom fails if no consumer may be added.
func (c *consumerFiles) checkRoom() error {
	names, err := c.names()
	if err == nil && len(names) >= maxConsumers {
		return NewError(codeTooManyConsumers, nil, fmt.Sprintf("this node already stores %d consumers %s", len(names), c.where),
			"delete one with 'p2pnode broadcast consumer del NAME"+c.flags+"'")
	}
	return err
}

// listConsumers calls get for each consumer, in the order of the names.
func listConsumers[T any](c *consumerFiles, get func(name string) (T, error)) ([]T, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	names, err := c.names()
	if err != nil {
		return nil, err
	}
	all := make([]T, len(names))
	for i, name := range names {
		if all[i], err = get(name); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// names returns the sorted names of the consumers. It skips other files, such as a temporary one that a crash has left.
func (c *consumerFiles) names() ([]string, error) {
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

func (c *consumerFiles) fileError(name string, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return NewError(CodeNotFound, err, fmt.Sprintf("this node has no consumer %s %s", name, c.where), "p2pnode broadcast consumer ls"+c.flags)
	}
	return NewError(CodeStoreUnreadable, err, "cannot access the stored consumers: "+err.Error(), "check that this user can read and write the data directory")
}
