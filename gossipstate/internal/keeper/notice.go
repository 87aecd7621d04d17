package keeper

// This file holds the notices by which the nodes of a trusted network agree on which silent owners to keep: see PROTOCOL.md, section 9.

import (
	"cmp"
	"encoding/binary"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// The keys on members under which a node lists its notices.
const (
	NeededKey   = "retention/needed"   // copies that hold shared keys which no other owner has
	ReleasedKey = "retention/released" // copies that were dropped because nothing depended on them
)

// MaxNotices is the number of notices that count under one key. They take about 8 KiB.
const MaxNotices = 128

// noticeHead is the size of a notice without its topic.
const noticeHead = 32 + 8 + 8 + 8 + 1

// Notice names one owner's copy on one topic.
type Notice struct {
	Owner      gossipstate.ID
	Generation gossipstate.Generation
	Version    gossipstate.Version
	At         int64 // when the copy was released, in unix ms; 0 under NeededKey
	Topic      string
}

// Covers reports whether n names the copy that other names, or a newer one.
func (n Notice) Covers(other Notice) bool {
	return n.Owner == other.Owner && n.Topic == other.Topic &&
		cmp.Or(cmp.Compare(n.Generation, other.Generation), cmp.Compare(n.Version, other.Version)) >= 0
}

// After reports whether the copy was released after t.
func (n Notice) After(t time.Time) bool { return n.At > t.UnixMilli() }

// EncodeNotices encodes the last MaxNotices of all.
func EncodeNotices(all []Notice) (b []byte) {
	for _, n := range all[max(0, len(all)-MaxNotices):] {
		b = append(b, n.Owner[:]...)
		b = binary.BigEndian.AppendUint64(b, uint64(n.Generation))
		b = binary.BigEndian.AppendUint64(b, uint64(n.Version))
		b = binary.BigEndian.AppendUint64(b, uint64(n.At))
		b = append(append(b, byte(len(n.Topic))), n.Topic...)
	}
	return b
}

// ParseNotices decodes up to MaxNotices, and stops at the first malformed one.
func ParseNotices(b []byte) (all []Notice) {
	for len(b) >= noticeHead && len(all) < MaxNotices {
		end := noticeHead + int(b[noticeHead-1])
		if end > len(b) || wire.CheckName("topic", string(b[noticeHead:end])) != nil {
			break
		}
		all = append(all, Notice{
			Owner: gossipstate.ID(b), Generation: gossipstate.Generation(binary.BigEndian.Uint64(b[32:])),
			Version: gossipstate.Version(binary.BigEndian.Uint64(b[40:])), At: int64(binary.BigEndian.Uint64(b[48:])),
			Topic: string(b[noticeHead:end]),
		})
		b = b[end:]
	}
	return all
}
