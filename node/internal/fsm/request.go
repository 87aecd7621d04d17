// This file defines and encodes requests, and the Raft entries that hold them.

package fsm

import (
	"math"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// Limits of requests and of the state. They are part of the protocol, because all voters must refuse the same requests.
const (
	MinTTL          = 2 * time.Second
	MaxTTL          = 60 * time.Second
	MaxWait         = 5 * time.Second // of one Acquire
	MaxValue        = 128             // bytes of a lock's value
	MaxLocks        = 256             // a lock with a limit counts once for each claim, up to that limit
	MaxLimit        = 128             // holders of one lock
	MaxClaims       = 2048            // holders and waiters of all locks together
	MaxSessions     = 1024
	MaxPeerSessions = 64
	MaxPayload      = 16 << 10  // bytes of a record
	MaxID           = 128       // bytes of a record's ID
	MaxBatch        = 256       // records
	MaxRequest      = 128 << 10 // bytes of an encoded request
	MaxIDs          = 16384     // remembered record IDs
	MaxWriters      = 4096      // peers whose last batch is remembered
)

// Op is the operation of a request.
type Op uint8

// The operations up to Append change the state at a client's request. Only the leader itself proposes Expire, Resume and Grant.
// The others change nothing and never appear in the Raft log.
const (
	Open    Op = iota + 1 // open a session with TTL; Nonce identifies retries
	Close                 // end Session and release its locks
	Acquire               // take the lock Name for Session, or queue for it unless Try is set
	Release               // give up the claim of Session on Name, unless it was made after the index Token
	Break                 // refuse further renewals of the session that holds Name with Token
	Append                // number the Messages of Batch

	Expire // end Session, whose TTL has passed
	Resume // grant locks again after a recovery

	Renew // extend Session and list its locks
	Query // list the holder of Name, or all holders if Name is ""
	Head  // return the number of the last record
	Fetch // return the retained records after the number After

	acquireIf // the encoding of an Acquire that is Conditional
	Grant     // give the lock Name to its first waiter, if it has room
	Clock     // return the voter's time as Last, in Unix ms
)

// Request is a message from a client to a voter. The comment of each Op names the fields that it uses.
type Request struct {
	Op       Op
	Nonce    uint64
	TTL      time.Duration
	Session  uint64
	Name     string
	Value    []byte // of Acquire
	Try      bool
	Wait     time.Duration // of Acquire: how long the leader delays its reply while the session is queued
	Token    uint64
	Batch    BatchID
	Messages []Message
	After    uint64

	Limit   int           // of Acquire: how many sessions may hold the lock together with and including this one; 0 means 1
	OncePer time.Duration // of Acquire: refuse the lock if it was granted to such a request within this time
	Clocks  []Reading     // of Acquire with OncePer: set by the leader
}

// Conditional reports whether r is an Acquire with a limit or a period.
func (r *Request) Conditional() bool { return r.Op == Acquire && (r.Limit > 1 || r.OncePer > 0) }

// BatchID orders the batches of one peer.
type BatchID struct{ Generation, Counter uint64 }

func (b BatchID) before(other BatchID) bool {
	return b.Generation < other.Generation || b.Generation == other.Generation && b.Counter < other.Counter
}

// Message is a record before it has a number.
type Message struct {
	Name    string
	Payload []byte
	ID      string // if not empty, the message is dropped when a remembered record has the same name and ID
	Lock    string // if not empty, the message is refused unless Token holds this lock
	Token   uint64
}

// Size returns an upper bound of the bytes that m adds to a request, including its share of the request's header.
func (m *Message) Size() int { return len(m.Name) + len(m.Payload) + len(m.ID) + len(m.Lock) + 48 }

func (m *Message) append(b []byte) []byte {
	b = appendBytes(appendBytes(b, m.Name), m.Payload)
	return appendUints(appendBytes(appendBytes(b, m.ID), m.Lock), m.Token)
}

func decodeMessage(d *decoder) Message {
	return Message{Name: d.name(), Payload: d.bytes(MaxPayload), ID: string(d.bytes(MaxID)), Lock: d.optionalName(), Token: d.uint(math.MaxUint64)}
}

// Encode returns the encoding of r.
func (r *Request) Encode() []byte {
	b := []byte{byte(r.Op)}
	switch r.Op {
	case Open:
		b = appendDuration(appendUints(b, r.Nonce), r.TTL)
	case Close, Expire, Renew:
		b = appendUints(b, r.Session)
	case Acquire:
		b = appendBytes(appendBytes(appendUints(b, r.Session), r.Name), r.Value)
		b = appendDuration(appendBool(b, r.Try), r.Wait)
		if r.Conditional() {
			b[0] = byte(acquireIf)
			b = appendList(appendDuration(appendUints(b, uint64(r.Limit)), r.OncePer), r.Clocks, (*Reading).append)
		}
	case Release:
		b = appendUints(appendBytes(appendUints(b, r.Session), r.Name), r.Token)
	case Break:
		b = appendUints(appendBytes(b, r.Name), r.Token)
	case Append:
		b = appendList(appendUints(b, r.Batch.Generation, r.Batch.Counter), r.Messages, (*Message).append)
	case Query, Grant:
		b = appendBytes(b, r.Name)
	case Fetch:
		b = appendUints(b, r.After)
	}
	return b
}

// DecodeRequest decodes and validates a request. The result refers to data.
func DecodeRequest(data []byte) (Request, error) {
	const any64 = math.MaxUint64
	d := &decoder{rest: data}
	d.require(len(data) <= MaxRequest)
	r := Request{Op: Op(d.uint(uint64(Clock)))}
	switch r.Op {
	case Open:
		r.Nonce, r.TTL = d.uint(any64), d.duration(MinTTL, MaxTTL)
	case Close, Expire, Renew:
		r.Session = d.uint(any64)
	case Acquire, acquireIf:
		r.Session, r.Name, r.Value, r.Try, r.Wait = d.uint(any64), d.name(), d.bytes(MaxValue), d.bool(), d.duration(0, MaxWait)
		if r.Op == acquireIf {
			r.Op, r.Limit, r.OncePer, r.Clocks = Acquire, int(d.uint(MaxLimit)), d.duration(0, MaxPeriod), list(d, MaxClocks, decodeReading)
			d.require(r.Conditional() && (r.OncePer == 0 || r.OncePer >= MinPeriod))
		}
	case Grant:
		r.Name = d.name()
	case Release:
		r.Session, r.Name, r.Token = d.uint(any64), d.name(), d.uint(any64)
	case Break:
		r.Name, r.Token = d.name(), d.uint(any64)
	case Append:
		r.Batch, r.Messages = BatchID{d.uint(any64), d.uint(any64)}, list(d, MaxBatch, decodeMessage)
	case Query:
		r.Name = d.optionalName()
	case Fetch:
		r.After = d.uint(any64)
	}
	d.require(r.Op != 0)
	return r, d.end()
}

// Entry returns the data of the Raft entry for an encoded request. The leader adds the authenticated peer and its own time.
func Entry(from gossipstate.ID, now time.Time, request []byte) []byte {
	b := append(make([]byte, 0, len(from)+8+len(request)), from[:]...)
	return append(appendTime(b, now), request...)
}

// entry is a decoded Raft entry.
type entry struct {
	from gossipstate.ID
	time time.Time
	Request
}

func decodeEntry(data []byte) (e entry, err error) {
	d := &decoder{rest: data}
	e.from, e.time = d.peer(), d.time()
	e.Request, err = DecodeRequest(d.rest) // a decoder that has failed leaves no bytes, and a request is never empty
	return e, err
}
