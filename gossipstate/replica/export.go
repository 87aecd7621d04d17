// This file holds Snapshot, the verifiable copy of one owner's state, and Export, which yields the snapshots of a backup.

package replica

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/deep"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// The maximum number of updates in one Snapshot.
const (
	MaxParts      = 8   // under the base limits: an owner with 1 MiB in 4,096 entries needs six
	MaxLargeParts = 512 // under the large limits: 77 MiB when encoded, of which a part holds at least 190 KiB or 4,096 entries
)

// Snapshot is the complete state of one owner on one topic, verified against the owner's signature. It is self-contained: no other
// snapshot is needed to verify it. The zero value is not usable; Export, OpenSnapshot and a SnapshotReader create snapshots.
type Snapshot struct {
	topic   string
	heard   time.Time
	parts   []wire.Verified
	excerpt *excerpt // replaces parts if ReadOptions have left something out
}

// excerpt is what a SnapshotReader keeps of a state that it has verified, but does not hold as a whole.
type excerpt struct {
	digest   gossipstate.Digest
	entries  []gossipstate.Entry
	tooLarge bool // the entries that were asked for exceed ReadOptions.MaxMemory, and none was kept
}

func (s *Snapshot) tooLarge() bool { return s.excerpt != nil && s.excerpt.tooLarge }

// Topic returns the state topic.
func (s *Snapshot) Topic() string { return s.topic }

// Owner returns the peer that signed the snapshot.
func (s *Snapshot) Owner() peer.ID { return PeerOf(s.Digest().Owner) }

// Digest returns the digest that the owner signed.
func (s *Snapshot) Digest() gossipstate.Digest {
	if s.excerpt != nil {
		return s.excerpt.digest
	}
	return s.parts[len(s.parts)-1].Update().Digest
}

// Heard returns the time of the owner's last proof of life, as known to the exporting node, or zero if it is unknown. The time is not
// signed.
func (s *Snapshot) Heard() time.Time { return s.heard }

// Entries returns the entries under prefix, including tombstones, in (version, key) order.
func (s *Snapshot) Entries(prefix string) []gossipstate.Entry {
	isOther := func(e gossipstate.Entry) bool { return !strings.HasPrefix(e.Key, prefix) }
	return deep.Copy(slices.DeleteFunc(slices.Clone(s.entries()), isOther))
}

// entries returns all entries. Their slices may belong to the state.
func (s *Snapshot) entries() []gossipstate.Entry {
	if s.excerpt != nil {
		return s.excerpt.entries
	}
	all := slices.Grow([]gossipstate.Entry(nil), int(s.Digest().Entries))
	for i := range s.parts {
		all = append(all, s.parts[i].Update().Entries...)
	}
	return all
}

// Updates returns the snapshot as one or more encoded wire.Updates, in order, of at most wire.MaxFrame bytes each.
func (s *Snapshot) Updates() [][]byte { return slices.Collect(s.EachUpdate) }

// EachUpdate yields the result of Updates, and encodes only one at a time.
func (s *Snapshot) EachUpdate(yield func([]byte) bool) {
	for i := range s.parts {
		if !yield(wire.MarshalUpdate(s.parts[i].Update())) {
			return
		}
	}
}

// outcome returns the expected outcome of applying part i.
func (s *Snapshot) outcome(i int) gossipstate.Outcome {
	if i < len(s.parts)-1 {
		return gossipstate.Staged
	}
	return gossipstate.Applied
}

// ExportOptions select what Export yields. The zero value selects everything.
type ExportOptions struct {
	Topic string // "" selects every topic of the replica
	// Prefix selects the owners that have a key with this prefix, including a deleted key, on a topic other than "members". Each
	// selected owner is exported in full, because its signature covers its whole state and a subset could not be verified.
	Prefix string
}

// Export yields the state of every owner, first on "members" and then on the other topics. If Topic or Prefix is set, "members" is
// limited to the owners exported on the other topics, which need it: a replica accepts an owner on a topic only while it has that owner
// on "members". Authorities come first, because an authority that has lost its access list must import it before anything else.
//
// Dormant copies, whose owners had long been silent when this process loaded them, are omitted, as they are from reads. Each owner's
// state is read just before it is yielded, so only one snapshot is in memory at a time. An error ends the sequence; it is an
// *UnknownTopicError, ErrStopped or ctx's error.
func (r *Replica) Export(ctx context.Context, o ExportOptions) iter.Seq2[*Snapshot, error] {
	return func(yield func(*Snapshot, error) bool) {
		list, err := r.exportKeys(ctx, o)
		if err != nil {
			yield(nil, err)
			return
		}
		for _, key := range list {
			s, err := r.snapshot(ctx, key)
			if err != nil {
				yield(nil, err)
				return
			}
			if s != nil && !yield(s, nil) {
				return
			}
		}
	}
}

// copyKey identifies one owner's copy on one topic.
type copyKey struct {
	topic string
	owner gossipstate.ID
}

// exportKeys lists the topics and owners that o selects, in the order of Export.
func (r *Replica) exportKeys(ctx context.Context, o ExportOptions) (list []copyKey, err error) {
	if o.Topic != "" && !r.hasTopic(o.Topic) {
		return nil, &UnknownTopicError{o.Topic}
	}
	err = r.do(ctx, func(t *loop) {
		needed := map[gossipstate.ID]bool{}
		var others []copyKey
		for _, name := range r.topicNames()[1:] {
			if o.Topic != "" && o.Topic != name {
				continue
			}
			state := t.topics[name].State
			for _, item := range state.Items() {
				if o.Prefix == "" || hasKeys(state, item.Owner, o.Prefix) {
					others = append(others, copyKey{name, item.Owner})
					needed[item.Owner] = true
				}
			}
		}
		all := o.Prefix == "" && (o.Topic == "" || o.Topic == wire.Members)
		var members []copyKey
		for _, item := range t.view.Members().State.Items() {
			key := copyKey{wire.Members, item.Owner}
			switch {
			case !all && !needed[item.Owner]:
			case t.view.IsAuthority(item.Owner):
				list = append(list, key)
			default:
				members = append(members, key)
			}
		}
		list = slices.Concat(list, members, others)
	})
	return list, err
}

// hasKeys reports whether owner has an entry under prefix.
func hasKeys(state *gossipstate.State, owner gossipstate.ID, prefix string) bool {
	for range state.ScanOwned(owner, prefix, "") {
		return true
	}
	return false
}

// snapshot returns the snapshot for key, or nil if the owner has been dropped since it was listed.
func (r *Replica) snapshot(ctx context.Context, key copyKey) (s *Snapshot, err error) {
	const overhead = 1 << 10
	var updates []gossipstate.Update
	var age time.Duration
	if err := r.do(ctx, func(t *loop) {
		updates = t.topics[key.topic].State.Updates(wire.Want{Owner: key.owner}, wire.MaxFrame-overhead)
		age = t.view.Age(key.owner)
	}); err != nil || len(updates) == 0 {
		return nil, err
	}
	s = &Snapshot{topic: key.topic, heard: time.Now().Add(-age)}
	for _, u := range updates {
		v, err := wire.Verify(r.domain(key.topic), u)
		if err != nil {
			return nil, fmt.Errorf("local copy of %s on topic %s: %w", key.owner, key.topic, err)
		}
		s.parts = append(s.parts, v)
	}
	return s, nil
}
