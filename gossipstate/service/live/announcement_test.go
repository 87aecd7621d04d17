package live

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/layer/layertest"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/gossipstate/store"
)

var worker = service.Definition{Name: "worker", Port: 1, CheckTTL: 5 * time.Minute}

// history returns a function that lists the distinct results of statuses from now on.
func history(t *testing.T, s *Services) func() []string {
	var mu sync.Mutex
	var all []string
	go func() {
		for c, err := range s.Watch(t.Context(), "") {
			if err == nil {
				mu.Lock()
				all = slices.Compact(append(all, describe(c)))
				mu.Unlock()
			}
		}
	}()
	synctest.Wait()
	return func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(all)
	}
}

// switchable returns the configuration of db, whose check fails while failing is set.
func switchable(failing *atomic.Bool) Config {
	return Config{Configured: []service.Definition{db}, RunCommand: func(context.Context, service.Definition) error {
		if failing.Load() {
			return errors.New("down")
		}
		return nil
	}}
}

func TestAnnouncedRestartKeepsEveryStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const want = "db:failing web:healthy worker:healthy"
		ctx, c := t.Context(), layertest.New(t, 3, advertised)
		n, cfg := c.Nodes[0], Config{Configured: []service.Definition{db, web}}
		a, b := attach(t, n, cfg), attach(t, c.Nodes[1], Config{})
		require.NoError(t, a.Register(ctx, worker))
		require.NoError(t, a.Renew(ctx, "worker", nil))
		awaitStatuses(t, b, want)
		seen := history(t, b)
		c.Nodes[2].Stop()
		time.Sleep(20 * time.Second)
		for range 2 {
			require.NoError(t, a.AnnounceRestart(ctx))
			require.NoError(t, n.Leave(ctx))
			n.Stop()
			time.Sleep(20 * time.Second)
			newcomer := attach(t, c.Add(advertised), Config{})
			<-newcomer.Synced()
			require.Equal(t, want, statuses(newcomer))
			n.Restart(false)
			time.Sleep(time.Second)
			a = attach(t, n, cfg)
			<-a.Synced()
		}
		require.Equal(t, []string{want}, seen())

		require.NoError(t, n.Leave(ctx))
		time.Sleep(100 * time.Millisecond)
		require.Equal(t, "db:left web:left worker:left", statuses(b), "the announcement does not cover a later stop")
	})
}

func TestAnnouncedRestartExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), layertest.New(t, 2, advertised)
		n, cfg := c.Nodes[0], Config{Configured: []service.Definition{worker}}
		a, b := attach(t, n, cfg), attach(t, c.Nodes[1], Config{})
		<-a.Synced()
		require.NoError(t, a.Renew(ctx, "worker", nil))
		awaitStatuses(t, b, "worker:healthy")
		require.NoError(t, a.AnnounceRestart(ctx))
		require.NoError(t, n.Leave(ctx))
		n.Stop()
		time.Sleep(restartWindow - 2*recheck)
		require.Equal(t, "worker:healthy", statuses(b))
		time.Sleep(3 * recheck)
		seen := history(t, b)
		n.Restart(false)
		attach(t, n, cfg)
		time.Sleep(10 * time.Second)
		require.Equal(t, []string{"worker:left", "worker:pending"}, seen())
	})
}

func TestFailureReachesOthersWithoutAWorkingStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var st *store.Store
		var failing atomic.Bool
		c := layertest.New(t, 1, advertised, func(cfg *replica.Config) { st = cfg.Store })
		a, b := attach(t, c.Nodes[0], switchable(&failing)), attach(t, c.Add(advertised), Config{})
		require.NoError(t, a.Register(t.Context(), worker))
		require.NoError(t, a.Renew(t.Context(), "worker", nil))
		awaitStatuses(t, b, "db:healthy worker:healthy")
		require.NoError(t, st.Close())
		for _, status := range []string{"failing", "healthy", "failing"} {
			failing.Store(status == "failing")
			time.Sleep(3 * time.Second)
			require.Equal(t, "db:"+status+" worker:healthy", statuses(b))
			require.Equal(t, statuses(b), statuses(a))
		}
		require.ErrorIs(t, a.Unpublished(), replica.ErrNotStored)

		failing.Store(false)
		c.Nodes[0].Restart(false)
		attach(t, c.Nodes[0], switchable(&failing))
		awaitStatuses(t, b, "db:healthy worker:pending")
		require.False(t, c.Nodes[0].RolledBack())
	})
}
