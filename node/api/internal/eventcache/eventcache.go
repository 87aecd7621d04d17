// Package eventcache lets the watchers of a topic share the encoding of each event.
package eventcache

import (
	"sync"
	"time"
)

// Limits of a Cache. Watchers that keep up are within a few events of each other; one that is further behind encodes its
// events again. Guesses.
const (
	cachedEvents     = 1024
	cachedEventBytes = 512 << 10        // of the values in the events; their encoding takes two to three times as much
	cachedEventsFor  = 10 * time.Second // then the cache is emptied, so that an idle node holds none
)

// Key identifies one encoding of one change.
type Key struct {
	Topic  string
	Seq    uint64
	Name   string // of the event
	NDJSON bool
}

// cachedEvent is encoded by the first watcher that needs it.
type cachedEvent struct {
	once    sync.Once
	size    int
	encoded []byte
	err     error
}

// Cache holds the most recently encoded events. The zero value is empty. It is safe for concurrent use.
type Cache struct {
	mu     sync.Mutex
	events map[Key]*cachedEvent
	order  []Key // oldest first
	bytes  int
}

// Get returns the encoding under key, and calls encode if there is none yet. size is that of the event's values. The result must not
// be modified.
func (c *Cache) Get(key Key, size int, encode func() ([]byte, error)) ([]byte, error) {
	e := c.entry(key, size)
	e.once.Do(func() { e.encoded, e.err = encode() })
	return e.encoded, e.err
}

func (c *Cache) entry(key Key, size int) *cachedEvent {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.events[key]; e != nil {
		return e
	}
	if c.events == nil {
		c.events = map[Key]*cachedEvent{}
		time.AfterFunc(cachedEventsFor, c.clear)
	}
	e := &cachedEvent{size: size}
	c.events[key], c.order, c.bytes = e, append(c.order, key), c.bytes+size
	for len(c.order) > cachedEvents || c.bytes > cachedEventBytes {
		c.bytes -= c.events[c.order[0]].size
		delete(c.events, c.order[0])
		c.order = c.order[1:]
	}
	return e
}

func (c *Cache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.events, c.order, c.bytes = nil, nil, 0
}
