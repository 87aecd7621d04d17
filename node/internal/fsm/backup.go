// This file holds the two operations of backups: one describes the log, and the other loads a saved log into an empty one.

package fsm

import (
	"encoding/binary"
	"maps"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// The operations of backups. They have their own encodings, which DecodeRequest rejects.
const (
	Summarize Op = 32 // the request is this one byte, and the answer is a Summary
	Load      Op = 33 // the request is a Part, and the answer is a Reply
)

// maxLoaded bounds the token and the record numbers of a Part, which leaves half of the range for later ones.
const maxLoaded = maxNumber / 2

// Summary is what a backup needs in addition to the records.
type Summary struct {
	Group Group
	Token uint64 // no fencing token so far is larger
	Last  uint64 // the number of the last record

	source  BatchID // see numbering.source
	ids     []rememberedID
	periods periods
}

type rememberedID struct {
	hash idHash
	seq  uint64
}

// Summary describes the state, which is that of the given group.
func (s *State) Summary(group Group) Summary {
	sum := Summary{Group: group, Token: s.index, Last: s.log.last, source: s.log.source()}
	if len(s.periods) > 0 {
		sum.periods = maps.Clone(s.periods)
	}
	for _, hash := range s.log.order {
		sum.ids = append(sum.ids, rememberedID{hash, s.log.ids[hash]})
	}
	return sum
}

// HasPeriods reports whether s records a grant to a request with OncePer.
func (s *Summary) HasPeriods() bool { return len(s.periods) > 0 }

// id identifies the summarized log in the state into which it is loaded.
func (s *Summary) id() BatchID { return BatchID{binary.BigEndian.Uint64(s.Group[:]), s.Last} }

// Contains reports whether the log of s continues that of saved.
func (s *Summary) Contains(saved *Summary) bool {
	loaded := s.source.Generation == saved.id().Generation && s.source.Counter >= saved.Last
	return saved.Last == 0 || s.Last >= saved.Last && (s.Group == saved.Group || loaded)
}

// Accepts reports whether the log of saved can be loaded into that of s: it is empty, or the same load has begun.
func (s *Summary) Accepts(saved *Summary) bool { return s.Last == 0 || s.source == saved.id() }

// Encode returns the encoding of s, which takes less than 600 KiB. Like that of a Reply, it starts with a Status.
func (s *Summary) Encode() []byte { return s.periods.append(s.encodeLog()) }

func (s *Summary) encodeLog() []byte {
	b := appendUints(append([]byte{byte(OK)}, s.Group[:]...), s.Token, s.Last, s.source.Generation, s.source.Counter)
	return appendList(b, s.ids, func(id *rememberedID, b []byte) []byte { return appendUints(append(b, id.hash[:]...), id.seq) })
}

// DecodeSummary decodes and validates a summary.
func DecodeSummary(data []byte) (Summary, error) {
	d := &decoder{rest: data}
	s := decodeSummary(d)
	s.periods = decodePeriods(d)
	return s, d.end()
}

func decodeSummary(d *decoder) Summary {
	d.uint(uint64(OK))
	s := Summary{Group: d.group(), Token: d.number(), Last: d.number(), source: BatchID{d.uint(^uint64(0)), d.number()}}
	seen := map[idHash]bool{}
	s.ids = list(d, MaxIDs, func(d *decoder) (id rememberedID) {
		copy(id.hash[:], d.take(len(id.hash)))
		d.require(!seen[id.hash])
		id.seq, seen[id.hash] = d.uint(s.Last), true
		return id
	})
	return s
}

// Part is a run of records of a saved log, with the summary of that log.
type Part struct {
	Of      Summary
	Segment Segment
}

// Encode returns the request that loads p. Only the part that ends the log carries the remembered IDs. That part and one without
// a segment carry the periods.
func (p *Part) Encode() []byte {
	of := p.Of
	if p.Segment.Last() < of.Last {
		if of.ids = nil; p.Segment.Last() > 0 {
			of.periods = nil
		}
	}
	return of.periods.append(p.Segment.append(append([]byte{byte(Load)}, of.encodeLog()...)))
}

// DecodePart decodes and validates a part. The result refers to data.
func DecodePart(data []byte) (Part, error) {
	d := &decoder{rest: data}
	return decodePart(d), d.end()
}

func decodePart(d *decoder) Part {
	d.require(Op(d.uint(uint64(Load))) == Load)
	p := Part{decodeSummary(d), decodeSegment(d)}
	p.Of.periods = decodePeriods(d)
	d.require(p.Of.Token <= maxLoaded && p.Of.Last <= maxLoaded && p.Segment.Last() <= p.Of.Last)
	return p
}

// decodePartEntry decodes the data of a Raft entry that holds a part.
func decodePartEntry(data []byte) (p Part, proposed time.Time, err error) {
	d := &decoder{rest: data}
	d.peer()
	proposed = d.time()
	return decodePart(d), proposed, d.end()
}

// sourcePeer is the writer whose last batch stores the source. No node has its private key.
var sourcePeer = gossipstate.ID([]byte("p2pnode/consensus/restored-from/"))

// source identifies the saved log that was loaded, or is zero.
func (n *numbering) source() BatchID {
	if w := n.writers[sourcePeer]; w != nil {
		return w.batch
	}
	return BatchID{}
}

// loading reports whether a load has begun and is not complete.
func (n *numbering) loading() bool { return n.last < n.source().Counter }

// load applies an entry that holds a part. A repeated part changes nothing.
func (s *State) load(data []byte, r *Result) Status {
	switch p, now, err := decodePartEntry(data); {
	case err != nil:
		return Invalid
	case p.Segment.Last() > 0:
		return s.log.load(&p, r)
	case !s.periods.merge(p.Of.periods, []Reading{{Time: now}}):
		return TooManyLocks
	}
	return OK
}

func (n *numbering) load(p *Part, r *Result) Status {
	switch {
	case n.last == 0:
		if len(n.writers) >= MaxWriters {
			n.forgetOldestWriter()
		}
		n.writers[sourcePeer] = &writer{batch: p.Of.id(), index: r.Reply.Index}
	case n.source() != p.Of.id():
		return Superseded
	case p.Segment.Last() <= n.last:
		return OK
	case p.Segment.After != n.last:
		return Superseded
	}
	if n.last = p.Segment.Last(); !n.loading() {
		for _, id := range p.Of.ids {
			n.ids[id.hash], n.order = id.seq, append(n.order, id.hash)
		}
	}
	r.Batch = Batch{Index: r.Reply.Index, After: p.Segment.After, Last: n.last}
	return OK
}
