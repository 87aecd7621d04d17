package feed

import (
	"encoding/json"
	"math"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/public"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file holds the public lists, on a member and on a reader.

// ListsRecord names a reader's public lists among the local records of the store.
const ListsRecord = "public-lists"

// Lists is the state in which each authority's copy is its public list.
type Lists struct {
	*gossipstate.State
	domain  wire.Domain
	inForce []wire.Item
}

// NewLists returns the empty lists of a network.
func NewLists(network string) *Lists {
	domain := public.Domain(network)
	return &Lists{State: gossipstate.New(gossipstate.DefaultConfig(domain)), domain: domain}
}

// Rebuild takes the lists from the authorities' copies on members.
func (l *Lists) Rebuild(members *gossipstate.State, access *gossipstate.Access, now time.Time) {
	for _, authority := range access.Authorities() {
		if members.GetOwned(authority, public.SealKey).Live() {
			l.restore(public.List(members, authority), now)
		}
	}
	for _, item := range l.Items() {
		if !access.Authority(item.Owner) {
			l.Drop(item.Owner)
		}
	}
}

// restore applies a snapshot. If that does not match its signature, the previous list stays.
func (l *Lists) restore(u wire.Update, now time.Time) {
	if v, err := wire.Verify(l.domain, u); err == nil {
		_, _ = l.Apply(&v, wire.ID{}, now)
	}
}

// TakeChange reports whether the lists have changed since its last call.
func (l *Lists) TakeChange() bool {
	before := l.inForce
	l.inForce = l.Items()
	return !slices.Equal(before, l.inForce)
}

// Encode returns the stored form of the lists.
func (l *Lists) Encode() []byte {
	var lists [][]byte
	for _, item := range l.Items() {
		lists = append(lists, wire.MarshalUpdate(&l.Updates(wire.Want{Owner: item.Owner}, math.MaxInt)[0]))
	}
	record, _ := json.Marshal(lists) // bytes always encode
	return record
}

// Decode adds what Encode has returned. It skips damaged lists, which the reader then fetches again.
func (l *Lists) Decode(record []byte, now time.Time) {
	for _, list := range StoredLists(record) {
		l.restore(list, now)
	}
}

// StoredLists returns the well-formed lists in a result of Lists.Encode. They are not verified.
func StoredLists(record []byte) (lists []wire.Update) {
	var all [][]byte
	_ = json.Unmarshal(record, &all)
	for _, encoded := range all {
		if list, err := wire.UnmarshalUpdate(encoded); err == nil {
			lists = append(lists, list)
		}
	}
	return lists
}
