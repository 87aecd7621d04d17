package lifetime

import (
	"crypto/ed25519"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// receive applies a change of another owner on main, as if that owner had sent it.
func (a *authority) receive(from signer, mutations ...gossipstate.Mutation) {
	sign := func(message []byte) []byte { return ed25519.Sign(from.key, message) }
	self := gossipstate.Self{ID: from.id, Generation: 1, Lineage: true}
	pending, err := a.topics["main"].state.Prepare(self, mutations, sign, a.clock, 0)
	require.NoError(a.t, err)
	result := a.Install("main", pending, true)
	a.Applied("main", from.id, &result, Arrival{From: from.id}, a.clock)
}

func TestAValueStaysWhileOnlyOneOfItsHoldersHasWithdrawnIt(t *testing.T) {
	author, keeper := newSigner(1), newSigner(2)
	for name, withdraws := range map[string]signer{"author": author, "keeper": keeper} {
		t.Run(name, func(t *testing.T) {
			a := newAuthority(t)
			a.edit(a.access.Grant(author.id, gossipstate.RoleMember))
			a.edit(a.access.Grant(keeper.id, gossipstate.RoleMember))
			state := a.topics["main"].state
			a.receive(author, gossipstate.Mutation{Key: "k", Value: []byte("old")})
			original := state.Get("k")
			a.receive(keeper, gossipstate.Mutation{
				Key: "k", Value: []byte("old"), Clock: original.Entry.Clock, Written: original.Entry.Written,
				Ext: writeOf(original).Ext(origin.Source{}),
			})

			a.receive(withdraws, state.GetOwned(withdraws.id, "k").Withdrawal())
			a.Synced("main", withdraws.id, 0, a.clock)
			a.run(10)
			require.Equal(t, "old", string(state.Get("k").Entry.Value))

			a.receive(withdraws, gossipstate.Mutation{Key: "k", Value: []byte("new")})
			require.Equal(t, "new", string(state.Get("k").Entry.Value))
		})
	}
}

func TestAWithdrawalDoesNotReplaceAnOlderValue(t *testing.T) {
	first, second := newSigner(1), newSigner(2)
	a := newAuthority(t)
	a.edit(a.access.Grant(first.id, gossipstate.RoleMember))
	a.edit(a.access.Grant(second.id, gossipstate.RoleMember))
	state := a.topics["main"].state
	a.receive(first, gossipstate.Mutation{Key: "k", Value: []byte("old")})

	// This node has received neither the withdrawn value nor its successor.
	missed := &gossipstate.Entry{Written: state.Get("k").Entry.Written + 1}
	a.receive(second, gossipstate.Mutation{Key: "k", Delete: true, Clock: 2, Ext: origin.MarkWithdrawal(nil, missed)})
	require.True(t, state.GetOwned(second.id, "k").Withdrawn())
	require.Equal(t, "old", string(state.Get("k").Entry.Value))

	a.receive(first, gossipstate.Mutation{Key: "k", Value: []byte("new"), Clock: 3})
	require.Equal(t, "new", string(state.Get("k").Entry.Value))
}

// pinMany pins values that no copy holds, as a snapshot does after a mass delete. Every third one is an orphan.
func (a *authority) pinMany(count int) {
	main, owner := a.topics["main"], newSigner(1).id
	for i := range count {
		version := wire.Version(i + 1)
		entry := &wire.Entry{Key: fmt.Sprintf("key/%05d", i), Value: []byte("value"), Version: version, Clock: 1}
		p := pin{since: a.clock}
		p.Record, p.source = gossipstate.Record{Owner: owner, Entry: entry}, origin.Source{Owner: owner, Generation: 1, Version: version}
		if i%3 == 0 {
			p.kind = orphaned
		}
		main.setPin(p, Synced)
	}
	a.Ready()
}

// records is a store of local records.
type records map[string][]byte

func (r records) read(name string) ([]byte, error) { return r[name], nil }

func (r records) write(name string, value []byte) error {
	if r[name] = value; len(value) == 0 {
		delete(r, name)
	}
	return nil
}

// restart returns the main topic of a new process on the store r.
func (r records) restart(t *testing.T) *topic {
	a := newAuthority(t)
	require.NoError(t, a.Load("main", r.read, a.clock))
	return a.topics["main"]
}

// manyPins is enough for two parts.
const manyPins = 11000

func TestManyPinsAreStoredWholeInParts(t *testing.T) {
	a, store := newAuthority(t), records{}
	a.pinMany(manyPins)
	main := a.topics["main"]
	want := slices.Collect(main.pins.active.sorted())
	main.endPin(want[1])
	main.openGap(newSigner(1).id, 7)

	require.NoError(t, main.savePins(store.write))
	require.Len(t, store, 3)
	restarted := store.restart(t)
	require.Equal(t, want, slices.Collect(restarted.pins.active.sorted()))
	require.Equal(t, main.reviews.gaps, restarted.reviews.gaps)

	withoutParts := records{"pins/main": store["pins/main"]}
	require.Equal(t, main.orphans(), withoutParts.restart(t).orphans(), "release 0.5 must find all orphans")
}

func TestAnInterruptedSaveLeavesTheOldPinsOrTheNew(t *testing.T) {
	a, store := newAuthority(t), records{}
	a.pinMany(manyPins)
	main := a.topics["main"]
	require.NoError(t, main.savePins(store.write))
	a.pinMany(manyPins + 5000)

	require.NoError(t, main.savePins(func(name string, value []byte) error {
		crashed := maps.Clone(store)
		restarted := crashed.restart(t)
		require.Contains(t, []int{manyPins, manyPins + 5000}, restarted.pins.active.len())
		restarted.pins.active, restarted.pins.changed = pinSet{}, true
		require.NoError(t, restarted.savePins(crashed.write))
		require.Empty(t, crashed, "no part is left behind")
		return store.write(name, value)
	}))
	require.Equal(t, manyPins+5000, store.restart(t).pins.active.len())
}

func TestEndingManyPinsReportsEachDeleteOnceInFewChanges(t *testing.T) {
	const count = 4 * maxJoined
	a := newAuthority(t)
	a.pinMany(count)
	main := a.topics["main"]
	want := slices.Sorted(maps.Keys(main.pins.active.packed))

	for p := range main.pins.active.sorted() {
		main.endDeleted(p)
	}
	changes := a.Ready().Changes
	var deleted []string
	for _, c := range changes {
		for _, event := range c.Events {
			require.Equal(t, gossipstate.EventDelete, event.Kind)
			deleted = append(deleted, event.Key)
		}
	}
	require.Equal(t, want, deleted)
	require.Len(t, changes, count/maxJoined)
}
