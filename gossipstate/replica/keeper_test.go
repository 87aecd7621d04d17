package replica

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// forgettingSoon makes a node forget owners after a minute, and so adopt their keys after half of that.
func forgettingSoon() nodeOption {
	return withConfig(func(c *Config) { c.Liveness.ForgetAfter = time.Minute })
}

// withoutKeeping turns adoption off, so that shared keys are dropped with their writer.
func withoutKeeping() nodeOption { return withConfig(func(c *Config) { c.Keep = false }) }

func TestASharedKeyOutlivesItsWriterAndItsKeeper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newCluster(t).ring(4, forgettingSoon())
		earlier, writer, rest := nodes[0], nodes[1], []*node{nodes[0], nodes[2], nodes[3]}
		earlier.set(t, "db/url", "first")
		within(t, time.Second, "the writer has it", func() bool { return writer.get(t, "db/url") == "first" })
		written := writer.set(t, "db/url", "second").Value
		time.Sleep(time.Second)
		var changes []func() []Event
		for _, n := range rest {
			changes = append(changes, n.recordChanges(t))
		}
		requireKept := func(n *node) Value {
			v, err := n.topic(t).Get(t.Context(), "db/url", "")
			require.NoError(t, err)
			require.Equal(t, writer.host.ID(), v.Author)
			require.Equal(t, written.Value, v.Value)
			require.Equal(t, written.Clock, v.Clock)
			require.Equal(t, written.Written, v.Written)
			require.Empty(t, n.listKeys(t, ListOptions{LiveOwners: true}), "its writer is not live, though its keeper is")
			return v
		}

		require.NoError(t, writer.Leave(t.Context()))
		writer.kill()
		time.Sleep(70 * time.Second)
		require.Empty(t, earlier.status(t, writer))
		var survivors []*node
		var keeper *node
		for _, n := range rest {
			if requireKept(n).Owner == n.host.ID() {
				keeper = n
			} else {
				survivors = append(survivors, n)
				require.Zero(t, n.count(CountKeep, "adopted"), "one copy is enough")
			}
		}

		keeper.crash()
		time.Sleep(70 * time.Second)
		for _, n := range survivors {
			require.Empty(t, n.status(t, keeper))
			requireKept(n)
		}
		for _, seen := range changes {
			require.Empty(t, seen())
		}
	})
}

func TestUnadoptedKeyIsAtRiskAndThenDeletedWithCauseForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newOpenCluster(t)
		var log bytes.Buffer
		n := c.start(forgettingSoon(), withoutKeeping(), withConfig(func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) }))
		writer := c.start()
		c.connect(writer, n)
		n.set(t, "db/url", "first")
		within(t, 5*time.Second, "the writer has it", func() bool { return writer.get(t, "db/url") == "first" })
		writer.set(t, "db/url", "second")
		n.withdrawFor("db/url", "second")
		for i := range removalLogBurst + 4 {
			writer.set(t, fmt.Sprint("more/", i), "x")
		}
		require.NoError(t, writer.Leave(t.Context()))
		writer.kill()
		changes := n.recordChanges(t)
		require.Empty(t, n.listKeys(t, ListOptions{AtRisk: true}))
		time.Sleep(45 * time.Second)
		require.Equal(t, []string{"db/url"}, n.listKeys(t, ListOptions{AtRisk: true, Prefix: "db/"}))

		time.Sleep(25 * time.Second)
		e := changes()[0]
		require.Equal(t, Deleted, e.Kind)
		require.Equal(t, CauseForgotten, e.Cause)
		require.Equal(t, "db/url", e.New.Key)
		require.Equal(t, writer.host.ID(), e.New.Owner, "not the earlier writer, whose tombstone is all that is left")
		history, err := n.topic(t).History(t.Context(), "db/url", "")
		require.NoError(t, err)
		require.Equal(t, CauseForgotten, history.Cause)
		require.Len(t, history.Values, 2)
		require.True(t, history.Values[0].Deleted)
		require.Equal(t, writer.host.ID(), history.Values[0].Owner)
		require.EqualValues(t, 2, history.Values[0].Clock)
		require.Equal(t, "first", string(history.Values[1].Value))

		n.set(t, "db/url", "third")
		_, err = n.topic(t).Delete(t.Context(), "db/url", WriteOptions{})
		require.NoError(t, err)
		history, err = n.topic(t).History(t.Context(), "db/url", "")
		require.NoError(t, err)
		require.Empty(t, history.Cause)

		n.kill()
		require.Contains(t, log.String(), "key=db/url cause=forgotten")
		require.Contains(t, log.String(), "writer="+writer.host.ID().String())
		require.Equal(t, removalLogBurst, strings.Count(log.String(), "cause=forgotten"))
		require.Contains(t, log.String(), "keys=5")
	})
}

func TestKeyForgottenWhileTheNodeWasDownHasCauseForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, writer, _ := silent(t, newOpenCluster(t), time.Hour)
		history, err := n.topic(t).History(t.Context(), "shape", "")
		require.NoError(t, err)
		require.Equal(t, CauseForgotten, history.Cause)
		require.Equal(t, writer.host.ID(), history.Values[0].Owner)
	})
}

func TestAnAdoptedKeyStillExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newCluster(t).ring(3, forgettingSoon())
		w := nodes[0].setFor(t, "lease", "a", 80*time.Second)
		time.Sleep(time.Second)
		nodes[0].crash()
		changes := []func() []Event{nodes[1].recordChanges(t), nodes[2].recordChanges(t)}
		time.Sleep(time.Until(w.Value.Expires) - time.Second)
		require.Empty(t, nodes[1].status(t, nodes[0]))
		require.Equal(t, "a", nodes[1].get(t, "lease"))
		time.Sleep(3 * time.Second)
		for _, seen := range changes {
			require.Len(t, seen(), 1)
			require.Equal(t, CauseExpired, seen()[0].Cause)
			require.Equal(t, nodes[0].host.ID(), seen()[0].New.Author)
		}
	})
}

func TestForgetKeepsOrRemovesSharedKeysAndRevokeRemovesAdoptedCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		authority, members := c.admitted(3)
		reader, kept, dropped := members[0], members[1], members[2]
		kept.set(t, "kept", "v")
		kept.set(t, "~/own", "v")
		dropped.set(t, "dropped", "v")
		c.settle()
		for _, n := range members[1:] {
			require.NoError(t, n.Leave(t.Context()))
			n.kill()
		}
		c.settle()
		keep := ForgetOptions{KeepKeys: true}
		_, err := reader.ForgetMember(t.Context(), kept.host.ID(), keep)
		require.ErrorIs(t, err, ErrNoAuthority)
		require.Zero(t, reader.count(CountKeep, "adopted"))

		changes := reader.recordChanges(t)
		result, err := authority.ForgetMember(t.Context(), kept.host.ID(), keep)
		require.NoError(t, err)
		require.Equal(t, ForgetResult{Changed: true, Kept: 1}, result)
		result, err = authority.ForgetMember(t.Context(), dropped.host.ID(), ForgetOptions{})
		require.NoError(t, err)
		require.Equal(t, ForgetResult{Changed: true, Removed: 1}, result)
		c.settle()
		require.Equal(t, []string{"kept"}, reader.listKeys(t, ListOptions{}))
		require.Len(t, changes(), 2)

		authority.revoke(t, kept)
		c.settle()
		require.Empty(t, reader.listKeys(t, ListOptions{}))
		require.Len(t, changes(), 3)
		require.Equal(t, CauseAccess, changes()[2].Cause)
		require.Equal(t, kept.host.ID(), changes()[2].New.Author)
	})
}

func TestNothingIsForgottenUnlessAllKeysCanBeKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		authority, members := newCluster(t).admitted(1)
		writer := members[0]
		_, err := authority.EditAccess(t.Context(), func(a *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
			return a.AllowWrite(writer.self, "app/"), nil
		})
		require.NoError(t, err)
		writer.set(t, "app/color", "teal")
		writer.set(t, "open", "v")
		require.NoError(t, writer.Leave(t.Context()))
		writer.kill()

		_, err = authority.ForgetMember(t.Context(), writer.host.ID(), ForgetOptions{KeepKeys: true})
		var refused *CannotKeepError
		require.ErrorAs(t, err, &refused)
		require.Equal(t, CannotKeepError{Topic: "main", Keys: 1}, *refused)
		require.Equal(t, "teal", authority.get(t, "app/color"))
		require.Zero(t, authority.count(CountKeep, "adopted"))
	})
}
