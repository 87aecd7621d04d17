package gossipstate

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
)

// ErrOutranked is returned when an authority tries to revoke one that is configured, or that is at least as close to a configured
// authority as itself.
var ErrOutranked = errors.New("an authority may revoke only authorities of a lower rank")

// The methods below return the mutations that an authority writes on Members to change the list. They return none if the list already
// has the requested state.

// Grant makes owner a member with the given role, and cancels an earlier Forget of it. Grant never demotes an authority; only Revoke
// does. An ephemeral member becomes a permanent one.
func (a *Access) Grant(owner ID, role Role) []Mutation {
	edit := a.dropEphemeral(owner)
	if !a.Authority(owner) && a.Role(owner) != role {
		edit = append(edit, a.put(keyOf(memberPrefix, owner), []byte(role)))
	}
	for _, prefix := range []string{forgetPrefix, revokedPrefix, droppedPrefix} {
		edit = append(edit, a.dropLive(keyOf(prefix, owner))...)
	}
	return edit
}

// Revoke removes owner's membership and the rights that AllowWrite gave it, so that a later Grant does not restore them. Keys for which
// it was the only writer can then be written by no member. Keepers withdraw their copies of its writes, also if it was retired before.
// Revoke returns ErrNotFound if owner is neither a member nor retired, or ErrOutranked.
func (a *Access) Revoke(by, owner ID) ([]Mutation, error) {
	edit, err := a.endMembership(by, owner)
	if err != nil {
		return nil, err
	}
	return slices.Concat(edit, a.dropLive(keyOf(retiredPrefix, owner)), a.Distrust(owner)), nil
}

// Retire is like Revoke, but the adopted copies of owner's writes stay. The holders of each topic adopt the keys that
// only owner holds. name is recorded for people.
func (a *Access) Retire(by, owner ID, name string) ([]Mutation, error) {
	edit, err := a.endMembership(by, owner)
	if err == nil && !a.Retired(owner) {
		edit = append(edit, a.put(keyOf(retiredPrefix, owner), []byte(name)))
	}
	return edit, err
}

func (a *Access) endMembership(by, owner ID) ([]Mutation, error) {
	if !a.Member(owner) {
		if a.Retired(owner) {
			return nil, nil
		}
		return nil, fmt.Errorf("%w: %s is not a member", ErrNotFound, owner)
	}
	if err := a.mayDemote(by, owner); err != nil {
		return nil, err
	}
	edit := append(a.dropEphemeral(owner), a.drop(keyOf(memberPrefix, owner)))
	edit = append(edit, a.freeName(owner)...)
	for _, rule := range a.Rules() {
		if slices.Contains(rule.Writers, owner) {
			less, err := a.DenyWrite(owner, rule.Prefix)
			if err != nil {
				return nil, err
			}
			edit = append(edit, less...)
		}
	}
	return edit, nil
}

func (a *Access) mayDemote(by, owner ID) error {
	if rank, is := a.ranks[owner]; is && rank <= a.ranks[by] {
		return fmt.Errorf("%w: %s", ErrOutranked, owner)
	}
	return nil
}

// Forget makes every replica drop the state that owner signed up to generation g.
func (a *Access) Forget(owner ID, g Generation) []Mutation {
	if a.Forgotten(owner, g) {
		return nil
	}
	return []Mutation{a.put(keyOf(forgetPrefix, owner), binary.BigEndian.AppendUint64(nil, uint64(g)))}
}

// AllowWrite adds owner to the exclusive writers of the shared keys that start with prefix.
func (a *Access) AllowWrite(owner ID, prefix string) []Mutation {
	writers := a.ruled(prefix)
	at, there := slices.BinarySearchFunc(writers, owner, ID.Compare)
	if there {
		return nil
	}
	return []Mutation{a.put(writePrefix+prefix, appendOwners(nil, slices.Insert(slices.Clone(writers), at, owner)))}
}

// DenyWrite removes owner from the writers of prefix. If no writer remains, no member may write such keys. It returns ErrNotFound if
// owner is not one of the writers.
func (a *Access) DenyWrite(owner ID, prefix string) ([]Mutation, error) {
	writers := a.ruled(prefix)
	at, there := slices.BinarySearchFunc(writers, owner, ID.Compare)
	if !there {
		return nil, fmt.Errorf("%w: %s is not a writer of %q", ErrNotFound, owner, prefix)
	}
	return []Mutation{a.put(writePrefix+prefix, appendOwners(nil, slices.Delete(slices.Clone(writers), at, at+1)))}, nil
}

// OpenWrite removes the rule for prefix, so that every member may write such keys again unless another rule applies. It returns
// ErrNotFound if there is no such rule.
func (a *Access) OpenWrite(prefix string) ([]Mutation, error) {
	key := writePrefix + prefix
	if !a.entries[key].Live() {
		return nil, fmt.Errorf("%w: there is no write rule for %q", ErrNotFound, prefix)
	}
	return []Mutation{a.drop(key)}, nil
}

// ruled returns the writers of the rule for exactly that prefix.
func (a *Access) ruled(prefix string) []ID {
	if a.writers == nil {
		return nil
	}
	return a.writers.rules[prefix]
}

// Agree returns the mutations that the authority by must write so that its own list in s contains the whole merged list. A grant then no
// longer depends on the authority that made it. Entries are copied with their clocks, so the merged list does not change.
func (a *Access) Agree(s *State, by ID) []Mutation {
	var edit []Mutation
	for key, r := range a.entries {
		own := s.GetOwned(by, key)
		switch {
		case r.Live() && (!own.Live() || own.Entry.Clock != r.Entry.Clock || string(own.Entry.Value) != string(r.Entry.Value)):
			edit = append(edit, Mutation{Key: key, Value: r.Entry.Value, Clock: r.Entry.Clock})
		case !r.Live() && own.Live():
			edit = append(edit, Mutation{Key: key, Delete: true, Clock: r.Entry.Clock})
		}
	}
	for id := range a.ranks { // add the authorities that only the configuration names, including by itself
		if key := keyOf(memberPrefix, id); a.entries[key].Entry == nil {
			edit = append(edit, Mutation{Key: key, Value: []byte(RoleAuthority), Clock: 1})
		}
	}
	slices.SortFunc(edit, func(x, y Mutation) int { return strings.Compare(x.Key, y.Key) })
	return edit
}

func (a *Access) put(key string, value []byte) Mutation {
	return Mutation{Key: key, Value: value, Clock: a.above(key)}
}

func (a *Access) drop(key string) Mutation {
	return Mutation{Key: key, Delete: true, Clock: a.above(key)}
}

// above returns a clock that beats the winning entry of key. It saturates at the maximum, where the tie-breaking rules decide.
func (a *Access) above(key string) Clock {
	r := a.entries[key]
	if r.Entry == nil {
		return 1
	}
	return r.Entry.Clock + min(1, math.MaxUint64-r.Entry.Clock)
}
