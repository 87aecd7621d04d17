package replica

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// MaxParts is the most updates that one Snapshot takes: an owner at its limits, 1 MiB in 4,096 entries, fills six.
const MaxParts = 8

// Snapshot is the whole state of one owner on one topic, checked to be what the owner signed. It stands alone: who has it
// needs no other to check it. The zero value is not usable: Export and OpenSnapshot make one.
type Snapshot struct {
	topic string
	heard time.Time
	parts []wire.Verified
}

// Topic is the state topic.
func (s *Snapshot) Topic() string { return s.topic }

// Owner is who signed it.
func (s *Snapshot) Owner() peer.ID { return PeerOf(s.Digest().Owner) }

// Digest is what the owner signed.
func (s *Snapshot) Digest() gossipstate.Digest { return s.parts[len(s.parts)-1].Update().Digest }

// Heard is the last proof that the owner lived, as the node knew it that made the snapshot: not signed. Zero: not known.
func (s *Snapshot) Heard() time.Time { return s.heard }

// Entries are all entries, tombstones included, in (version, key) order. Their slices are shared: do not write to them.
func (s *Snapshot) Entries() []gossipstate.Entry {
	var all []gossipstate.Entry
	for i := range s.parts {
		all = append(all, s.parts[i].Update().Entries...)
	}
	return all
}

// Updates are the snapshot as encoded wire.Updates, in order: one, or several parts of at most wire.MaxFrame bytes each.
func (s *Snapshot) Updates() [][]byte {
	updates := make([][]byte, len(s.parts))
	for i := range s.parts {
		updates[i] = wire.MarshalUpdate(s.parts[i].Update())
	}
	return updates
}

// OpenSnapshot checks what Updates gave, on another node or long ago, against network and topic: order, limits, signature
// and the root over all entries. It asks nobody. heard may be zero. Errors wrap wire.ErrMalformed, wire.ErrTooLarge,
// wire.ErrBadSignature or gossipstate.ErrRootMismatch.
func OpenSnapshot(network, topic string, updates [][]byte, heard time.Time) (*Snapshot, error) {
	domain := wire.Domain{Network: network, Topic: topic}
	if err := domain.Validate(); err != nil {
		return nil, fmt.Errorf("%w: %w", wire.ErrMalformed, err)
	}
	if len(updates) == 0 || len(updates) > MaxParts {
		return nil, fmt.Errorf("%w: %d parts, must be 1 to %d", wire.ErrMalformed, len(updates), MaxParts)
	}
	s := &Snapshot{topic: topic, heard: heard}
	for i, b := range updates {
		u, err := wire.UnmarshalUpdate(b)
		if err != nil {
			return nil, err
		}
		if u.Previous != 0 || u.More != (i < len(updates)-1) {
			return nil, fmt.Errorf("%w: part %d of %d is not one of a whole snapshot", wire.ErrMalformed, i+1, len(updates))
		}
		v, err := wire.Verify(domain, u)
		if err != nil {
			return nil, err
		}
		s.parts = append(s.parts, v)
	}
	return s, s.checkRoot(domain)
}

// checkRoot puts the parts into a state of their own: what that takes in is what the owner signed.
func (s *Snapshot) checkRoot(domain wire.Domain) error {
	alone := gossipstate.New(gossipstate.DefaultConfig(domain))
	entries := 0
	for i := range s.parts {
		entries += len(s.parts[i].Update().Entries)
		result, err := alone.Apply(&s.parts[i], wire.ID{}, time.Time{})
		if err != nil {
			return err
		}
		if result.Outcome != s.outcome(i) {
			return fmt.Errorf("%w: part %d of %d does not follow the one before it", wire.ErrMalformed, i+1, len(s.parts))
		}
	}
	if want := s.Digest().Entries; entries != int(want) { // a part may be there twice
		return fmt.Errorf("%w: %d entries, the digest has %d", wire.ErrMalformed, entries, want)
	}
	return nil
}

// outcome is what becomes of part i in a replica that takes it.
func (s *Snapshot) outcome(i int) gossipstate.Outcome {
	if i < len(s.parts)-1 {
		return gossipstate.Staged
	}
	return gossipstate.Applied
}

// ExportOptions choose what Export yields. The zero value: everything.
type ExportOptions struct {
	Topic string // "": every topic of the replica
	// Prefix chooses the owners that have a key under it, deleted ones included, on a topic other than members. An owner
	// comes whole, since it signed the whole: what is under Prefix alone could not be checked.
	Prefix string
}

// Export yields every owner's state, members first, then the other topics; of members, with Topic or Prefix, only the
// owners that the others need: an owner counts on a topic only while members holds it. What authorities say there comes before
// all: one that has lost its access list takes that from a backup before anything else. Copies that lie dormant, of owners that
// were silent for long when this process loaded them, are left out: nobody reads those. Each owner is as it is when its turn
// comes, and only one is in memory at a time. An error is the last thing yielded: *UnknownTopicError, ErrStopped, ctx's.
func (r *Replica) Export(ctx context.Context, o ExportOptions) iter.Seq2[*Snapshot, error] {
	return func(yield func(*Snapshot, error) bool) {
		list, err := r.exported(ctx, o)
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

// exported lists what o chooses, in the order of Export.
func (r *Replica) exported(ctx context.Context, o ExportOptions) (list []diskKey, err error) {
	if o.Topic != "" && !slices.Contains(r.topics, o.Topic) {
		return nil, &UnknownTopicError{o.Topic}
	}
	err = r.do(ctx, func(t *loop) {
		needed := map[gossipstate.ID]bool{}
		var others []diskKey
		for _, name := range r.topics[1:] {
			if o.Topic != "" && o.Topic != name {
				continue
			}
			state := t.topics[name].state
			for _, item := range state.Items() {
				if o.Prefix == "" || len(state.ListOwned(item.Owner, o.Prefix)) > 0 {
					others = append(others, diskKey{name, item.Owner})
					needed[item.Owner] = true
				}
			}
		}
		all := o.Prefix == "" && (o.Topic == "" || o.Topic == wire.Members)
		var members []diskKey
		for _, item := range t.members().state.Items() {
			key := diskKey{wire.Members, item.Owner}
			switch {
			case !all && !needed[item.Owner]:
			case t.isAuthority(item.Owner):
				list = append(list, key)
			default:
				members = append(members, key)
			}
		}
		list = slices.Concat(list, members, others)
	})
	return list, err
}

// snapshot is nil when the owner was dropped meanwhile.
func (r *Replica) snapshot(ctx context.Context, key diskKey) (s *Snapshot, err error) {
	const room = 1 << 10
	var updates []gossipstate.Update
	var age time.Duration
	if err := r.do(ctx, func(t *loop) {
		updates = t.topics[key.topic].state.Updates(wire.Want{Owner: key.owner}, wire.MaxFrame-room)
		age = t.age(key.owner)
	}); err != nil || len(updates) == 0 {
		return nil, err
	}
	s = &Snapshot{topic: key.topic, heard: time.Now().Add(-age)}
	for _, u := range updates {
		v, err := wire.Verify(wire.Domain{Network: r.cfg.Network, Topic: key.topic}, u)
		if err != nil {
			return nil, fmt.Errorf("own copy of %s on %s: %w", key.owner, key.topic, err)
		}
		s.parts = append(s.parts, v)
	}
	return s, nil
}
