package gossipstate

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

var largeDomain = wire.Domain{Network: testDomain.Network, Topic: testDomain.Topic, Large: true}

// newLargeAuthor returns an author with n keys, written in one commit, in a domain with the large limits.
func newLargeAuthor(t tester, seed byte, n int) *author {
	a := newAuthor(seed)
	a.state = New(DefaultConfig(largeDomain))
	require.NoError(t, a.commit(batch(0, n, setX)...))
	return a
}

// commit is try without the record of what was signed, which copies the whole state.
func (a *author) commit(mutations ...Mutation) error {
	p, err := a.state.Prepare(a.self, mutations, a.sign, testStart, 0)
	if err == nil {
		a.state.Install(p)
	}
	return err
}

// transferLarge applies a's snapshot to replica, and returns the first error.
func (a *author) transferLarge(t tester, replica *State) error {
	for _, u := range a.state.Updates(wire.Want{Owner: a.self.ID}, wire.MaxFrame) {
		decoded, err := wire.UnmarshalUpdate(wire.MarshalUpdate(&u))
		require.NoError(t, err)
		v, err := wire.Verify(largeDomain, decoded)
		require.NoError(t, err)
		if _, err := replica.Apply(&v, ID{1}, testStart); err != nil {
			return err
		}
	}
	return nil
}

func TestAnOwnerAtTheLargeLimitsIsReplicated(t *testing.T) {
	entries := wire.MaxLargeEntries
	if testing.Short() {
		entries = 5 * wire.MaxEntries
	}
	a, value := newLargeAuthor(t, 1, 0), make([]byte, wire.MaxLargeBytes/wire.MaxLargeEntries-len("000000"))
	mutations := make([]Mutation, entries)
	for i := range mutations {
		mutations[i] = Mutation{Key: fmt.Sprintf("%06d", i), Value: value}
	}
	require.NoError(t, a.commit(mutations...))
	if !testing.Short() {
		require.Equal(t, &QuotaError{"entries", entries + 1, entries}, a.commit(setX("more")))
		require.Equal(t, &QuotaError{"bytes", wire.MaxLargeBytes + 1, wire.MaxLargeBytes}, a.commit(Mutation{Key: "000000", Value: append(value, 0)}))
	}
	cfg := DefaultConfig(largeDomain)
	cfg.MaxState = a.state.Footprint()
	replica := New(cfg)
	require.NoError(t, a.transferLarge(t, replica))
	require.Equal(t, a.state.Fingerprint(), replica.Fingerprint())
	proof, _ := replica.Prove(a.self.ID, "000007")
	_, err := proof.Verify(testDomain)
	require.NoError(t, err, "a verifier need not know the limits")
}

func TestTheBaseLimitsRejectALargeOwner(t *testing.T) {
	a := newLargeAuthor(t, 1, wire.MaxEntries+1)
	require.ErrorIs(t, a.transferLarge(t, New(DefaultConfig(testDomain))), wire.ErrTooLarge)
	_, err := wire.Verify(testDomain, a.state.Updates(wire.Want{Owner: a.self.ID}, wire.MaxFrame)[0])
	require.ErrorIs(t, err, wire.ErrTooLarge)
	require.Equal(t, wire.BaseLimits(), wire.Domain{Topic: Members, Large: true}.Limits())
}

func TestAStateAboveItsQuotaMayChangeButNotGrow(t *testing.T) {
	const keys = wire.MaxEntries + 100
	a := newLargeAuthor(t, 1, keys)
	a.self.Quota, a.self.Lineage = wire.BaseLimits(), true
	require.Equal(t, &QuotaError{"entries", keys + 1, keys}, a.commit(setX("more")))
	require.NoError(t, a.commit(), "a restart signs it again")
	require.NoError(t, a.commit(set(keyName(0), "overwritten")))
	require.NoError(t, a.commit(Mutation{Key: keyName(0), Withdraw: true}))
	for i := 1; i < 100; i++ {
		require.NoError(t, a.commit(del(keyName(i))))
	}
	d, _, _ := a.state.Digest(a.self.ID)
	require.True(t, wire.BaseLimits().Allow(&d), "tombstones are dropped as soon as that is enough")
}

// allocated returns the bytes that f allocates. Unlike time, they do not depend on the load of the machine.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestAllocationsOfSmallOperationsDoNotGrowWithTheState(t *testing.T) {
	cost := func(keys int) map[string]uint64 {
		a, gone := newLargeAuthor(t, 1, keys), newLargeAuthor(t, 2, 0)
		theirs := batch(0, keys/4, func(key string) Mutation { return setX("theirs/" + key) })
		require.NoError(t, gone.commit(theirs...))
		require.NoError(t, gone.transferLarge(t, a.state))
		require.NoError(t, a.commit(batch(0, keys/4, func(key string) Mutation { return del("theirs/" + key) })...)) // all are needed
		require.NoError(t, a.commit(batch(0, keys/8, del)...))
		require.NotEmpty(t, a.state.List(""))
		return map[string]uint64{
			"write and rumor": allocated(func() {
				for i := range 20 {
					before, _, _ := a.state.Digest(a.self.ID)
					require.NoError(t, a.commit(setX(fmt.Sprint("new/", i))))
					u, _ := a.state.Rumor(a.self.ID, before.Version)
					require.NotEmpty(t, u.Entries)
					require.Empty(t, a.state.Expired(a.self.ID, testStart.Add(time.Hour)))
				}
			}),
			"page": allocated(func() {
				for range 100 {
					for range a.state.Scan("", keyName(keys/2)) {
						break
					}
				}
			}),
		}
	}
	small, large := cost(2_000), cost(40_000)
	for job := range small {
		require.Less(t, large[job], 3*small[job]+64<<10, job)
	}
}
