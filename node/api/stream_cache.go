package api

// This file lets the watchers of a topic share the encoding of each event.

import (
	"sync"
	"time"
)

// Limits of an eventCache. Watchers that keep up are within a few events of each other; one that is further behind encodes its
// events again. Guesses.
const (
	cachedEvents     = 1024
	cachedEventBytes = 512 << 10        // of the values in the events; their encoding takes two to three times as much
	cachedEventsFor  = 10 * time.Second // then the cache is emptied, so that an idle node holds none
)

// eventKey identifies one encoding of one change.
type eventKey struct {
	topic  string
	seq    uint64
	name   string // of the event
	ndjson bool
}

// cachedEvent is encoded by the first watcher that needs it.
type cachedEvent struct {
	once    sync.Once
	size    int
	encoded []byte
	err     error
}

// eventCache holds the most recently encoded events. The zero value is empty. It is safe for concurrent use.
type eventCache struct {
	mu     sync.Mutex
	events map[eventKey]*cachedEvent
	order  []eventKey // oldest first
	bytes  int
}

// get returns the encoding under key, and calls encode if there is none yet. size is that of the event's values. The result must not
// be modified.
func (c *eventCache) get(key eventKey, size int, encode func() ([]byte, error)) ([]byte, error) {
	e := c.entry(key, size)
	e.once.Do(func() { e.encoded, e.err = encode() })
	return e.encoded, e.err
}

func (c *eventCache) entry(key eventKey, size int) *cachedEvent {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.events[key]; e != nil {
		return e
	}
	if c.events == nil {
		c.events = map[eventKey]*cachedEvent{}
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

func (c *eventCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.events, c.order, c.bytes = nil, nil, 0
}
