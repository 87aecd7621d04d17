package gossipstate

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// mortal is an owner whose store can be copied, put back and lost. Its wall clock moves on with everything that it does.
type mortal struct {
	*author
	t            tester
	now          time.Time
	own          []Generation // of the running process
	settled      Version
	omitted      map[Generation]Version
	forgetBefore uint64
}

func newMortal(t tester) *mortal {
	m := &mortal{author: newAuthor(1), t: t, now: testStart}
	m.self.Lineage = true
	m.startOn(New(DefaultConfig(testDomain)))
	return m
}

func (m *mortal) tick() time.Time {
	m.now = m.now.Add(time.Second)
	return m.now
}

// copyOf is a new replica that holds what from holds of m.
func (m *mortal) copyOf(from *State) *State {
	s := New(DefaultConfig(testDomain))
	require.NoError(m.t, m.send(from, s))
	return s
}

func (m *mortal) backup() *State { return m.copyOf(m.state) }

// startOn starts a new process on a copy of store.
func (m *mortal) startOn(store *State) {
	m.state = m.copyOf(store)
	m.self.Generation = max(m.self.Generation+1, generationAt(m.tick()))
	m.own = []Generation{m.self.Generation}
	if _, _, held := m.state.Digest(m.self.ID); held {
		m.do()
	}
}

func (m *mortal) wipe() { m.startOn(New(DefaultConfig(testDomain))) }

func (m *mortal) do(mutations ...Mutation) {
	_, err := m.tryForgetting(m.tick(), m.forgetBefore, mutations...)
	require.NoError(m.t, err)
}

// send gives to what from holds of m, as a sync does: a delta, and the snapshot if that does not match.
func (m *mortal) send(from, to *State) (err error) {
	held, _, _ := to.Digest(m.self.ID)
	for _, want := range []wire.Want{{Owner: m.self.ID, Generation: held.Generation, Version: held.Version}, {Owner: m.self.ID}} {
		for _, u := range from.Updates(want, wire.MaxFrame) {
			v := overWire(m.t, u)
			_, err = to.Apply(&v, ID{}, m.now)
		}
		if !errors.Is(err, ErrRootMismatch) {
			break
		}
	}
	return err
}

// save returns a function that reverts m to its present state, memory included.
func (m *mortal) save() (revert func()) {
	state, self, own := m.backup(), m.self, slices.Clip(m.own)
	return func() { m.state, m.self, m.own = m.copyOf(state), self, own }
}

func (m *mortal) merge(lost *State) Recovered { return m.mergeHeld(lost, 0) }

func (m *mortal) mergeHeld(lost *State, held Version) Recovered {
	if theirs, _ := lost.Item(m.self.ID); theirs.Generation >= m.self.Generation {
		m.self.Generation = max(theirs.Generation+1, generationAt(m.tick()))
		m.own = append(m.own, m.self.Generation)
	}
	returned := Lost{State: lost, Held: held, Own: m.own, Settled: m.settled, Omitted: m.omitted}
	p, recovered, err := m.state.PrepareMerge(m.self, returned, m.sign, m.tick(), m.forgetBefore)
	require.NoError(m.t, err)
	m.state.Install(p)
	m.signed(p)
	return recovered
}

// meet merges into m any of its lost writes that peer holds, and sends the result to peer.
func (m *mortal) meet(peer *State) {
	if m.state.Lacks(m.self.ID, peer) {
		m.merge(peer)
	}
	require.NoError(m.t, m.send(m.state, peer))
	m.requireExact(m.t, peer)
}

func view(s *State) map[string]string {
	all := map[string]string{}
	for _, rec := range s.List("") {
		if rec.Live() {
			all[rec.Entry.Key] = string(rec.Entry.Value)
		}
	}
	return all
}

func TestARestoredOwnerIsRefusedUntilItHasMerged(t *testing.T) {
	m := newMortal(t)
	m.do(set("limit", "10"), set("banned", "guest"), set("both", "old"), set("same", "x"))
	old := m.backup()
	m.do(set("limit", "99"), del("banned"), set("added", "later"), set("both", "lost"))
	m.do(set("both", "lost again"))
	peer := m.backup()

	m.startOn(old)
	m.do(set("both", "alone"), set("new", "alone"))
	require.ErrorIs(t, m.send(m.state, peer), ErrDiverged)
	require.Equal(t, "99", read(peer, "limit"))
	onOurSide := m.backup()

	require.Equal(t, Recovered{Restored: []string{"added", "both", "limit"}, Deleted: []string{"banned"}}, m.merge(peer))
	require.Equal(t, Clock(3), m.state.Get("both").Entry.Clock, "the clock that peers knew")
	for _, replica := range []*State{peer, onOurSide, old} {
		m.follow(t, replica) // by a delta
		require.Equal(t, map[string]string{"limit": "99", "added": "later", "both": "lost again", "new": "alone", "same": "x"}, view(replica))
	}
}

func TestAnExpiryOnAnOldStoreDoesNotEndALaterValue(t *testing.T) {
	m := newMortal(t)
	m.do(set("renewed", "old"), set("unchanged", "old"), set("recreated", "old"))
	old := m.backup()
	_, err := m.tryForgetting(m.tick(), ForgetAll, del("recreated")) // its clock begins at 1 again
	require.NoError(t, err)
	m.do(set("renewed", "new"), set("recreated", "new"))
	peer := m.backup()
	m.startOn(old)
	m.do(Mutation{Key: "renewed", Withdraw: true}, Mutation{Key: "unchanged", Withdraw: true}, Mutation{Key: "recreated", Withdraw: true})
	m.meet(peer)
	require.Equal(t, map[string]string{"renewed": "new", "recreated": "new"}, view(peer))
}

func TestTheHigherClockWinsAMergeAndPeersWinATie(t *testing.T) {
	m := newMortal(t)
	m.do(set("higher", "confirmed"), set("tie", "confirmed"), set("lower", "confirmed"), set(LayerPrefix+"x", "stale"))
	m.do(set("lower", "confirmed"), set(LayerPrefix+"x", "stale"))
	peer := m.backup()
	m.wipe()
	m.do(set("higher", "default"), set("tie", "default"), set("lower", "default"), set(LayerPrefix+"x", "running"))
	m.do(set("higher", "default"))
	m.meet(peer)
	want := map[string]string{"higher": "default", "tie": "confirmed", "lower": "confirmed", LayerPrefix + "x": "running"}
	require.Equal(t, want, view(peer))
	for key, clock := range map[string]Clock{"higher": 2, "tie": 1, "lower": 2} {
		require.Equal(t, clock, peer.Get(key).Entry.Clock, key)
	}
}

func TestTheLatestWriteOfAnOwnedKeyWinsAMerge(t *testing.T) {
	const key = OwnedPrefix + "ip"
	plain := func(m *mortal, value string) {
		m.do(Mutation{Key: key, Value: []byte(value), Ext: origin.MarkProcess(m.self.Generation)})
	}
	for name, tc := range map[string]struct {
		lose  func(m *mortal, early *State, revert func())
		want  string
		clock Clock
	}{
		"on a new disk": {func(m *mortal, _ *State, _ func()) {
			m.wipe()
			plain(m, "new")
		}, "new", 3},
		"before a restart": {func(m *mortal, early *State, _ func()) {
			m.startOn(early)
			plain(m, "new")
			m.startOn(m.state)
		}, "new", 3},
		"after a revert": {func(m *mortal, _ *State, revert func()) {
			revert()
			plain(m, "new")
		}, "new", 3},
		"not with a condition": {func(m *mortal, _ *State, _ func()) {
			m.wipe()
			m.do(set(key, "default"))
		}, "second", 2},
		"not from an old disk": {func(m *mortal, early *State, _ func()) { m.startOn(early) }, "second", 2},
		"not from a snapshot":  {func(_ *mortal, _ *State, revert func()) { revert() }, "second", 2},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMortal(t)
			plain(m, "first")
			early, revert := m.backup(), m.save()
			plain(m, "second")
			peer := m.backup()
			tc.lose(m, early, revert)
			m.meet(peer)
			got := peer.GetOwned(m.self.ID, key).Entry
			require.Equal(t, tc.want, string(got.Value))
			require.Equal(t, tc.clock, got.Clock)
		})
	}
}

func TestADeletionWhoseTombstoneWasDroppedSurvivesAMerge(t *testing.T) {
	m := newMortal(t)
	m.do(set("theirs", "x"), set("ours", "x"), set("kept", "x"))
	old := m.backup()
	m.forgetBefore = ForgetAll
	m.do(del("theirs"))
	peer := m.backup()
	m.startOn(old)
	m.do(del("ours"))
	m.meet(peer)
	require.Equal(t, map[string]string{"kept": "x"}, view(peer))
}

func TestAMergeThatExceedsTheQuotaChangesNothing(t *testing.T) {
	m := newMortal(t)
	m.do(batch(0, 3000, setX)...)
	peer := m.backup()
	m.wipe()
	m.do(batch(3000, 6000, setX)...)
	_, _, err := m.state.PrepareMerge(m.self, Lost{State: peer}, m.sign, m.now, 0)
	require.ErrorAs(t, err, new(*QuotaError))
	m.do(batch(3000, 5000, del)...)
	m.meet(peer)
	require.Len(t, view(peer), 4000)
}

func TestSyncAndMergeWorkAfterMoreRestartsThanALineageLists(t *testing.T) {
	restarts := func(m *mortal) {
		for i := range maxAncestors + 2 {
			m.startOn(m.state)
			m.do(set("starts", strconv.Itoa(i)))
		}
	}
	t.Run("a peer that was away catches up without the owner", func(t *testing.T) {
		m := newMortal(t)
		m.do(set("deleted", "x"))
		away, replayed := m.backup(), m.backup()
		m.forgetBefore = ForgetAll
		m.do(del("deleted"))
		restarts(m)
		require.NoError(t, m.send(m.state, away))
		require.Empty(t, read(away, "deleted"))

		omitted, _ := replayed.Item(m.self.ID)
		m.omitted = map[Generation]Version{omitted.Generation: omitted.Version + 1}
		m.meet(replayed)
		require.Equal(t, view(away), view(replayed))
	})
	t.Run("the owner still merges what it lost", func(t *testing.T) {
		m := newMortal(t)
		m.do(set("color", "old"))
		old := m.backup()
		m.do(set("color", "new"), set("added", "x"))
		peer := m.backup()
		m.startOn(old)
		restarts(m)
		m.forgetBefore = ForgetAll
		m.do(del("starts")) // the floor passes the lost writes
		m.meet(peer)
		require.Equal(t, "new", read(peer, "color"))
		require.Equal(t, "x", read(peer, "added"))
	})
}

// What a peer reads under a key may only be replaced by a write or a deletion with at least the same clock, and every write keeps
// its clock. A deletion holds as long as its tombstone is kept.
func TestNoRestoreWipeOrRevertUndoesWhatAPeerHolds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const keys = 3
		m := newMortal(t)
		drops := rapid.Bool().Draw(t, "tombstones are dropped")
		var peers, backups []*State
		var reverts []func()
		var seen [3][keys]Clock // by peer and key: the clock of the value that it has last shown
		for range seen {
			peers = append(peers, New(DefaultConfig(testDomain)))
		}
		starts := 0
		clocks := map[string]Clock{} // by value
		var deleted [keys]Clock      // the highest clock of a deletion
		check := func(*rapid.T) {
			for i, peer := range peers {
				for k := range keys {
					rec, last := peer.Get(keyName(k)), seen[i][k]
					if !rec.Live() {
						require.GreaterOrEqual(t, deleted[k], last, "peer %d: %s is gone, but nothing deleted it", i, keyName(k))
						continue
					}
					seen[i][k] = clocks[string(rec.Entry.Value)]
					require.Equal(t, seen[i][k], rec.Entry.Clock, "peer %d: %s was raised", i, keyName(k))
					if !drops || deleted[k] < last {
						require.GreaterOrEqual(t, seen[i][k], last, "peer %d: %s went back", i, keyName(k))
					}
				}
			}
		}
		start := func(t *rapid.T, store *State) {
			if starts++; starts > maxAncestors {
				t.Skip("beyond what a lineage lists")
			}
			m.startOn(store)
		}
		key, peer := rapid.IntRange(0, keys-1), rapid.SampledFrom([]int{0, 1, 2})
		t.Repeat(map[string]func(*rapid.T){
			"set": func(t *rapid.T) {
				name, value := keyName(key.Draw(t, "key")), strconv.Itoa(len(clocks))
				m.do(set(name, value))
				clocks[value] = m.state.Get(name).Entry.Clock
			},
			"delete": func(t *rapid.T) {
				k := key.Draw(t, "key")
				if read(m.state, keyName(k)) == "" {
					t.Skip("absent")
				}
				m.do(del(keyName(k)))
				deleted[k] = max(deleted[k], m.state.Get(keyName(k)).Entry.Clock)
			},
			"drop tombstones": func(t *rapid.T) {
				if _, _, held := m.state.Digest(m.self.ID); !drops || !held {
					t.Skip("none")
				}
				_, err := m.tryForgetting(m.tick(), ForgetAll)
				require.NoError(t, err)
			},
			"back up": func(*rapid.T) { backups = append(backups, m.backup()) },
			"save":    func(*rapid.T) { reverts = append(reverts, m.save()) },
			"revert": func(t *rapid.T) {
				if drops || len(reverts) == 0 { // dropped tombstones can hide a fork
					t.Skip("no snapshot")
				}
				reverts[rapid.IntRange(0, len(reverts)-1).Draw(t, "snapshot")]()
			},
			"restart": func(t *rapid.T) { start(t, m.state) },
			"wipe":    func(t *rapid.T) { start(t, New(DefaultConfig(testDomain))) },
			"restore": func(t *rapid.T) {
				if len(backups) == 0 {
					t.Skip("no backup")
				}
				start(t, backups[rapid.IntRange(0, len(backups)-1).Draw(t, "backup")])
			},
			"meet": func(t *rapid.T) { m.meet(peers[peer.Draw(t, "peer")]) },
			"gossip": func(t *rapid.T) {
				from := append([]*State{m.state}, peers...)[rapid.IntRange(0, len(peers)).Draw(t, "from")]
				if err := m.send(from, peers[peer.Draw(t, "to")]); err != nil {
					require.ErrorIs(t, err, ErrDiverged)
				}
			},
			"": check,
		})
		for _, p := range append(peers, peers...) {
			m.meet(p)
			check(t)
		}
		for i, p := range peers {
			require.Equal(t, m.state.Fingerprint(), p.Fingerprint(), fmt.Sprint("peer ", i))
		}
	})
}

func TestAWriteThatWasSignedAgainStillLosesATie(t *testing.T) {
	m := newMortal(t)
	m.do(set("key", "confirmed"))
	peer := m.backup()
	m.wipe()
	m.do(set("key", "default"))
	m.signAgain("key")
	m.meet(peer)
	require.Equal(t, "confirmed", read(peer, "key"))
}

func TestAMergedCopyNamesNoCommitThatBothBranchesHave(t *testing.T) {
	m := newMortal(t)
	m.do(set("old", "x"))
	revert := m.save()
	m.do(set("lost", "x"))
	peer := m.backup()
	revert()
	m.do(set("key", "x"))
	m.signAgain("key")
	m.state.SetGuard(idleGuard{})
	m.merge(peer)
	merged := m.state.Get("key").write()
	require.Equal(t, Clock(1), merged.Clock)
	require.Zero(t, merged.Source())
}

// signAgain replaces a value by a copy with a higher clock, as a keeper does to beat an adopted copy.
func (m *mortal) signAgain(key string) {
	r := m.state.Get(key)
	d, _, _ := m.state.Digest(m.self.ID)
	ext := r.write().Ext(origin.HistoryOf(&d).SourceOf(r.Entry))
	m.do(Mutation{Key: key, Value: r.Entry.Value, Written: r.Entry.Written, Clock: r.Entry.Clock + 1, Ext: ext})
}

// idleGuard is a Guard that keeps nothing.
type idleGuard struct{}

func (idleGuard) Hold(_, _ Record) Record                { return Record{} }
func (idleGuard) TombstoneRank(*Entry) int               { return 0 }
func (idleGuard) TombstoneLimit(_ *Entry, usual int) int { return usual }
func (idleGuard) StoredClock(string) Clock               { return 0 }
func (idleGuard) NoteDroppedTime(uint64)                 {}
func (idleGuard) DroppedTime() uint64                    { return 0 }
