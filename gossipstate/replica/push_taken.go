// This file recognizes pushed messages that the node has already taken.

package replica

import (
	"sync"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// takenGeneration is how many of the latest messages are recognized, unless they have aged.
const takenGeneration = 1024

// takenMessages maps the signatures of recent messages to their versions. It holds at most two generations of them. The zero
// value is empty, and is safe for concurrent use.
//
// It does not allocate for each message. The elements of an LRU list outlived a flood on pages that were otherwise empty,
// and kept 1 MiB in use for 128 KiB of data (measured).
type takenMessages struct {
	mu           sync.Mutex
	newer, older map[[64]byte]wire.PushVersion
}

func (t *takenMessages) add(signature [64]byte, version wire.PushVersion) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.newer) == takenGeneration {
		t.newer, t.older = t.older, t.newer
		clear(t.newer)
	}
	if t.newer == nil {
		t.newer = map[[64]byte]wire.PushVersion{}
	}
	t.newer[signature] = version
}

// age forgets the older generation, so that two calls without a message in between release all memory.
func (t *takenMessages) age() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.newer, t.older = nil, t.newer
}

// version returns the version of the message with that signature, or false if the message is not a recent one.
func (t *takenMessages) version(signature [64]byte) (wire.PushVersion, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if version, found := t.newer[signature]; found {
		return version, true
	}
	version, found := t.older[signature]
	return version, found
}
