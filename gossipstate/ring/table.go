// This file holds the table of a ring's members and the placement of partitions on them.

package ring

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

const partitionBits = 14

// Partitions is the number of partitions of every ring.
const Partitions = 1 << partitionBits

// Partition is a set of keys that are placed together. It is less than Partitions.
type Partition uint16

// PartitionOf returns the partition of key: the first 14 bits of its SHA-256.
func PartitionOf(key []byte) Partition {
	sum := sha256.Sum256(key)
	return Partition(binary.BigEndian.Uint16(sum[:]) >> (16 - partitionBits))
}

// Health is a member's availability, as one node sees it.
type Health uint8

// The values of Health.
const (
	Up      Health = iota // alive or suspect
	Down                  // dead or stopped; it remains an owner, and substitutes serve its partitions
	Dropped               // down for its DownAfter or longer; it is treated as absent until it returns
)

// String returns "up", "down" or "dropped".
func (h Health) String() string { return [...]string{"up", "down", "dropped"}[min(h, Dropped)] }

// HealthAfter returns the health of a member that has been dead or stopped for d.
func (o Options) HealthAfter(d time.Duration) Health {
	if max(d, 0) >= o.DownAfter {
		return Dropped
	}
	return Down
}

// Member is one row of a Table.
type Member struct {
	ID gossipstate.ID
	Entry
	Health Health
}

// readable reports whether reads are placed on m.
func (m *Member) readable() bool { return m.State == Active || m.State == Leaving }

// stable reports whether every node reads from m and m is not leaving. Only such a member displaces others from receiving writes.
func (m *Member) stable() bool { return m.State == Active && m.Settled }

// Table is one node's view of a ring. It is immutable, and safe for concurrent use.
type Table struct {
	members     []Member // sorted by ID
	seeds       []uint64 // of each member
	zones       []int    // of each member, numbered from 0
	fingerprint Fingerprint
}

// NewTable returns the table of the ring called name. The members must have distinct IDs and valid entries, and may be in any order.
func NewTable(name string, members []Member) *Table {
	t := &Table{members: slices.Clone(members)}
	slices.SortFunc(t.members, func(a, b Member) int { return bytes.Compare(a.ID[:], b.ID[:]) })
	zones := map[string]int{}
	domain := slices.Clip(append([]byte{byte(len(name))}, name...))
	hashed := append([]byte("p2pnode/ring/1"), domain...)
	for _, m := range t.members {
		if _, ok := zones[m.Zone]; !ok {
			zones[m.Zone] = len(zones)
		}
		seed := sha256.Sum256(append(domain, m.ID[:]...))
		t.seeds, t.zones = append(t.seeds, binary.BigEndian.Uint64(seed[:])), append(t.zones, zones[m.Zone])
		if m.Health != Dropped { // nodes forget a dropped member at different times
			hashed = binary.BigEndian.AppendUint64(append(hashed, m.ID[:]...), m.Epoch)
			hashed = append(hashed, byte(m.State), bitIf(m.Settled, 1), byte(m.Health), byte(m.Weight), byte(len(m.Zone)))
			hashed = append(hashed, m.Zone...)
		}
	}
	sum := sha256.Sum256(hashed)
	copy(t.fingerprint[:], sum[:])
	return t
}

// Fingerprint returns a hash of everything that determines the table's placements.
func (t *Table) Fingerprint() Fingerprint { return t.fingerprint }

// Len returns the number of members, including dropped ones.
func (t *Table) Len() int { return len(t.members) }

// Members returns the members, including dropped ones, sorted by ID.
func (t *Table) Members() []Member { return slices.Clone(t.members) }

// Member returns the member with the given ID, and reports whether there is one.
func (t *Table) Member(id gossipstate.ID) (Member, bool) {
	if i, ok := t.index(id); ok {
		return t.members[i], true
	}
	return Member{}, false
}

func (t *Table) index(id gossipstate.ID) (int, bool) {
	return slices.BinarySearchFunc(t.members, id, func(m Member, id gossipstate.ID) int { return bytes.Compare(m.ID[:], id[:]) })
}

// Placement says which members are responsible for one partition. Owners and Serving are preference lists, and are shorter than the
// number of replicas if the ring has too few members.
type Placement struct {
	// Owners are the members that should hold the partition, including those that are down.
	Owners []gossipstate.ID
	// Serving are the members to read from: the owners that are up, and a substitute for each one that is down.
	Serving []gossipstate.ID
	// Writers are the members to write to: Serving, followed by the members that need the partition for a handoff. It is empty if
	// Serving is.
	Writers []gossipstate.ID
}

// Place returns the placement of p with r replicas. It takes time in proportion to the sum of the weights, so callers cache it.
func (t *Table) Place(p Partition, r int) Placement {
	s := t.newScorer()
	s.score(p)
	serving := s.top(t.where(func(m *Member) bool { return m.Health == Up && m.readable() }), r)
	stable := s.top(t.where(func(m *Member) bool { return m.Health == Up && m.stable() }), r)
	writers := slices.Clone(serving)
	for i, m := range t.members {
		candidate := m.Health == Up && (!m.stable() || slices.Contains(stable, i))
		if len(serving) > 0 && candidate && !slices.Contains(serving, i) && s.among(i, stable, r) {
			writers = append(writers, i)
		}
	}
	return Placement{Owners: t.ids(s.top(t.owners(), r)), Serving: t.ids(serving), Writers: t.ids(writers)}
}

// Load returns the number of partitions that each member owns with r replicas, in the order of Members.
func (t *Table) Load(r int) []int {
	load, owners, s := make([]int, len(t.members)), t.owners(), t.newScorer()
	for p := range Partition(Partitions) {
		s.score(p)
		for _, i := range s.top(owners, r) {
			load[i]++
		}
	}
	return load
}

func (t *Table) owners() []int { return t.where((*Member).readable) }

// where returns the indexes of the members that match and are not dropped.
func (t *Table) where(match func(*Member) bool) (indexes []int) {
	for i := range t.members {
		if m := &t.members[i]; m.Health != Dropped && match(m) {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

func (t *Table) ids(indexes []int) []gossipstate.ID {
	ids := make([]gossipstate.ID, len(indexes))
	for k, i := range indexes {
		ids[k] = t.members[i].ID
	}
	return ids
}
