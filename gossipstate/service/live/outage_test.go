package live

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/layer/layertest"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
)

func trusting(cfg *replica.Config) { cfg.Liveness.Trusting = true }

func isStale(t *testing.T, s *Services) bool {
	c, err := s.Catalog()
	require.NoError(t, err)
	return !c.StaleSince().IsZero()
}

func TestCutOffNodesKeepTheLastStatuses(t *testing.T) {
	for _, size := range []struct{ all, cut int }{{3, 1}, {9, 3}} {
		t.Run(fmt.Sprint(size.cut, " of ", size.all), func(t *testing.T) {
			if testing.Short() && size.all > 3 {
				t.Skip("large")
			}
			synctest.Test(t, func(t *testing.T) {
				c := layertest.New(t, size.all, advertised, trusting)
				var all []*Services
				for _, n := range c.Nodes {
					all = append(all, attach(t, n, Config{StaleFor: time.Hour, Configured: []service.Definition{web}}))
				}
				dead := func(s *Services) int { return strings.Count(statuses(s), "dead") }
				time.Sleep(10 * time.Second)
				c.Nodes[size.all-1].Stop()
				layertest.Within(t, time.Minute, "a single death counts", func() bool { return dead(all[0]) == 1 })
				time.Sleep(5 * time.Second)

				want, seen := statuses(all[0]), history(t, all[0])
				c.Partition(append([]*layertest.Node{c.Follow(c.Nodes[0])}, c.Nodes[:size.cut]...)...)
				time.Sleep(90 * time.Second)
				require.True(t, isStale(t, all[0]))
				if size.all > 3 {
					require.Equal(t, size.cut+1, dead(all[size.cut]), "the majority keeps nothing")
				}
				require.Equal(t, []string{want}, seen())
				c.Heal()
				time.Sleep(2 * outageLinger)
				require.False(t, isStale(t, all[0]))
				require.Equal(t, []string{want}, seen())
			})
		})
	}
}

func TestOutageModeMasksOnlySilentMembersAndEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failing atomic.Bool
		c := layertest.New(t, 5, advertised, trusting)
		proxy := attach(t, c.Nodes[0], Config{StaleFor: time.Minute})
		attach(t, c.Nodes[1], switchable(&failing))
		attach(t, c.Nodes[2], Config{Configured: []service.Definition{web}})
		time.Sleep(10 * time.Second)
		c.Partition(c.Nodes[:2]...)
		time.Sleep(30 * time.Second)
		require.Equal(t, "db:healthy web:healthy", statuses(proxy))

		failing.Store(true)
		time.Sleep(3 * time.Second)
		require.Equal(t, "db:failing web:healthy", statuses(proxy))
		_ = c.Nodes[1].Leave(t.Context()) // the other side cannot confirm it
		synctest.Wait()
		require.Equal(t, "db:left web:healthy", statuses(proxy))
		time.Sleep(40 * time.Second)
		require.Equal(t, "db:left web:dead", statuses(proxy))
	})
}

func TestOutageCoversARestartOnTheOtherSide(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cfg := layertest.New(t, 4, advertised, trusting), switchable(new(atomic.Bool))
		proxy, a := attach(t, c.Nodes[0], Config{StaleFor: time.Hour}), attach(t, c.Nodes[1], cfg)
		time.Sleep(10 * time.Second)
		seen := history(t, proxy)
		require.NoError(t, a.AnnounceRestart(t.Context()))
		require.NoError(t, c.Nodes[1].Leave(t.Context()))
		c.Partition(c.Nodes[0])
		c.Nodes[1].Restart(false)
		attach(t, c.Nodes[1], cfg)
		time.Sleep(2 * restartWindow)
		c.Heal()
		time.Sleep(2 * outageLinger)
		require.Equal(t, []string{"db:healthy"}, seen())
	})
}

func TestOutageModeBeginsWhenFewMembersAccuseMany(t *testing.T) {
	now := time.Now()
	sixDeaths := func(accusers int, refuses bool) []replica.Member {
		members := []replica.Member{{ID: "0", Self: true}}
		for i := range 6 {
			m := replica.Member{Status: "dead", Since: now, Heard: now.Add(-5 * time.Second), Refuses: refuses}
			for k := range 3 {
				m.Accusers = append(m.Accusers, peer.ID(fmt.Sprint((3*i+k)%accusers)))
			}
			members = append(members, m)
		}
		return members
	}
	require.False(t, outage{}.next(false, sixDeaths(12, false), now).active(), "a rack has failed")
	require.False(t, outage{}.next(false, sixDeaths(3, true), now).active(), "processes have crashed")

	members := sixDeaths(3, false)
	u := outage{}.next(false, members, now)
	require.True(t, u.hides(&owner{member: members[1]}))
	require.False(t, u.hides(&owner{member: sixDeaths(3, true)[1]}), "a refused connection counts")
	require.False(t, u.next(false, members, now.Add(recentLoss)).active(), "the topic was never cut off")
}
