package public

// This file holds the public list: the part of an authority's access list that readers need to verify writers.
//
// The authority's copy on members also has its tags, invites and log, and can be verified only as a whole. It
// therefore signs a second digest, the seal, over the public entries alone, and keeps it in that copy. Any member can
// rebuild the list from there.

import (
	"bytes"
	"slices"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// SealKey, on members, holds an authority's seal as an update without entries.
const SealKey = "feed/seal"

const retired = "access/retired/"

var publicRules = []string{
	"access/member/", "access/forget/", "access/write/", "access/keep/", "access/publish/",
	"access/revoked/", "access/dropped/", "access/compact", retired,
}

// Domain returns the domain of seals. Its topic is not a valid name, so a seal never verifies as the digest of a
// topic.
func Domain(network string) wire.Domain { return wire.Domain{Network: network, Topic: ".access"} }

func publicEntries(members *gossipstate.State, authority wire.ID) (entries []wire.Entry) {
	for _, r := range members.ListOwned(authority, gossipstate.AccessPrefix) {
		e := *r.Entry
		if strings.HasPrefix(e.Key, retired) {
			e.Value = nil // the member's name
		}
		if hasAnyPrefix(e.Key, publicRules) {
			entries = append(entries, e)
		}
	}
	slices.SortFunc(entries, func(a, b wire.Entry) int { return a.Compare(&b) })
	return entries
}

// List returns an authority's public entries under its latest seal, unverified. The digest is zero if there is no
// seal.
func List(members *gossipstate.State, authority wire.ID) (list wire.Update) {
	if r := members.GetOwned(authority, SealKey); r.Live() {
		list, _ = wire.UnmarshalUpdate(r.Entry.Value) // a malformed seal counts as none
	}
	list.Entries = publicEntries(members, authority)
	return list
}

// Seal returns the value that the authority self must write under SealKey, or nil if its seal is up to date.
func Seal(members *gossipstate.State, network string, self wire.ID, sign wire.Signer) []byte {
	list := List(members, self)
	hashes := new(wire.Hasher).Entries(list.Entries)
	slices.SortFunc(hashes, func(a, b wire.EntryHash) int { return bytes.Compare(a.Key[:], b.Key[:]) })
	own, _, _ := members.Digest(self)
	d := wire.Digest{
		Owner: self, Generation: own.Generation, Version: own.Version, Floor: own.Floor,
		Root: rootOf(hashes, 0), Entries: uint32(len(hashes)),
	}
	if d.Root == list.Digest.Root {
		return nil
	}
	for i := range list.Entries {
		d.Bytes += uint64(list.Entries[i].Size())
	}
	return wire.MarshalUpdate(&wire.Update{Signed: wire.Sign(Domain(network), &d, sign)})
}

// rootOf returns the Merkle root of sorted leaves whose keys are equal before the given bit.
func rootOf(leaves []wire.EntryHash, bit int) wire.Root {
	switch len(leaves) {
	case 0:
		return wire.Root{}
	case 1:
		return leaves[0].Leaf
	}
	right := slices.IndexFunc(leaves, func(l wire.EntryHash) bool { return l.Key[bit/8]&(0x80>>(bit%8)) != 0 })
	if right <= 0 {
		return rootOf(leaves, bit+1)
	}
	return wire.NodeHash(rootOf(leaves[:right], bit+1), rootOf(leaves[right:], bit+1))
}
