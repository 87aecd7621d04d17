// This file holds the rules by which stores agree on a new group. They are pure functions of the published records.

package group

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/libp2p/go-libp2p/core/peer"
)

// baseShift turns a time in Unix seconds into the base of a group's indexes. A later group thus starts above an earlier one, unless
// that one committed more than 2^20 entries a second.
const baseShift = 20

// identity is what a store knows about itself.
type identity struct {
	Store       uint64
	Created     uint64 // Unix seconds
	Group       ID     // the group that it has endorsed or joined; set only once
	Predecessor ID
	Founding    []byte // the first snapshot of the group, if the store is one of its founders
	Started     bool   // it takes part in Raft
	Retired     bool   // it was removed, its group has a successor, or it is outdated

	Founded  int64  // when it started the group as a founder, in Unix ms; 0 if it has not, or if that is not known
	Follows  bool   // it saw signs of another group before it started
	Outdated bool   // it has lost writes
	Applied  uint64 // the index that it had applied when it was found to be outdated
}

func hash(domain string, data []byte) ID {
	sum := sha256.Sum256(append([]byte("p2pnode/consensus/"+domain+"/1\x00"), data...))
	return ID(sum[:len(ID{})])
}

// listHash returns the hash of a sorted list of voters.
func listHash(list []peer.ID) ID {
	var b []byte
	for _, p := range list {
		b = appendFixed(b, ownerOf(p))
	}
	return hash("list", b)
}

// endorse returns the identity with which a free store endorses the group of the listed peers' stores. records must include its own.
// ok is false while a peer has no store, lists other voters, or is bound to another group.
func endorse(id identity, list []peer.ID, records map[peer.ID]record) (_ identity, ok bool) {
	first, want := snapshot{roster: roster{Index: 1}}, listHash(list)
	var stores []byte
	for _, p := range list {
		r, ok := records[p]
		if _, twice := first.roster.find(r.Store); !ok || twice || r.List != want {
			return id, false
		}
		first.base = max(first.base, r.Created<<baseShift)
		first.roster.Seats = append(first.roster.Seats, seat{Owner: ownerOf(p), Store: r.Store})
		stores = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(appendFixed(stores, ownerOf(p)), r.Store), r.Created)
	}
	group := hash("group", stores)
	for _, p := range list {
		if bound := records[p].Group; bound != (ID{}) && bound != group {
			return id, false
		}
	}
	if _, founder := first.roster.find(id.Store); !founder || id.Group != (ID{}) {
		return id, false
	}
	id.Group, id.Founding = group, first.encode()
	return id, true
}

// unanimous reports whether all founders have endorsed the group that id has endorsed.
func unanimous(id identity, records map[peer.ID]record) bool {
	first, err := decodeSnapshot(id.Founding)
	if err != nil {
		return false
	}
	for _, s := range first.roster.Seats {
		if r := records[s.peer()]; r.Store != s.Store || r.Group != id.Group {
			return false
		}
	}
	return true
}

// successorID returns the ID of the group that a store founds from the log of predecessor.
func successorID(predecessor ID, store, created uint64) ID {
	return hash("successor", binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(predecessor[:], store), created))
}
