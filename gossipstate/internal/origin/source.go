package origin

// This file names the commit in which a write was first signed, so that a node can tell whether it has received it.

import (
	"encoding/binary"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Ancestor is the last version of one generation that a state includes.
type Ancestor struct {
	Generation wire.Generation
	Version    wire.Version
}

// ParseLineage decodes a lineage: see PROTOCOL.md, section 6. ok is false for an empty or malformed one.
func ParseLineage(encoded wire.Lineage) (settled, trimmed wire.Generation, ancestors []Ancestor, ok bool) {
	var numbers []uint64
	for b := []byte(encoded); len(b) > 0; {
		n, size := binary.Uvarint(b)
		if size <= 0 {
			return 0, 0, nil, false
		}
		numbers, b = append(numbers, n), b[size:]
	}
	if len(numbers) == 0 || len(numbers)%2 != 0 || numbers[0]+numbers[1] < numbers[0] {
		return 0, 0, nil, false
	}
	before := wire.Generation(numbers[0])
	for pair := range slices.Chunk(numbers[2:], 2) {
		generation := before + wire.Generation(pair[0])
		if generation <= before {
			return 0, 0, nil, false
		}
		ancestors = append(ancestors, Ancestor{generation, wire.Version(pair[1])})
		before = generation
	}
	return wire.Generation(numbers[0]), wire.Generation(numbers[0] + numbers[1]), ancestors, true
}

// History lists the commits that one state of an owner includes.
type History struct {
	Owner     wire.ID
	Settled   wire.Generation // generations up to this one count as included
	Trimmed   wire.Generation // generations up to this one may be missing from Ancestors
	Ancestors []Ancestor      // the last is the state itself
}

// HistoryOf returns the history of the state under d.
func HistoryOf(d *wire.Digest) History {
	settled, trimmed, ancestors, _ := ParseLineage(d.Lineage)
	return History{d.Owner, settled, trimmed, append(ancestors, Ancestor{d.Generation, d.Version})}
}

// Source is the commit in which a write was first signed. The zero value means that it is unknown.
type Source struct {
	Owner      wire.ID
	Generation wire.Generation
	Version    wire.Version
	Trimmed    wire.Generation // if not 0, the commit may instead belong to a generation up to this one
}

// SourceOf returns the source that e names, or else the commit of e itself, which must be an entry of h's state.
func (h History) SourceOf(e *wire.Entry) Source {
	if named := Of(h.Owner, e).Source(); named.Version != 0 {
		return named
	}
	trimmed := h.Trimmed
	for _, a := range h.Ancestors {
		if e.Version <= a.Version {
			return Source{h.Owner, a.Generation, e.Version, trimmed}
		}
		if a.Generation > trimmed {
			trimmed = 0
		}
	}
	return Source{}
}

// Source returns the source that a copy or a recovered value names, or the zero value.
func (w Write) Source() Source {
	s := Source{Owner: w.Author}
	rest := w.source
	for _, field := range []*uint64{(*uint64)(&s.Generation), (*uint64)(&s.Version), (*uint64)(&s.Trimmed)} {
		value, size := binary.Uvarint(rest)
		if size <= 0 {
			return Source{}
		}
		*field, rest = value, rest[size:]
	}
	if len(rest) == len(s.Owner) {
		s.Owner = wire.ID(rest)
	}
	return s
}

// MaxSourceSize is the most bytes that WithSource adds.
const MaxSourceSize = 2 + 3*binary.MaxVarintLen64

// WithSource returns the ext with which the author of w signs it again at another version. It names no source if
// that is zero or does not fit.
func (w Write) WithSource(source Source) []byte {
	ext := protowire.AppendBytes(protowire.AppendTag(nil, extSource, protowire.BytesType), source.encode(w.Author))
	if ext = append(ext, w.rest...); source.Version == 0 || len(ext)+len(w.entry.ContentType) > wire.MaxMeta {
		return append([]byte(nil), w.rest...)
	}
	return ext
}

// WithoutSource returns the ext of w without its source.
func (w Write) WithoutSource() []byte {
	if !w.Copy {
		return w.WithSource(Source{})
	}
	w.Copy = false
	return w.Ext(Source{})
}

// encode returns three varints, followed by the owner unless that is the author.
func (s Source) encode(author wire.ID) []byte {
	b := binary.AppendUvarint(nil, uint64(s.Generation))
	b = binary.AppendUvarint(b, uint64(s.Version))
	b = binary.AppendUvarint(b, uint64(s.Trimmed))
	if s.Owner != author {
		b = append(b, s.Owner[:]...)
	}
	return b
}
