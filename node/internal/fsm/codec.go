// This file holds the primitives of all encodings: unsigned varints, and byte strings with a varint length.

package fsm

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// ErrMalformed means that bytes are not a valid encoding, or that a value in them exceeds its limit.
var ErrMalformed = errors.New("malformed message")

const (
	maxNumber = 1<<53 - 1           // of an index or a record; JSON numbers are exact up to it
	maxTime   = 253_402_300_799_999 // unix ms: the end of the year 9999
)

func appendUints(b []byte, values ...uint64) []byte {
	for _, v := range values {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

func appendBytes[T string | []byte](b []byte, v T) []byte {
	return append(appendUints(b, uint64(len(v))), v...)
}

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

func appendDuration(b []byte, d time.Duration) []byte {
	return appendUints(b, uint64(d.Milliseconds()))
}

func appendTime(b []byte, t time.Time) []byte {
	return appendUints(b, uint64(min(max(t.UnixMilli(), 0), maxTime)))
}

// decoder reads values from the front of rest. After the first invalid value it returns zero values, and end reports the failure.
type decoder struct {
	rest   []byte
	failed bool
}

// require fails the decoder unless ok is true.
func (d *decoder) require(ok bool) {
	if !ok {
		d.rest, d.failed = nil, true
	}
}

// end returns ErrMalformed if a value was invalid or bytes are left over.
func (d *decoder) end() error {
	if d.failed || len(d.rest) > 0 {
		return ErrMalformed
	}
	return nil
}

// uint reads a varint of at most limit, in its shortest form.
func (d *decoder) uint(limit uint64) uint64 {
	v, n := binary.Uvarint(d.rest)
	if d.require(n > 0 && v <= limit && (n == 1 || d.rest[n-1] != 0)); d.failed {
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

func (d *decoder) number() uint64 { return d.uint(maxNumber) }

func (d *decoder) bool() bool { return d.uint(1) == 1 }

// count reads the length of a list, each of whose elements takes at least one byte.
func (d *decoder) count(limit int) int { return int(d.uint(uint64(min(limit, len(d.rest))))) }

// take returns the next n bytes without copying them, or nil if n is 0.
func (d *decoder) take(n int) []byte {
	if d.require(n <= len(d.rest)); d.failed || n == 0 {
		return nil
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) bytes(limit int) []byte { return d.take(d.count(limit)) }

func (d *decoder) peer() (id gossipstate.ID) {
	copy(id[:], d.take(len(id)))
	return id
}

func (d *decoder) group() (id Group) {
	copy(id[:], d.take(len(id)))
	return id
}

func (d *decoder) optionalName() string {
	name := string(d.bytes(len(d.rest)))
	d.require(name == "" || gossipstate.CheckName("", name) == nil)
	return name
}

func (d *decoder) name() string {
	name := d.optionalName()
	d.require(name != "")
	return name
}

func (d *decoder) duration(least, most time.Duration) time.Duration {
	v := time.Duration(d.uint(uint64(most.Milliseconds()))) * time.Millisecond
	d.require(v >= least)
	return v
}

func (d *decoder) time() time.Time { return time.UnixMilli(int64(d.uint(maxTime))) }

// list reads a list of at most limit elements.
func list[T any](d *decoder, limit int, element func(*decoder) T) []T {
	var all []T
	for n := d.count(limit); n > 0 && !d.failed; n-- {
		all = append(all, element(d))
	}
	return all
}

func appendList[T any](b []byte, all []T, element func(*T, []byte) []byte) []byte {
	b = appendUints(b, uint64(len(all)))
	for i := range all {
		b = element(&all[i], b)
	}
	return b
}
