package policy

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

var pulled = Key{"main", ownerN(99)}

func digestAt(v wire.Version) *wire.Digest {
	return &wire.Digest{Owner: pulled.Owner, Generation: 1, Version: v}
}

// onlyDue returns the one attempt that must be due.
func onlyDue(t *testing.T, ps *Pulls, f *fixture) PullAttempt {
	t.Helper()
	due := ps.Due(f.View)
	require.Len(t, due, 1)
	return due[0]
}

func TestTheResultOfAPullDecidesWhenItIsRetried(t *testing.T) {
	const never = -1
	for _, c := range []struct {
		name   string
		result SessionResult
		held   *wire.Digest
		retry  time.Duration
	}{
		{"complete", SessionResult{OK: true, Repaired: 1}, digestAt(5), never},
		{"still behind", SessionResult{OK: true, Repaired: 1}, digestAt(4), 2 * PullBackoffMin},
		{"nothing", SessionResult{OK: true}, nil, 2 * PullBackoffMin},
		{"failed", SessionResult{}, nil, 2 * PullBackoffMin},
		{"failed after a part", SessionResult{Staged: 1}, nil, PullBackoffMin},
		{"truncated after a part", SessionResult{OK: true, Truncated: true, Staged: 1}, nil, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(3)
			ps := NewPulls(f.rng)
			ps.Request(f.View, pulled, ownerN(2), f.Now)
			require.True(t, ps.Gap(pulled, *digestAt(5)))
			first := onlyDue(t, ps, f)
			require.Equal(t, ownerN(2), first.From)
			ps.Done(first, SessionResult{}, nil, f.Now)
			f.advance(PullBackoffMin)
			ps.Done(onlyDue(t, ps, f), c.result, c.held, f.Now)
			require.Equal(t, c.retry != never, ps.Has(pulled))
			if c.retry != never {
				f.advance(c.retry - 1)
				require.Empty(t, ps.Due(f.View))
				f.advance(1)
				onlyDue(t, ps, f)
			}
		})
	}
}

func TestAPullTriesOtherPeersAndThenGivesUp(t *testing.T) {
	f := newFixture(3)
	ps := NewPulls(f.rng)
	ps.Request(f.View, pulled, ownerN(2), f.Now)
	asked := map[wire.ID]bool{}
	for range MaxPullTries {
		a := onlyDue(t, ps, f)
		asked[a.From] = true
		ps.Done(a, SessionResult{}, nil, f.Now)
		f.advance(PullBackoffMax)
	}
	require.Greater(t, len(asked), 1)
	require.Zero(t, ps.Len())
}

func TestPullsOfNewOwnersGetHalfOfEachLimit(t *testing.T) {
	for established, divisor := range map[bool]int{true: 1, false: 2} {
		f := newFixture(1)
		f.Established = func(wire.ID) bool { return established }
		ps := NewPulls(f.rng)
		for n := range MaxPulls + 1 {
			require.Equal(t, n < MaxPulls/divisor, ps.Request(f.View, Key{"main", ownerN(n)}, ownerN(1), f.Now))
		}
		require.False(t, ps.Gap(Key{"main", ownerN(MaxPulls)}, *digestAt(1)), "no digest is kept without a pull")
		require.Len(t, ps.Due(f.View), MaxSyncsStarted/divisor)
		require.Empty(t, ps.Due(f.View))
	}
}

func TestAPullEndsWhenTheDataArrivesByAnotherPath(t *testing.T) {
	f := newFixture(1)
	ps := NewPulls(f.rng)
	ps.Request(f.View, pulled, ownerN(1), f.Now)
	ps.Gap(pulled, *digestAt(5))
	require.False(t, ps.Gap(pulled, *digestAt(4)))
	a := onlyDue(t, ps, f)
	ps.Applied(pulled, digestAt(4))
	require.True(t, ps.Has(pulled))
	ps.Applied(pulled, digestAt(5))
	require.False(t, ps.Has(pulled))

	ps.Request(f.View, pulled, ownerN(1), f.Now)
	ps.Done(a, SessionResult{OK: true, Repaired: 1}, digestAt(5), f.Now)
	require.True(t, ps.Has(pulled), "the old attempt does not end the new pull")
	require.Zero(t, ps.Running())
}

func TestAPullWaitsBrieflyForASyncWithTheSamePeer(t *testing.T) {
	f := newFixture(1)
	ps := NewPulls(f.rng)
	f.peer(1).Syncing = true
	ps.Request(f.View, pulled, ownerN(1), f.Now)
	require.Empty(t, ps.Due(f.View))
	f.advance(SyncAlone)
	onlyDue(t, ps, f)
}

func TestTheSecondMismatchAsksForTheSnapshot(t *testing.T) {
	for mismatches, snapshot := range []bool{false, false, true} {
		f := newFixture(1)
		ps := NewPulls(f.rng)
		ps.Request(f.View, pulled, ownerN(1), f.Now)
		for range mismatches {
			ps.Mismatch(pulled)
		}
		require.Equal(t, snapshot, onlyDue(t, ps, f).Snapshot, mismatches)
	}
}

func TestLostWritesAreHandedBackToTheirOwner(t *testing.T) {
	f := newFixture(1)
	ps := NewPulls(f.rng)
	ps.Request(f.View, pulled, ownerN(1), f.Now.Add(time.Hour))
	require.True(t, ps.Diverged(pulled, digestAt(1), false, f.Now))
	require.False(t, ps.Diverged(pulled, digestAt(2), false, f.Now), "the same process")
	require.Empty(t, ps.Unreturned(1))
	a := onlyDue(t, ps, f)
	require.True(t, a.Recovery)
	require.Equal(t, pulled.Owner, a.From)
	require.Equal(t, []wire.ID{pulled.Owner}, ps.Unreturned(1))
	require.Equal(t, []wire.Item{digestAt(2).Item()}, ps.Refused("main", ownerN(1)))
	require.Empty(t, ps.Refused("main", pulled.Owner))
	require.Empty(t, ps.Refused("other", ownerN(1)))
	ps.Mismatch(pulled)
	require.Empty(t, ps.Unreturned(1), "the owner has merged them")
}
