package history

// This file combines the recorded versions of one key with those that the replica has in memory.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// maxVersions is how many recorded versions of a key are listed. It is the largest state.history.
const maxVersions = 64

// Versions is the known history of one key. The fields that replica.Versions has too have the same meaning.
type Versions struct {
	Values  []Version // the current one first, and the others by descending Clock
	Current bool
	Cut     bool
	Cause   replica.Cause
	Gaps    []Gap // those since the oldest value was written, oldest first
}

// At returns the newest value with the given clock, and reports whether there is one.
func (v *Versions) At(clock gossipstate.Clock) (replica.Value, bool) {
	if i := slices.IndexFunc(v.Values, func(v Version) bool { return v.Clock == clock }); i >= 0 {
		return v.Values[i].Value, true
	}
	return replica.Value{}, false
}

// Versions returns the history of a shared key, or of the key of owner, where "" is this node. If only is not 0, recorded versions with
// another clock are left out. The error is replica.ErrNotFound if nothing is known of the key.
func (s *Service) Versions(ctx context.Context, topic *replica.Topic, key string, owner peer.ID, only gossipstate.Clock) (Versions, error) {
	held, notFound := topic.History(ctx, key, owner)
	if notFound != nil && !errors.Is(notFound, replica.ErrNotFound) {
		return Versions{}, notFound
	}
	found := keyVersions{key: key, owner: cmp.Or(owner, s.replica.Host().ID()), only: only}
	if r := s.recorder(topic.Name()); r != nil && !gossipstate.Internal(key) {
		if err := r.scan(ctx, key, Position{}, found.take); err != nil {
			return Versions{}, err
		}
		held.Cut = found.cut // the journal has more than the memory, and shows its gaps
	}
	v := Versions{Values: found.merge(held), Current: held.Current, Cut: held.Cut, Cause: held.Cause}
	if len(v.Values) == 0 {
		return Versions{}, notFound
	}
	oldest := v.Values[len(v.Values)-1]
	v.Gaps = slices.DeleteFunc(found.gaps, func(g Gap) bool { return !g.To.After(oldest.Written) })
	s.addNames(ctx, v.Values)
	return v, nil
}

func (s *Service) addNames(ctx context.Context, versions []Version) {
	var writers []peer.ID
	for i := range versions {
		writers = append(writers, writerOf(&versions[i].Value))
	}
	for i, name := range s.names.of(ctx, writers) {
		versions[i].Writer = cmp.Or(versions[i].Writer, name)
	}
}

// keyVersions collects the newest versions of one key from a scan.
type keyVersions struct {
	key   string
	owner peer.ID
	only  gossipstate.Clock

	versions []Version // oldest first
	gaps     []Gap
	cut      bool
}

func (k *keyVersions) take(e Entry) bool {
	if e.Gap != nil {
		k.gaps = append(k.gaps, *e.Gap)
		return true
	}
	if isLive(&e.Change.Old.Value) {
		k.add(e.Change.Old)
	}
	if isLive(&e.Change.New.Value) || e.Change.Kind == replica.Deleted && e.Change.IsWrite() {
		k.add(e.Change.New)
	}
	return true
}

// IsWrite reports whether the writer of New has made the change. Otherwise Cause says why the value has gone.
func (c *Change) IsWrite() bool {
	switch c.Cause {
	case replica.CauseExpired, replica.CauseForgotten, replica.CauseAccess, replica.CauseWithdrawn:
		return false
	}
	return true
}

func (k *keyVersions) add(v Version) {
	switch {
	case v.Key != k.key, isOwned(v.Key) && v.Owner != k.owner:
	case k.only != 0 && v.Clock != k.only:
	case slices.ContainsFunc(k.versions, v.sameWrite):
	case len(k.versions) == maxVersions:
		k.versions, k.cut = append(k.versions[1:], v), true
	default:
		k.versions = append(k.versions, v)
	}
}

// sameWrite reports whether v and other are one write, or copies of it.
func (v Version) sameWrite(other Version) bool {
	if v.Clock != other.Clock || v.Deleted != other.Deleted {
		return false
	}
	return writerOf(&v.Value) == writerOf(&other.Value) && bytes.Equal(v.Value.Value, other.Value.Value)
}

// merge returns the versions in held and those that were collected, in the order of Versions.Values.
func (k *keyVersions) merge(held replica.Versions) (all []Version) {
	for _, value := range held.Values {
		all = append(all, Version{Value: value})
	}
	for _, v := range slices.Backward(k.versions) {
		if i := slices.IndexFunc(all, v.sameWrite); i >= 0 {
			all[i].Writer = v.Writer
		} else {
			all = append(all, v)
		}
	}
	past := all
	if held.Current {
		past = all[1:]
	}
	slices.SortStableFunc(past, func(a, b Version) int { return cmp.Compare(b.Clock, a.Clock) })
	return all
}
