package lifetime

import (
	"crypto/ed25519"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// remote is an owner with a state of its own, so that the engine can miss its changes.
type remote struct {
	signer
	to    *authority
	state *gossipstate.State
}

var mainDomain = wire.Domain{Network: "test", Topic: "main", Large: true}

func (a *authority) newRemote(number int) *remote {
	return &remote{a.newMember(number, gossipstate.RoleMember), a, gossipstate.New(gossipstate.DefaultConfig(mainDomain))}
}

func (r *remote) commit(forgetBefore uint64, mutations ...gossipstate.Mutation) {
	sign := func(message []byte) []byte { return ed25519.Sign(r.key, message) }
	pending, err := r.state.Prepare(gossipstate.Self{ID: r.id, Generation: 1, Lineage: true}, mutations, sign, r.to.clock, forgetBefore)
	require.NoError(r.to.t, err)
	r.state.Install(pending)
}

func (r *remote) set()           { r.commit(0, gossipstate.Mutation{Key: "k"}) }
func (r *remote) delete()        { r.commit(0, gossipstate.Mutation{Key: "k", Delete: true}) }
func (r *remote) withdraw()      { r.commit(0, keeper.End(r.state.Get("k"), origin.Freed, true)) }
func (r *remote) dropTombstone() { r.commit(gossipstate.ForgetAll) }

// send gives the engine a snapshot.
func (r *remote) send() {
	a := r.to
	for _, u := range r.state.Updates(wire.Want{Owner: r.id}, wire.MaxFrame) {
		verified, err := wire.Verify(mainDomain, u)
		require.NoError(a.t, err)
		result, err := a.topics["main"].state.Apply(&verified, r.id, a.clock)
		require.NoError(a.t, err)
		a.Applied("main", r.id, &result, Arrival{From: r.id}, a.clock)
	}
}

func TestWhichUpdatesOpenAGap(t *testing.T) {
	type steps []func(*remote)
	set, del, withdraw, drop, send := (*remote).set, (*remote).delete, (*remote).withdraw, (*remote).dropTombstone, (*remote).send
	for name, c := range map[string]struct {
		steps steps
		gap   wire.Version
		stale bool
	}{
		"a missed value":                     {steps: steps{set, set}},
		"a delete":                           {steps: steps{set, send, del}},
		"a floor at the held version":        {steps: steps{set, del, send, drop}},
		"a floor above the held version":     {steps: steps{set, del, send, set, del, drop}, gap: 4},
		"the floor of an unknown owner":      {steps: steps{set, del, drop}, gap: 2},
		"a withdrawal without its successor": {steps: steps{set, withdraw}, gap: 2},
		"a value that disappears":            {steps: steps{set, send, del, drop}, gap: 3, stale: true},
	} {
		t.Run(name, func(t *testing.T) {
			a, store := newAuthority(t), records{}
			owner := a.newRemote(1)
			for _, step := range c.steps {
				step(owner)
			}
			owner.send()
			require.Equal(t, c.gap, a.topics["main"].reviews.gaps[owner.id])
			require.Equal(t, c.stale, a.Stale("main"))

			require.NoError(t, a.Save(store.write, func(string, []byte) {}))
			require.Equal(t, c.gap, store.restart(t).reviews.gaps[owner.id], "it is stored before the update")
		})
	}
}

func TestOnlyAPeerWithoutTheGapClosesIt(t *testing.T) {
	a := newAuthority(t)
	main, owner, peer := a.topics["main"], a.newRemote(1), a.newRemote(2)
	member, _, _ := a.members.state.Digest(owner.id)
	_, err := a.node.Table.Digest(member, liveness.Arrival{Heard: a.clock}, a.clock) // it may still report
	require.NoError(t, err)
	owner.set()
	owner.send()
	owner.delete()
	owner.dropTombstone()
	owner.send()

	upTo := func(version wire.Version) []position { return []position{{owner.id, 1, version}} }
	for name, report := range map[string]*Report{
		"lacks the owner":     {},
		"has an older copy":   {copies: upTo(2)},
		"has a newer copy":    {copies: upTo(4)},
		"has the same gap":    {copies: upTo(3), gaps: upTo(3)},
		"has values to adopt": {copies: upTo(3), unadopted: true},
	} {
		a.Reviewed("main", peer.id, report, a.clock)
		require.True(t, a.Stale("main"), "after a peer that %s", name)
		require.True(t, main.state.Get("k").Live())
	}
	require.Equal(t, EntryFootprint+len("k"), a.PinFootprint("main"))

	a.Reviewed("main", peer.id, &Report{copies: upTo(3)}, a.clock)
	require.Empty(t, main.reviews.gaps)
	require.Nil(t, main.state.Get("k").Entry)
	a.Ready()
	a.run(2)
	require.Zero(t, a.PinFootprint("main"))
}

func TestADroppedClockCountsOnlyFromAWriterAndWithinItsLimit(t *testing.T) {
	a := newAuthority(t)
	writer, readOnly, follower := a.newRemote(1), a.newMember(2, gossipstate.RoleReadOnly), newSigner(3)
	a.TakeDroppedClocks("main", writer.id, 7, 0)
	a.TakeDroppedClocks("main", readOnly.id, 100, 0)
	a.TakeDroppedClocks("main", follower.id, 100, 0)
	a.TakeDroppedClocks("main", writer.id, math.MaxUint64, 0)
	writer.commit(0, gossipstate.Mutation{Key: "k", Delete: true, Clock: math.MaxUint64})
	writer.send()
	writer.dropTombstone()
	writer.send()

	a.write(a.signer, "main", 0, gossipstate.Mutation{Key: "new"})
	require.EqualValues(t, 8, a.topics["main"].state.Get("new").Entry.Clock)
}
