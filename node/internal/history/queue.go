package history

// This file holds the queue between the replica's event loop and the journal, and the checksum of the state.

import (
	"hash/crc32"
	"strings"
	"sync"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

// stateSum returns the share of v in the checksum of a topic's state, which is the sum of the shares of all values. A value with a
// time to live has none, because it can expire while the node is stopped.
func stateSum(v *replica.Value) uint64 {
	if !isLive(v) || !v.Expires.IsZero() || gossipstate.Internal(v.Key) {
		return 0
	}
	sum := uint64(crc32.Checksum(v.Value, castagnoli))<<32 ^ uint64(v.Clock)
	texts := [...]string{v.Key, v.ContentType, ""}
	if isOwned(v.Key) {
		texts[2] = string(v.Owner)
	}
	for _, text := range texts {
		for i := range len(text) {
			sum = mix(sum ^ uint64(text[i]))
		}
		sum = mix(sum)
	}
	return sum
}

// mix is one round of a multiplicative hash. The checksum guards against accidents only.
func mix(n uint64) uint64 {
	n *= 0x9e3779b97f4a7c15
	return n ^ n>>32
}

func isOwned(key string) bool { return strings.HasPrefix(key, gossipstate.OwnedPrefix) }

// queue collects the frames that have yet to be written. It never blocks: beyond its limit it drops the oldest, which the journal
// would trim anyway. It is safe for concurrent use.
type queue struct {
	limit int           // bytes of changes
	wake  chan struct{} // holds a token while there is something to take

	mu      sync.Mutex
	frames  []*frame // their sums count from the beginning of the queue
	bytes   int
	dropped int64  // the time of the latest frame that was dropped, or 0
	sum     uint64 // the change of the state's checksum so far
	marks   []mark // nil once sumAt has been called
}

// mark is the sum of a queue after an event.
type mark struct{ seq, sum uint64 }

func newQueue(limit int) *queue {
	return &queue{limit: limit, wake: make(chan struct{}, 1), marks: []mark{{}}}
}

func (q *queue) addChange(at time.Time, e *replica.Event) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e.Kind != replica.Lost {
		q.sum += stateSum(&e.New) - stateSum(&e.Old)
	}
	if q.marks != nil {
		q.marks = append(q.marks, mark{e.Seq, q.sum})
	}
	if n := len(q.frames); n == 0 || !q.frames[n-1].hasRoom() {
		q.frames = append(q.frames, &frame{})
		wait.Signal(q.wake)
	}
	f := q.frames[len(q.frames)-1]
	before := len(f.changes)
	f.add(at, e)
	f.sum, q.bytes = q.sum, q.bytes+len(f.changes)-before
	for q.bytes > q.limit {
		q.dropped, q.bytes = q.frames[0].time, q.bytes-len(q.frames[0].changes)
		q.frames[0], q.frames = nil, q.frames[1:]
	}
}

// maxWriters bounds the names in a frame.
const maxWriters = 256

func (f *frame) hasRoom() bool {
	return f.gap.Reason == "" && len(f.changes) < frameTarget && len(f.writers) < maxWriters
}

// addGap adds a frame without changes at now. For the zero Gap it only records the time.
func (q *queue) addGap(now time.Time, g Gap) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.frames = append(q.frames, &frame{time: now.UnixMilli(), sum: q.sum, gap: g})
	wait.Signal(q.wake)
}

// take empties the queue. If frames before the returned ones were dropped, it also returns the time of the latest.
func (q *queue) take() (frames []*frame, dropped int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	frames, dropped = q.frames, q.dropped
	q.frames, q.dropped, q.bytes = nil, 0, 0
	return frames, dropped
}

// sumAt returns the sum after the event with the given number. It can be called once.
func (q *queue) sumAt(seq uint64) (sum uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, m := range q.marks {
		if m.seq <= seq {
			sum = m.sum
		}
	}
	q.marks = nil
	return sum
}
