// This file encodes and restores the state.

package fsm

import (
	"bytes"
	"maps"
	"math"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// The formats of snapshots.
const (
	exclusiveFormat = 1 // a lock has one grant
	sharedFormat    = 2 // each claim has a limit and a grant
)

// format returns the oldest format that can hold the state.
func (s *State) format() uint64 {
	for _, l := range s.locks {
		if slices.ContainsFunc(l.queue, func(c claim) bool { return c.limit > 1 }) {
			return sharedFormat
		}
	}
	return exclusiveFormat
}

// Snapshot encodes the state in less than 2 MiB. Equal states have equal snapshots.
func (s *State) Snapshot() []byte {
	format := s.format()
	b := appendBool(appendUints(nil, format, s.index, s.log.last), s.frozen)
	b = appendList(b, slices.Sorted(maps.Keys(s.sessions)), func(id *uint64, b []byte) []byte {
		ses := s.sessions[*id]
		b = appendUints(append(appendUints(b, *id), ses.peer[:]...), ses.nonce)
		return appendBool(appendDuration(b, ses.ttl), ses.broken)
	})
	b = appendList(b, s.names(), func(name *string, b []byte) []byte {
		l := s.locks[*name]
		if b = appendBytes(b, *name); format == exclusiveFormat {
			b = appendTime(appendUints(b, l.queue[0].token), l.queue[0].since)
		}
		return appendList(b, l.queue, func(c *claim, b []byte) []byte {
			if b = appendBytes(appendUints(b, c.session, c.index), c.value); format == sharedFormat {
				b = appendTime(appendUints(b, uint64(c.limit), c.token), c.since)
			}
			return b
		})
	})
	b = appendList(b, slices.SortedFunc(maps.Keys(s.log.writers), gossipstate.ID.Compare), func(peer *gossipstate.ID, b []byte) []byte {
		w := s.log.writers[*peer]
		b = appendUints(append(b, peer[:]...), w.batch.Generation, w.batch.Counter, w.index, w.after)
		return append(append(b, w.added[:]...), w.fenced[:]...)
	})
	b = appendList(b, s.log.order, func(id *idHash, b []byte) []byte { return appendUints(append(b, id[:]...), s.log.ids[*id]) })
	return s.periods.append(b)
}

// Restore returns the state that a snapshot encodes, or ErrMalformed. The state does not refer to data.
func Restore(data []byte) (*State, error) {
	s, d := New(), &decoder{rest: data}
	format := d.number()
	s.index, s.log.last, s.frozen = d.number(), d.number(), d.bool()
	s.restoreSessions(d)
	s.restoreLocks(d, format)
	d.require(format == s.format() && s.weight() <= MaxLocks)
	s.log.restore(d)
	maps.Copy(s.periods, decodePeriods(d))
	if err := d.end(); err != nil {
		return nil, err
	}
	return s, nil
}

func (s *State) restoreSessions(d *decoder) {
	var previous uint64
	for range d.count(MaxSessions) {
		id := d.uint(s.index)
		d.require(id > previous)
		s.sessions[id], previous = &session{d.peer(), d.uint(math.MaxUint64), d.duration(MinTTL, MaxTTL), d.bool()}, id
	}
}

func (s *State) restoreLocks(d *decoder, format uint64) {
	var previous string
	for range d.count(MaxLocks) {
		name := d.name()
		l, c := &lock{}, claim{limit: 1}
		if format == exclusiveFormat {
			c.token, c.since = d.uint(s.index), d.time()
		}
		for range d.count(MaxClaims - s.claims) {
			if c.session, c.index, c.value = d.number(), d.number(), bytes.Clone(d.bytes(MaxValue)); format == sharedFormat {
				c.limit, c.token, c.since = int(d.uint(MaxLimit)), d.uint(s.index), d.time()
			}
			d.require(c.limit > 0 && (c.token == 0 || len(l.holders()) == len(l.queue) && l.admits(c.limit)))
			d.require(s.sessions[c.session] != nil && l.position(c.session) < 0)
			l.queue, c = append(l.queue, c), claim{limit: 1}
		}
		d.require(name > previous && len(l.queue) > 0)
		s.locks[name], previous = l, name
		s.claims += len(l.queue)
	}
}

func (n *numbering) restore(d *decoder) {
	var previous gossipstate.ID
	for i := range d.count(MaxWriters) {
		peer := d.peer()
		d.require(i == 0 || previous.Compare(peer) < 0)
		w := &writer{batch: BatchID{d.uint(math.MaxUint64), d.uint(math.MaxUint64)}, index: d.number(), after: d.uint(n.last)}
		copy(w.added[:], d.take(len(w.added)))
		copy(w.fenced[:], d.take(len(w.fenced)))
		n.writers[peer], previous = w, peer
	}
	for range d.count(MaxIDs) {
		var id idHash
		copy(id[:], d.take(len(id)))
		_, repeated := n.ids[id]
		d.require(!repeated)
		n.ids[id], n.order = d.uint(n.last), append(n.order, id)
	}
}
