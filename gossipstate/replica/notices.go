// This file indexes the notices in which the members of a trusted network say which copies of silent owners are needed, and which they
// have released.

package replica

import (
	"bytes"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// noticeIndex holds the notices of all members by the owner that they name. The zero value is empty.
type noticeIndex struct {
	seq              uint64        // of members, when the index was last refreshed
	entries          []*wire.Entry // from which it was built
	needed, released map[gossipstate.ID][]signedNotice
}

type signedNotice struct {
	keeper.Notice
	by gossipstate.ID
}

// refresh brings the index up to date.
func (x *noticeIndex) refresh(v ownerView) {
	if x.seq == v.topics[wire.Members].seq {
		return
	}
	x.seq = v.topics[wire.Members].seq
	var lists []gossipstate.Record
	for _, item := range v.members().Items() {
		if r := v.members().GetOwned(item.Owner, keeper.ReleasedKey); r.Live() {
			lists = append(lists, r)
		}
		// A member that was rolled back to an older release would never withdraw this list.
		if r := v.members().GetOwned(item.Owner, keeper.NeededKey); r.Live() && v.topicList(item.Owner) != nil {
			lists = append(lists, r)
		}
	}
	if slices.EqualFunc(lists, x.entries, func(r gossipstate.Record, e *wire.Entry) bool { return r.Entry == e }) {
		return
	}
	x.entries, x.needed, x.released = nil, map[gossipstate.ID][]signedNotice{}, map[gossipstate.ID][]signedNotice{}
	for _, r := range lists {
		x.entries = append(x.entries, r.Entry)
		index := x.released
		if r.Entry.Key == keeper.NeededKey {
			index = x.needed
		}
		for _, n := range keeper.ParseNotices(r.Entry.Value) {
			index[n.Owner] = append(index[n.Owner], signedNotice{n, r.Owner})
		}
	}
}

// isReleased reports whether a member has released the copy c since its owner was last heard.
func (x *noticeIndex) isReleased(c keeper.Notice, heard time.Time) bool {
	return slices.ContainsFunc(x.released[c.Owner], func(n signedNotice) bool { return n.Covers(c) && n.After(heard) })
}

// noticeOf names the copy with digest d.
func noticeOf(topic string, d *gossipstate.Digest) keeper.Notice {
	return keeper.Notice{Topic: topic, Owner: d.Owner, Generation: d.Generation, Version: d.Version}
}

// heldCopy names the copy of owner that this node holds on topic, if there is one.
func (v ownerView) heldCopy(topic string, owner gossipstate.ID) (c keeper.Notice, held bool) {
	tt := v.topics[topic]
	if tt == nil {
		return c, false
	}
	d, _, held := tt.state.Digest(owner)
	return noticeOf(topic, &d), held
}

// noticesOf returns the list that member publishes under key.
func (v ownerView) noticesOf(member gossipstate.ID, key string) []keeper.Notice {
	return keeper.ParseNotices(v.described(member, key))
}

// noticeChange returns the mutation that makes all this node's list under key, or nothing if it is already.
func (v ownerView) noticeChange(key string, all []keeper.Notice) []gossipstate.Mutation {
	value := keeper.EncodeNotices(all)
	if bytes.Equal(value, v.described(v.self, key)) {
		return nil
	}
	return []gossipstate.Mutation{{Key: key, Value: value, Delete: value == nil}}
}
