// This file encodes the keys in which the leader publishes lock holders and committed records.

package fsm

import (
	"crypto/sha256"
	"slices"
	"strconv"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

const (
	// LocksPrefix is followed by the number of a bucket.
	LocksPrefix = gossipstate.LayerPrefix + "locks/"
	// SharedPrefix is like LocksPrefix, for buckets that list several holders of one lock.
	SharedPrefix = gossipstate.LayerPrefix + "shared-locks/"
	// LogKey is the key of the log's head. The segments are at LogKey/0 to LogKey/127.
	LogKey = gossipstate.LayerPrefix + "log"
	// Buckets is the number of keys over which the locks are spread.
	Buckets = 16
	// MaxPublish bounds the sum of Record.Size in one call of Window.Append, so that the update fits into a rumor.
	MaxPublish = 48 << 10
)

const (
	windowSegments = 128
	windowBytes    = 128 << 10
	openBytes      = 1 << 10 // a smaller segment is extended, which saves the overhead of a key
	segmentTTL     = 10 * time.Minute
)

// BucketOf returns the bucket of a lock.
func BucketOf(name string) int { return int(sha256.Sum256([]byte(name))[0]) % Buckets }

// BucketKey returns the key of a bucket.
func BucketKey(bucket int) string { return LocksPrefix + strconv.Itoa(bucket) }

// Bucket lists the holders of one bucket, sorted by name and token, as of the Raft entry Index.
type Bucket struct {
	Group   Group
	Index   uint64
	Holders []Holder
}

// Encode returns the value of the bucket's key.
func (k *Bucket) Encode() []byte {
	return appendList(appendUints(slices.Clone(k.Group[:]), k.Index), k.Holders, (*Holder).append)
}

// Publish returns the mutations that publish k as the given bucket. Its key lists only the oldest holder of each lock. If
// there are more, a second key lists all.
func (k *Bucket) Publish(bucket int) []gossipstate.Mutation {
	oldest := Bucket{k.Group, k.Index, slices.CompactFunc(slices.Clone(k.Holders), func(a, b Holder) bool { return a.Name == b.Name })}
	mutations := []gossipstate.Mutation{{Key: BucketKey(bucket), Value: oldest.Encode()}}
	if len(oldest.Holders) < len(k.Holders) {
		mutations = append(mutations, gossipstate.Mutation{Key: SharedPrefix + strconv.Itoa(bucket), Value: k.Encode()})
	}
	return mutations
}

// DecodeBucket decodes and validates the value of the given bucket. The result refers to data.
func DecodeBucket(bucket int, data []byte) (Bucket, error) {
	d := &decoder{rest: data}
	k := Bucket{d.group(), d.number(), list(d, MaxLocks, decodeHolder)}
	var previous Holder
	for _, h := range k.Holders {
		d.require(BucketOf(h.Name) == bucket && h.Token != 0 && (previous.Name < h.Name || previous.Name == h.Name && previous.Token < h.Token))
		previous = h
	}
	return k, d.end()
}

// LogValue is the value of a segment's key. The head is a segment without records, whose After is the last committed number.
type LogValue struct {
	Group Group
	Segment
}

// Encode returns the value's encoding.
func (v *LogValue) Encode() []byte { return v.append(slices.Clone(v.Group[:])) }

// DecodeLogValue decodes and validates a head or a segment. The result refers to data.
func DecodeLogValue(data []byte) (LogValue, error) {
	d := &decoder{rest: data}
	return LogValue{d.group(), decodeSegment(d)}, d.end()
}

// Window decides which keys hold the newest records. It uses at most 128 keys and 128 KiB, and prefers the lowest free key, so that a
// quiet log leaves few tombstones.
type Window struct {
	Group Group

	open  Segment // the newest segment
	slots []slot  // in use, oldest first
}

type slot struct{ number, size int }

func segmentKey(slot int) string { return LogKey + "/" + strconv.Itoa(slot) }

// Append returns the mutations that publish the records of s, which may be none, and the head last. They must be written in one commit.
func (w *Window) Append(s Segment, last uint64, now time.Time) []gossipstate.Mutation {
	head := LogValue{w.Group, Segment{After: last}}
	mutations := []gossipstate.Mutation{{Key: LogKey, Value: head.Encode()}}
	if len(s.Records) == 0 {
		return mutations
	}
	number := -1
	if n := len(w.slots); n > 0 && w.slots[n-1].size < openBytes && w.open.Last() == s.After {
		number, w.slots = w.slots[n-1].number, w.slots[:n-1]
		s = Segment{w.open.After, slices.Concat(w.open.Records, s.Records)}
	}
	value := (&LogValue{w.Group, s}).Encode()
	evicted := w.evict(len(value))
	if number < 0 {
		number = w.lowestFree()
	}
	for _, old := range evicted {
		if old.number != number {
			mutations = append(mutations, gossipstate.Mutation{Key: segmentKey(old.number), Delete: true})
		}
	}
	w.open, w.slots = s, append(w.slots, slot{number, len(value)})
	return append(mutations, gossipstate.Mutation{Key: segmentKey(number), Value: value, Expires: uint64(now.Add(segmentTTL).UnixMilli())})
}

// evict frees the oldest slots until a segment of the given size fits, and returns them.
func (w *Window) evict(size int) (evicted []slot) {
	for _, s := range w.slots {
		size += s.size
	}
	for len(w.slots) > 0 && (size > windowBytes || len(w.slots) >= windowSegments) {
		size -= w.slots[0].size
		evicted, w.slots = append(evicted, w.slots[0]), w.slots[1:]
	}
	return evicted
}

func (w *Window) lowestFree() int {
	var used [windowSegments]bool
	for _, s := range w.slots {
		used[s.number] = true
	}
	return slices.Index(used[:], false)
}
