package gossipstate

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func TestARevertedOwnerIsRefusedUntilItHasMerged(t *testing.T) {
	beats := []Mutation{set("beat", "1"), set("beat", "2"), set("beat", "3")}
	for name, c := range map[string]struct {
		lost, after []Mutation // one commit each
		restarts    bool
		want        map[string]string
	}{
		"it is behind": {
			lost: []Mutation{set("limit", "99"), set("added", "x")}, after: beats[:1],
			want: map[string]string{"limit": "99", "added": "x", "beat": "1"},
		},
		"it is level": {
			lost: []Mutation{set("limit", "99")}, after: beats[:1], want: map[string]string{"limit": "99", "beat": "1"},
		},
		"it is ahead": {
			lost: []Mutation{set("added", "x")}, after: beats, want: map[string]string{"limit": "10", "added": "x", "beat": "3"},
		},
		"it has restarted": {
			lost: []Mutation{del("limit")}, after: beats, restarts: true, want: map[string]string{"beat": "3"},
		},
		"it has overwritten the only lost write, with the same clock": {
			lost: []Mutation{set("limit", "99")}, after: append(beats, set("limit", "5")),
			want: map[string]string{"limit": "99", "beat": "3"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMortal(t)
			m.do(set("limit", "10"))
			revert, old := m.save(), m.backup()
			for _, change := range c.lost {
				m.do(change)
			}
			peer := m.backup()
			confirmed := view(peer)
			revert()
			for _, change := range c.after {
				m.do(change)
			}
			if c.restarts {
				m.startOn(m.state)
			}
			onOurSide := m.backup()
			if err := m.send(m.state, peer); len(c.after) > len(c.lost) {
				require.ErrorIs(t, err, ErrDiverged)
			}
			require.Equal(t, confirmed, view(peer))

			require.True(t, m.state.Lacks(m.self.ID, peer))
			require.Equal(t, !c.restarts, m.merge(peer).Reverted)
			for _, replica := range []*State{peer, onOurSide, old} {
				require.False(t, m.state.Lacks(m.self.ID, replica))
				m.follow(t, replica)
				require.Equal(t, c.want, view(replica))
			}
		})
	}
}

func TestAfterARevertOnlyAProvenOldKeyCountsAsDeleted(t *testing.T) {
	for held, want := range map[Version]map[string]string{1: {"new": "x"}, 0: {"new": "x", "old": "x"}} {
		m := newMortal(t)
		m.do(set("old", "x"))
		revert := m.save()
		m.do(del("old"))
		_, err := m.tryForgetting(m.tick(), ForgetAll)
		require.NoError(t, err)
		peer := m.backup()
		revert()
		m.do(set("new", "x")) // at a version below the peer's floor
		m.mergeHeld(peer, held)
		require.Equal(t, want, view(m.state))
	}
}

func TestAfterARestartOnlyAProvenOldKeyCountsAsDeleted(t *testing.T) {
	for settled, want := range map[Version]map[string]string{1: {"new": "x"}, 0: {"new": "x", "old": "x"}} {
		m := newMortal(t)
		m.do(set("old", "x"))
		revert := m.save()
		m.forgetBefore = ForgetAll
		m.do(del("old"))
		m.do()
		peer := m.backup()
		revert()
		m.do(set("new", "x")) // at a version below the peer's floor
		m.startOn(m.state)
		m.settled = settled
		m.meet(peer)
		require.Equal(t, want, view(peer))
	}
}

func TestAnOwnerThatLowersAClockIsNotTakenForAFork(t *testing.T) {
	m := newMortal(t)
	m.do(Mutation{Key: "k", Value: []byte("high"), Clock: 5})
	peer := m.backup()
	m.do(Mutation{Key: "k", Delete: true, Clock: 1})
	m.do(set("k", "low"))
	require.False(t, m.state.Lacks(m.self.ID, peer))
	require.NoError(t, m.send(m.state, peer))
	require.Equal(t, "low", read(peer, "k"))
}

func TestTheForkOfAnOwnerThatCannotMergeIsNotRefused(t *testing.T) {
	m := newMortal(t)
	m.self.Lineage = false // like release 0.8, it then signs no Digest.Rewritten
	m.do(set("limit", "10"))
	revert := m.save()
	m.do(set("limit", "99"))
	peer := m.backup()
	revert()
	m.do(set("beat", "1"))
	m.do(set("beat", "2"))
	require.NoError(t, m.send(m.state, peer))
	m.requireExact(t, peer)
}

func TestALoweredInternalKeyDoesNotHideAFork(t *testing.T) {
	m := newMortal(t)
	revert := m.save()
	m.do(set(LayerPrefix+"x", "stale"))
	m.do(set(LayerPrefix+"x", "stale"))
	behind := m.backup()
	m.do(set("limit", "98"))
	m.do(set("limit", "99"))
	ahead := m.backup()
	revert()
	m.do(set("limit", "5"))
	m.do(set("beat", "1"))
	m.do(set("beat", "2"))
	m.do(set(LayerPrefix+"x", "running"))
	m.meet(behind)
	require.ErrorIs(t, m.send(m.state, ahead), ErrDiverged)
	m.meet(ahead)
	require.Equal(t, "99", read(ahead, "limit"))
}

// A key must be deleted after one history and kept after the other, but the owner and its peer have the same states in both.
func TestDroppedTombstonesMakeTwoHistoriesEqual(t *testing.T) {
	run := func(keyIsInSnapshot bool) (ours, theirs [32]byte) {
		m := newMortal(t)
		writeAt, drop := m.tick(), func(key string) {
			m.do(del(key))
			_, err := m.tryForgetting(m.tick(), ForgetAll)
			require.NoError(t, err)
		}
		write := func(key string) {
			_, err := m.tryForgetting(writeAt, 0, set(key, "x")) // a revert turns the clock back too
			require.NoError(t, err)
		}
		var revert func()
		if keyIsInSnapshot {
			write("key")
			revert = m.save()
			drop("key")
		} else {
			revert = m.save()
			write("other")
			drop("other")
		}
		peer := m.backup()
		if revert(); !keyIsInSnapshot {
			write("key")
		}
		require.Equal(t, "x", read(m.state, "key"))
		_, ourDigest, _ := m.state.Digest(m.self.ID)
		_, theirDigest, _ := peer.Digest(m.self.ID)
		return wire.Sum(ourDigest.Digest), wire.Sum(theirDigest.Digest)
	}
	ours, theirs := run(true)
	otherOurs, otherTheirs := run(false)
	require.Equal(t, ours, otherOurs)
	require.Equal(t, theirs, otherTheirs)
}

// The peer must delete a key after one history and keep it after the other, but it holds and receives the same states in both.
func TestARevertLooksLikeAnAbsenceToAPeerBelowTheFloor(t *testing.T) {
	run := func(isReverted bool) (held, received [32]byte) {
		m := newMortal(t)
		revert, writeAt := m.save(), m.tick()
		write := func(key string) {
			_, err := m.tryForgetting(writeAt, 0, set(key, "x"))
			require.NoError(t, err)
		}
		write("key")
		peer, deleted := m.backup(), "key"
		if isReverted {
			revert()
			write("other")
			deleted = "other"
		}
		m.do(del(deleted))
		_, err := m.tryForgetting(m.tick(), ForgetAll)
		require.NoError(t, err)
		_, theirs, _ := peer.Digest(m.self.ID)
		_, ours, _ := m.state.Digest(m.self.ID)
		return wire.Sum(theirs.Digest), wire.Sum(ours.Digest)
	}
	held, received := run(true)
	otherHeld, otherReceived := run(false)
	require.Equal(t, held, otherHeld)
	require.Equal(t, received, otherReceived)
}
