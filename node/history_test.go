package node

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/history"
)

// instant returns a time that no change shares. It needs virtual time.
func instant() time.Time {
	time.Sleep(time.Second)
	defer time.Sleep(time.Second)
	return time.Now()
}

func (n *running) transact(t *testing.T, txn replica.Txn) {
	t.Helper()
	_, err := n.topic(t).Transact(t.Context(), txn)
	require.NoError(t, err)
}

func (n *running) revert(t *testing.T, to time.Time) Revert {
	t.Helper()
	r, err := n.PlanRevert(t.Context(), "", "app/", to)
	require.NoError(t, err)
	n.transact(t, r.Txn)
	return r
}

func (n *running) requireGap(t *testing.T, to time.Time, why history.Reason) {
	t.Helper()
	_, err := n.PlanRevert(t.Context(), "", "app/", to)
	requireCode(t, err, codeHistoryGap, ExitConflict)
	require.ErrorContains(t, err, why.Explain())
}

func (n *running) valuesUnder(t *testing.T, prefix string) map[string]string {
	t.Helper()
	values, err := n.topic(t).List(t.Context(), replica.ListOptions{Prefix: prefix})
	require.NoError(t, err)
	all := map[string]string{}
	for _, v := range values {
		all[v.Key] = string(v.Value)
	}
	return all
}

func TestRevertUndoesAPruneThatExceedsAWatchersQueueAfterARestart(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		cfg := net.config()
		n := net.start("11.0.0.1", cfg)
		var load replica.Txn
		for i := range 5000 {
			load.Set = append(load.Set, replica.TxnSet{Key: fmt.Sprint("app/", i), Value: fmt.Append(nil, i)})
		}
		n.transact(t, load)
		before, good := n.valuesUnder(t, "app/"), instant()
		n.transact(t, replica.Txn{Prune: "app/", Set: []replica.TxnSet{{Key: "app/1", Value: []byte("bad")}, {Key: "app/new"}}})
		n.set(t, "apple", "stays")
		require.NoError(t, n.stop())

		n = net.start("11.0.0.2", cfg)
		require.Equal(t, 5001, n.revert(t, good).Changes)
		require.Equal(t, before, n.valuesUnder(t, "app/"))
		n.awaitValue(t, "apple", "stays")
	})
}

func TestHistoryNamesARetiredWriterAndRevertDoesNotEnterDowntime(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		cfg := net.config()
		cfg.Network.Private = true
		n := net.start("11.0.0.1", cfg)
		invited := net.config()
		invited.Node.Name, invited.Network.Invite = "shop", n.newInvite(t)
		shop := net.start("11.0.1.1", invited)
		shop.set(t, "app/mode", "first")
		good := instant()
		require.NoError(t, n.stop())
		shop.set(t, "app/mode", "unseen")
		down := instant()
		shop.set(t, "app/mode", "last")
		n = net.start("11.0.0.2", cfg)
		n.awaitValue(t, "app/mode", "last")
		_, err := n.RemoveMember(deadline(t), shop.Info().ID, RemoveOptions{Mode: RemoveRetire})
		require.NoError(t, err)
		require.NoError(t, n.stop())

		n = net.start("11.0.0.3", cfg)
		h, err := n.KeyHistory(t.Context(), "", "app/mode", "", 0)
		require.NoError(t, err)
		require.Equal(t, []string{"shop last", "shop first"}, convert(h.Values, func(v history.Version) string {
			return v.Writer + " " + string(v.Value.Value)
		}))
		require.Equal(t, history.Stopped, h.Gaps[0].Reason)
		n.requireGap(t, down, history.Stopped)
		n.revert(t, good)
		n.awaitValue(t, "app/mode", "first")
	})
}

func TestNodeStartsAndRevertRefusesAfterTheHistoryHasMissedChanges(t *testing.T) {
	t.Parallel()
	segment := func(t *testing.T, cfg Config) string {
		files, err := filepath.Glob(filepath.Join(cfg.DataDir, history.Dir, "main", "*"))
		require.NoError(t, err)
		require.Len(t, files, 1)
		return files[0]
	}
	for name, interfere := range map[string]func(*testing.T, internet, Config){
		"damaged": func(t *testing.T, _ internet, cfg Config) {
			require.NoError(t, os.WriteFile(segment(t, cfg), []byte("rubbish and more rubbish"), 0o600))
		},
		"put back from a copy": func(t *testing.T, net internet, cfg Config) {
			saved, err := os.ReadFile(segment(t, cfg))
			require.NoError(t, err)
			n := net.start("11.0.0.2", cfg)
			n.set(t, "app/other", "unrecorded")
			require.NoError(t, n.stop())
			require.NoError(t, os.WriteFile(segment(t, cfg), saved, 0o600))
		},
		"switched off": func(t *testing.T, net internet, cfg Config) {
			cfg.State.HistorySize = 0
			n := net.start("11.0.0.2", cfg)
			_, err := n.PlanRevert(t.Context(), "", "app/", time.Now())
			requireCode(t, err, codeHistoryOff, ExitConflict)
			require.NoError(t, n.stop())
			require.NoDirExists(t, filepath.Join(cfg.DataDir, history.Dir))
		},
	} {
		t.Run(name, func(t *testing.T) {
			onInternet(t, func(t *testing.T, net internet) {
				cfg := net.config()
				n := net.start("11.0.0.1", cfg)
				before := instant()
				n.set(t, "app/mode", "good")
				require.NoError(t, n.stop())
				interfere(t, net, cfg)

				n = net.start("11.0.0.3", cfg)
				after := instant()
				n.set(t, "app/mode", "bad")
				n.requireGap(t, before, history.Unrecorded)
				n.revert(t, after)
				n.awaitValue(t, "app/mode", "good")
			})
		})
	}
}

func TestRevertKeepsExpiryAndFailsIfAKeyChangesAgain(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		n := net.start("11.0.0.1", net.config())
		ends := time.Now().Add(time.Hour)
		n.transact(t, replica.Txn{Set: []replica.TxnSet{
			{Key: "app/brief", TTL: 10 * time.Second}, {Key: "app/long", ContentType: "image/png", TTL: time.Hour}, {Key: "app/mode"},
		}})
		good := instant()
		n.transact(t, replica.Txn{Prune: "app/"})
		time.Sleep(10 * time.Second)

		stale, err := n.PlanRevert(t.Context(), "", "app/", good)
		require.NoError(t, err)
		n.set(t, "app/mode", "concurrent")
		_, err = n.topic(t).Transact(t.Context(), stale.Txn)
		require.ErrorAs(t, err, new(*replica.ConflictError))

		require.Equal(t, []string{"app/brief"}, n.revert(t, good).Skipped)
		long, err := n.topic(t).Get(t.Context(), "app/long", "")
		require.NoError(t, err)
		require.Equal(t, "image/png", long.ContentType)
		require.WithinDuration(t, ends, long.Expires, time.Second)
	})
}
