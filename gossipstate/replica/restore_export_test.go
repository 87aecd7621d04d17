package replica

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// adoptAll makes n adopt the keys of an export.
func (n *node) adoptAll(t *testing.T, all []*Snapshot, o AdoptOptions) (Adopted, error) {
	t.Helper()
	a := n.Adopt(o)
	for _, s := range all {
		if err := a.Add(s); err != nil {
			return Adopted{}, err
		}
	}
	return a.Commit(t.Context())
}

func (n *node) mustAdopt(t *testing.T, all []*Snapshot) Adopted {
	t.Helper()
	adopted, err := n.adoptAll(t, all, AdoptOptions{})
	require.NoError(t, err)
	return adopted
}

func (n *node) mustWrite(t *testing.T, mutations ...gossipstate.Mutation) {
	t.Helper()
	_, err := n.topic(t).Write(t.Context(), mutations...)
	require.NoError(t, err)
}

func TestAnAdoptedBackupOutlivesItsOwnersWhateverItsAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, b := c.start(), c.start()
		c.connect(a, b)
		in := func(d time.Duration) uint64 { return uint64(time.Now().Add(d).UnixMilli()) }
		a.mustWrite(t,
			gossipstate.Mutation{Key: "color", Value: []byte("teal"), ContentType: "text/x-color"},
			gossipstate.Mutation{Key: "deleted"}, gossipstate.Mutation{Key: "shape"}, gossipstate.Mutation{Key: "~/role"},
			gossipstate.Mutation{Key: "short", Value: []byte("x"), Expires: in(time.Hour)},
			gossipstate.Mutation{Key: "long", Value: []byte("x"), Expires: in(49 * time.Hour)})
		within(t, 5*time.Second, "both agree", func() bool { return c.equal(a, b) })
		a.crash() // it withdraws nothing
		b.mustWrite(t, gossipstate.Mutation{Key: "deleted", Delete: true}, gossipstate.Mutation{Key: "shape", Value: []byte("round")})
		backup := b.export(t, ExportOptions{})
		saved, err := b.topic(t).Get(t.Context(), "long", "")
		require.NoError(t, err)
		b.kill()
		time.Sleep(48 * time.Hour)

		n := c.start(withFirstSync(0))
		want := Adopted{Written: 3, Gone: 2, Skipped: 1}
		dry, err := n.adoptAll(t, backup, AdoptOptions{DryRun: true})
		require.NoError(t, err)
		require.Equal(t, want, dry)
		require.Zero(t, n.held(t, "main").Owners)
		require.Equal(t, want, n.mustAdopt(t, backup))

		values, err := n.topic(t).List(t.Context(), ListOptions{Owner: n.host.ID(), Tombstones: true})
		require.NoError(t, err)
		require.Len(t, values, 3)
		require.Equal(t, "text/x-color", values[0].ContentType)
		require.Equal(t, saved.Expires, values[1].Expires)
		require.Equal(t, "round", string(values[2].Value))
		require.Equal(t, 1, n.held(t, "members").Owners, "the old owners do not become members")

		before := n.held(t, "main")
		require.Equal(t, Adopted{Unchanged: 3, Gone: 2, Skipped: 1}, n.mustAdopt(t, backup))
		require.Equal(t, before, n.held(t, "main"))
	})
}

func TestAdoptionKeepsWhatARebuiltNetworkHasWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		old := c.start()
		for i := range 5 { // higher clocks than the new network will have
			old.set(t, "changed", fmt.Sprint("old", i))
			old.set(t, "deleted", fmt.Sprint("old", i))
			old.set(t, "revived", fmt.Sprint("old", i))
		}
		old.mustWrite(t, gossipstate.Mutation{Key: "revived", Delete: true})
		old.set(t, "~/role", "db")
		backup := old.export(t, ExportOptions{})
		old.kill()
		time.Sleep(time.Second)

		n, other := c.start(withKey(old.key), withFirstSync(0)), c.start()
		c.connect(n, other)
		for _, key := range []string{"changed", "deleted", "revived"} {
			other.set(t, key, "new")
		}
		other.mustWrite(t, gossipstate.Mutation{Key: "deleted", Delete: true})
		within(t, 5*time.Second, "both agree", func() bool { return c.equal(n, other) })
		require.Equal(t, Adopted{Written: 1, Gone: 1, Conflicts: []AdoptConflict{
			{Topic: "main", Key: "changed", Owner: other.host.ID()},
			{Topic: "main", Key: "deleted", Owner: other.host.ID(), Deleted: true},
		}}, n.mustAdopt(t, backup))
		for key, want := range map[string]string{"changed": "new", "deleted": "", "revived": "new", "~/role": "db"} {
			require.Equal(t, want, n.get(t, key), key)
		}
	})
}

func TestANewerBackupReplacesAnOlderOneButNotTheReverse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		old := c.start()
		old.set(t, "changed", "first")
		old.set(t, "deleted", "first")
		older := old.export(t, ExportOptions{})
		time.Sleep(time.Second)
		old.set(t, "changed", "second")
		old.mustWrite(t, gossipstate.Mutation{Key: "deleted", Delete: true})
		newer := old.export(t, ExportOptions{})

		n := c.start(withFirstSync(0))
		n.mustAdopt(t, older)
		require.Equal(t, Adopted{Written: 1, Deleted: 1}, n.mustAdopt(t, newer))
		require.Len(t, n.mustAdopt(t, older).Conflicts, 2)
		require.Equal(t, "second", n.get(t, "changed"))
		require.Empty(t, n.get(t, "deleted"))
	})
}

func TestAnAdoptedKeyLosesToALaterWriteThatArrivesAfterwards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a := c.start()
		a.set(t, "color", "teal")
		backup := a.export(t, ExportOptions{})
		a.set(t, "color", "red")
		n := c.start(withFirstSync(0))
		n.mustAdopt(t, backup)
		c.connect(n, a)
		within(t, 5*time.Second, "both agree", func() bool { return c.equal(a, n) })
		require.Equal(t, "red", n.get(t, "color"))
	})
}

func TestAdoptionRestoresAValueOverTheWithdrawalOfTheOneItReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newOpenCluster(t)
		a, b := c.start(), c.start()
		c.connect(a, b)
		a.set(t, "color", "teal")
		within(t, 5*time.Second, "both agree", func() bool { return c.equal(a, b) })
		b.set(t, "color", "red")
		backup := b.export(t, ExportOptions{}) // before a withdraws its value
		a.withdrawFor("color", "red")
		b.kill()
		a.inLoop(t, func(tb *loop) { forgetNow(tb, b.self) })
		require.Empty(t, a.get(t, "color"))
		require.Equal(t, Adopted{Written: 1}, a.mustAdopt(t, backup))
		require.Equal(t, "red", a.get(t, "color"))
	})
}

func TestAdoptionOverTheQuotaWritesNothingAndCanBeDivided(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		var backup []*Snapshot
		for i := range 5 {
			old := c.start(withFirstSync(0))
			old.large(t, fmt.Sprint(i, "/"), 16)
			backup = append(backup, old.export(t, ExportOptions{})...)
			old.kill()
		}
		n := c.start(withFirstSync(0), withConfig(func(c *Config) { c.MaxMemory = 4 << 20 }))
		_, err := n.adoptAll(t, backup, AdoptOptions{})
		require.ErrorIs(t, err, ErrBackupTooLarge)
		for _, dryRun := range []bool{true, false} {
			_, err = n.adoptAll(t, backup[:4], AdoptOptions{DryRun: dryRun})
			require.ErrorAs(t, err, new(*gossipstate.QuotaError))
		}
		require.Zero(t, n.held(t, "main").Keys)
		adopted, err := n.adoptAll(t, backup, AdoptOptions{Prefix: "3/"})
		require.NoError(t, err)
		require.Equal(t, Adopted{Written: 16}, adopted)
	})
}

func TestAdoptionFollowsTheWriteRulesOfTheBackupAndOfTheNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		key := newKey(t)
		authority, member := c.start(withKey(key), underAuthorities(key)), c.start(underAuthorities(key))
		authority.grant(t, member)
		member.reach(authority)
		authority.set(t, "config/mode", "allowed")
		within(t, 20*time.Second, "the member has it", func() bool { return member.get(t, "config/mode") != "" })
		member.set(t, "config/mode", "hidden")
		_, err := authority.EditAccess(t.Context(), func(a *gossipstate.Access, self gossipstate.ID) ([]gossipstate.Mutation, error) {
			return a.AllowWrite(self, "config/"), nil
		})
		require.NoError(t, err)
		within(t, 20*time.Second, "both agree", func() bool { return c.equal(authority, member) })
		backup := authority.export(t, ExportOptions{})

		fresh := c.start(withKey(key), underAuthorities(key), withFirstSync(0))
		fresh.mustAdopt(t, backup)
		require.Equal(t, "allowed", fresh.get(t, "config/mode"))

		outsider := c.start(withFirstSync(0))
		outsider.set(t, "config/other", "x")
		outsider.set(t, "free", "x")
		_, err = member.adoptAll(t, outsider.export(t, ExportOptions{}), AdoptOptions{})
		require.ErrorAs(t, err, new(*NotAllowedError))
		require.Empty(t, member.get(t, "free"))
	})
}

func TestAPlainImportCountsTheKeysThatWillNotLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newOpenCluster(t)
		gone, running := c.start(), c.start()
		gone.set(t, "color", "teal")
		gone.set(t, "~/role", "db")
		running.set(t, "shape", "round")
		backup := append(gone.export(t, ExportOptions{}), running.export(t, ExportOptions{})...)
		exported := time.Now()
		gone.kill()
		n := c.start()
		c.connect(n, running)
		time.Sleep(10 * time.Second)
		for _, dryRun := range []bool{true, false} {
			im := n.Import(dryRun)
			for _, s := range backup {
				_, err := im.Add(t.Context(), s)
				require.NoError(t, err)
			}
			require.Equal(t, 2, im.Transient().Keys)
			require.WithinDuration(t, exported.Add(n.cfg.Liveness.ForgetAfter), im.Transient().Until, time.Second)
		}
	})
}

func TestAnAdoptedKeySurvivesAPlainImportOfTheSameBackup(t *testing.T) {
	for _, adopterWins := range []bool{true, false} {
		for _, adoptFirst := range []bool{true, false} {
			t.Run(fmt.Sprintf("larger id: %v, adopt first: %v", adopterWins, adoptFirst), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newCluster(t)
					old, n := c.start(), c.start(withFirstSync(0))
					if n.self.Compare(old.self) > 0 != adopterWins {
						old, n = n, old
					}
					old.set(t, "color", "teal")
					backup := old.export(t, ExportOptions{})
					old.kill()
					if adoptFirst {
						n.mustAdopt(t, backup)
					}
					n.load(t, backup, false)
					if !adoptFirst {
						n.mustAdopt(t, backup)
					}
					var withdrawals []string
					n.inLoop(t, func(tb *loop) {
						withdrawals = tb.topics["main"].State.Beaten(n.self, []string{"color"}) // as at a restart
						forgetNow(tb, old.self)
					})
					require.Empty(t, withdrawals)
					require.Equal(t, "teal", n.get(t, "color"))
				})
			})
		}
	}
}
