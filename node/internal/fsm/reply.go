// This file defines and encodes replies.

package fsm

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// MaxFetch is the size at which a reply to Fetch ends, in bytes. Its last batch may exceed it.
const MaxFetch = 128 << 10

// maxRecords bounds the records of one reply or segment.
const maxRecords = 8192

// Status is the result of a request, or of one message in a batch.
type Status uint8

// The statuses.
const (
	OK              Status = iota
	Invalid                // the request is malformed, or not one that a client may send
	NoSession              // the session has ended, is broken, or belongs to another peer
	Held                   // another session holds the lock, or no lock is granted after a recovery
	Queued                 // the session waits for the lock
	NotHolder              // the token does not hold the lock
	TooManySessions        // MaxSessions or MaxPeerSessions is reached
	TooManyLocks           // MaxLocks, MaxClaims or MaxPeriods is reached
	Superseded             // the same peer has used this batch ID, or a later one, for other messages
	Duplicate              // a record with the same name and ID exists
	Restoring              // the log is being loaded from a backup
	TooSoon                // the lock was granted within the period of the request
)

// Group is the ID of a voter group.
type Group = [16]byte

// Reply is a voter's answer to a request.
type Reply struct {
	Status   Status
	Group    Group         // of the voter that replies
	Index    uint64        // the last Raft entry that the reply reflects
	Session  uint64        // of Open
	TTL      time.Duration // of Open, Renew and Acquire
	Holders  []Holder      // of Renew, the session's locks; of Acquire and Query, the named lock if it is held
	Outcomes []Outcome     // of Append, one for each message
	Last     uint64        // of Head and Fetch, the number of the last record
	Records  Segment       // of Fetch

	Previous gossipstate.ID // with TooSoon, the peer that got the lock
	Age      time.Duration  // with TooSoon, the time since then
}

// Outcome is the result of appending one message.
type Outcome struct {
	Status Status // OK, Duplicate or NotHolder
	Seq    uint64 // the record's number; 0 for NotHolder, and for a Duplicate whose ID is no longer remembered
}

// Holder describes a lock that is held.
type Holder struct {
	Name    string
	Peer    gossipstate.ID
	Value   []byte
	Token   uint64        // the Raft index of the grant
	Since   time.Time     // of the grant, by the leader's clock
	TTL     time.Duration // of the session
	Waiters int
	Broken  bool // the session can no longer be renewed
}

func (h *Holder) append(b []byte) []byte {
	b = appendBytes(append(appendBytes(b, h.Name), h.Peer[:]...), h.Value)
	b = appendDuration(appendTime(appendUints(b, h.Token), h.Since), h.TTL)
	return appendBool(appendUints(b, uint64(h.Waiters)), h.Broken)
}

func decodeHolder(d *decoder) Holder {
	return Holder{
		Name: d.name(), Peer: d.peer(), Value: d.bytes(MaxValue), Token: d.number(), Since: d.time(),
		TTL: d.duration(MinTTL, MaxTTL), Waiters: int(d.uint(MaxClaims)), Broken: d.bool(),
	}
}

// Record is a committed message.
type Record struct {
	Author  gossipstate.ID
	Time    time.Time // of the proposal, by the leader's clock
	Name    string
	Payload []byte
}

// Size returns an upper bound of the record's encoded size.
func (r *Record) Size() int { return len(r.Name) + len(r.Payload) + 44 }

func (r *Record) append(b []byte) []byte {
	return appendBytes(appendBytes(appendTime(append(b, r.Author[:]...), r.Time), r.Name), r.Payload)
}

func decodeRecord(d *decoder) Record {
	return Record{Author: d.peer(), Time: d.time(), Name: d.name(), Payload: d.bytes(MaxPayload)}
}

// Segment is a run of records, numbered from After+1.
type Segment struct {
	After   uint64
	Records []Record
}

// Last returns the number of the segment's last record.
func (s *Segment) Last() uint64 { return s.After + uint64(len(s.Records)) }

func (s *Segment) append(b []byte) []byte {
	return appendList(appendUints(b, s.After), s.Records, (*Record).append)
}

func decodeSegment(d *decoder) Segment { return Segment{d.number(), list(d, maxRecords, decodeRecord)} }

// Encode returns the encoding of r.
func (r *Reply) Encode() []byte {
	b := append([]byte{byte(r.Status)}, r.Group[:]...)
	b = appendDuration(appendUints(b, r.Index, r.Session), r.TTL)
	b = appendList(b, r.Holders, (*Holder).append)
	b = appendList(b, r.Outcomes, func(o *Outcome, b []byte) []byte { return appendUints(b, uint64(o.Status), o.Seq) })
	if b = r.Records.append(appendUints(b, r.Last)); r.Status == TooSoon {
		b = appendDuration(append(b, r.Previous[:]...), r.Age)
	}
	return b
}

// DecodeReply decodes and validates a reply. The result refers to data.
func DecodeReply(data []byte) (Reply, error) {
	d := &decoder{rest: data}
	status := func() Status { return Status(d.uint(uint64(TooSoon))) }
	r := Reply{
		Status: status(), Group: d.group(), Index: d.number(), Session: d.number(), TTL: d.duration(0, MaxTTL),
		Holders:  list(d, MaxLocks, decodeHolder),
		Outcomes: list(d, MaxBatch, func(d *decoder) Outcome { return Outcome{status(), d.number()} }),
		Last:     d.number(), Records: decodeSegment(d),
	}
	if r.Status == TooSoon {
		r.Previous, r.Age = d.peer(), d.duration(0, MaxPeriod)
	}
	return r, d.end()
}
