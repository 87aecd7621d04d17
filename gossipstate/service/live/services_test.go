package live

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/layer/layertest"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
)

var (
	web = service.Definition{Name: "web", Port: 80}
	db  = service.Definition{Name: "db", Port: 5432, CheckCommand: []string{"check"}, Interval: time.Second}
)

func attach(t *testing.T, n *layertest.Node, cfg Config) *Services {
	s, err := New(n.Replica, cfg)
	require.NoError(t, err)
	ctx := n.Context()
	go func() { assert.NoError(t, s.Run(ctx)) }()
	return s
}

// advertised gives a node an address, without which its instances are not healthy.
func advertised(cfg *replica.Config) { cfg.AdvertiseAddrs = true }

func alone(context.Context) error { return nil }

func passes(context.Context, service.Definition) error { return nil }

// statuses returns the catalog as "ID:STATUS ...", or its error.
func statuses(s *Services) string {
	c, err := s.Catalog()
	if err != nil {
		return err.Error()
	}
	return describe(c)
}

func describe(c *service.Catalog) string {
	var all []string
	for _, svc := range c.Services() {
		for _, i := range svc.Instances {
			all = append(all, i.ID+":"+i.Status())
		}
	}
	return strings.Join(all, " ")
}

func awaitStatuses(t *testing.T, s *Services, want string) {
	t.Helper()
	for end := time.Now().Add(time.Minute); statuses(s) != want && time.Now().Before(end); {
		time.Sleep(layertest.Latency)
	}
	require.Equal(t, want, statuses(s))
}

func TestCheckWritesOnlyWhenItsResultChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := layertest.New(t, 2, advertised)
		var failing atomic.Bool
		var runs atomic.Int64
		a := attach(t, c.Nodes[0], Config{Configured: []service.Definition{db}, RunCommand: func(context.Context, service.Definition) error {
			if n := runs.Add(1); failing.Load() {
				return fmt.Errorf("run %d failed", n)
			}
			return nil
		}})
		b := attach(t, c.Nodes[1], Config{})
		for _, status := range []string{"healthy", "failing", "healthy"} {
			failing.Store(status == "failing")
			awaitStatuses(t, b, "db:"+status)
			before, _ := a.topic.Digest(t.Context())
			runs.Store(0)
			require.NoError(t, a.Configure(t.Context(), []service.Definition{db}))
			time.Sleep(10 * time.Second)
			after, err := a.topic.Digest(t.Context())
			require.NoError(t, err)
			require.Equal(t, before, after)
			require.InDelta(t, 10, runs.Load(), 1)
		}
		require.NoError(t, a.Configure(t.Context(), nil))
		awaitStatuses(t, b, "")
		runs.Store(0)
		time.Sleep(5 * time.Second)
		require.Zero(t, runs.Load())
	})
}

func TestDeathReachesTheCatalogAtOnceAndARestartNeedsANewCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := layertest.New(t, 3, advertised)
		cfg := Config{Configured: []service.Definition{db}, RunCommand: passes}
		require.NoError(t, attach(t, c.Nodes[0], cfg).Register(t.Context(), web))
		b := attach(t, c.Nodes[1], Config{})
		awaitStatuses(t, b, "db:healthy web:healthy")
		c.Nodes[0].Stop()
		for e, err := range b.replica.FollowMembers(t.Context()) {
			if require.NoError(t, err); e.New.Status == "dead" {
				break
			}
		}
		synctest.Wait()
		require.Equal(t, "db:dead web:dead", statuses(b))

		c.Nodes[0].Restart(false)
		awaitStatuses(t, b, "db:pending web:healthy")
		attach(t, c.Nodes[0], cfg)
		awaitStatuses(t, b, "db:healthy web:healthy")
	})
}

func TestRegistrationsAndMaintenanceSurviveANewDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := layertest.New(t, 2, advertised)
		a := attach(t, c.Nodes[0], Config{Configured: []service.Definition{db, {Name: "old", Port: 1}}, RunCommand: passes})
		b := attach(t, c.Nodes[1], Config{})
		<-a.Synced()
		require.NoError(t, a.Register(t.Context(), web))
		require.NoError(t, a.SetMaintenance(t.Context(), "db", true, ""))
		awaitStatuses(t, b, "db:maintenance old:healthy web:healthy")
		c.Nodes[0].Restart(true)
		a = attach(t, c.Nodes[0], Config{Configured: []service.Definition{db}, RunCommand: passes})
		awaitStatuses(t, b, "db:maintenance web:healthy")
		awaitStatuses(t, a, "db:maintenance web:healthy")
	})
}

func TestRegistrationsOnBothSidesOfARevertSurvive(t *testing.T) {
	record := service.Record{}.Redefined(service.Definition{Name: "lost", Port: 1}.WithDefaults(), false)
	for name, c := range map[string]struct {
		lost []gossipstate.Mutation
		want string
	}{
		"a registration and a removal are lost": {
			lost: []gossipstate.Mutation{
				{Key: service.Prefix + "lost", Value: record.Encode()}, {Key: service.Prefix + "old", Delete: true},
			},
			want: "db:healthy lost:healthy web:healthy",
		},
		"only another key is lost": {lost: []gossipstate.Mutation{{Key: "key"}}, want: "db:healthy old:healthy web:healthy"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := layertest.New(t, 2, advertised)
				reverted, holder := cluster.Nodes[0], cluster.Nodes[1]
				a := attach(t, reverted, Config{Configured: []service.Definition{db}, RunCommand: passes})
				b := attach(t, holder, Config{})
				require.NoError(t, a.Register(t.Context(), service.Definition{Name: "old", Port: 1}))
				awaitStatuses(t, b, "db:healthy old:healthy")

				cluster.Partition(reverted)
				reverted.GiveLostWrites(holder, c.lost...)
				require.NoError(t, a.Register(t.Context(), web))
				cluster.Heal()
				layertest.Within(t, time.Minute, "the node merges", func() bool { return reverted.Reverts() == 1 })
				awaitStatuses(t, b, c.want)
				awaitStatuses(t, a, c.want)
			})
		})
	}
}

func TestFirstCatalogFollowsTheFirstSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := layertest.New(t, 1, advertised)
		a := attach(t, c.Nodes[0], Config{})
		require.NoError(t, a.Register(t.Context(), web))
		time.Sleep(time.Minute)
		_, err := a.Wait(t.Context(), 0)
		require.ErrorIs(t, err, ErrNotSynced)

		var sizes []int
		for catalog, err := range attach(t, c.Add(), Config{}).Watch(t.Context(), "web") {
			require.NoError(t, err)
			if sizes = append(sizes, len(catalog.Service("web").Healthy(""))); len(sizes) == 2 {
				break
			}
			require.NoError(t, a.Register(t.Context(), service.Definition{Name: "other", Port: 1}))
			time.AfterFunc(5*time.Second, func() { assert.NoError(t, a.Deregister(t.Context(), "web")) })
		}
		require.Equal(t, []int{1, 0}, sizes)
	})
}

func TestMaintenanceSwitchesAreIndependent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, a := t.Context(), attach(t, layertest.New(t, 1, advertised).Nodes[0], Config{AwaitSync: alone})
		<-a.Synced()
		require.NoError(t, a.SetMaintenance(ctx, "", false, ""))
		require.NoError(t, a.SetMaintenance(ctx, "", true, ""))
		require.NoError(t, a.Register(ctx, web))
		require.Equal(t, "web:maintenance", statuses(a))
		require.NoError(t, a.SetMaintenance(ctx, "web", true, "deploy"))
		require.NoError(t, a.SetMaintenance(ctx, "", false, ""))
		require.NoError(t, a.Register(ctx, web))
		require.Equal(t, "web:maintenance", statuses(a))
		require.NoError(t, a.SetMaintenance(ctx, "web", false, ""))
		require.Equal(t, "web:healthy", statuses(a))
		require.ErrorIs(t, a.SetMaintenance(ctx, "db", true, ""), ErrNotRegistered)
	})
}

func TestCommandsAndMalformedRecordsAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := attach(t, layertest.New(t, 1, advertised).Nodes[0], Config{AwaitSync: alone})
		require.ErrorContains(t, a.Register(t.Context(), db), "only the node's configuration")
		for id, value := range map[string]string{
			"a": `{`, "b": `{"name":"<b>","port":1}`, "c/d": `{"name":"c","port":1}`, "good": `{"name":"e","port":1,"later":true}`,
		} {
			_, err := a.topic.Set(t.Context(), service.Prefix+id, []byte(value), replica.WriteOptions{})
			require.NoError(t, err)
		}
		synctest.Wait()
		require.Equal(t, "good:healthy", statuses(a))
	})
}

func TestConfigurationBeyondTheQuotaIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := layertest.New(t, 1, advertised, func(cfg *replica.Config) { cfg.LargeState = false }).Nodes[0]
		many := slices.Repeat([]service.Definition{{Name: "web", Port: 80, Tags: []string{strings.Repeat("x", 4000)}}}, 300)
		for i := range many {
			many[i].ID = fmt.Sprint(i)
		}
		a := attach(t, n, Config{AwaitSync: alone, Configured: many})
		<-a.Synced()
		require.ErrorAs(t, a.Unpublished(), new(*gossipstate.QuotaError))
		require.NoError(t, a.Configure(t.Context(), many[:1]))
		require.NoError(t, a.Unpublished())
		require.Equal(t, "0:healthy", statuses(a))
	})
}

func TestWriteRulesDecideWhoMayOfferAName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key, _, err := crypto.GenerateEd25519Key(rand.Reader)
		require.NoError(t, err)
		id, _ := peer.IDFromPrivateKey(key)
		self, _ := replica.OwnerOf(id)
		n := layertest.New(t, 0).AddWithKey(key, advertised, func(cfg *replica.Config) { cfg.Gate, _ = replica.NewGate(id) })
		a := attach(t, n, Config{AwaitSync: alone, Configured: []service.Definition{{Name: "web2", Port: 1}}})
		allow := func(writer gossipstate.ID, name, want string) {
			_, err := n.EditAccess(t.Context(), func(list *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
				return list.AllowWrite(writer, service.Prefix+name), nil
			})
			require.NoError(t, err)
			awaitStatuses(t, a, want)
		}
		require.NoError(t, a.Register(t.Context(), web))
		allow(gossipstate.ID{1}, "web", "web2:healthy")
		require.ErrorIs(t, a.Register(t.Context(), service.Definition{Name: "web", ID: "other", Port: 1}), ErrNotAllowed)
		allow(gossipstate.ID{1}, "", "")
		allow(self, "web", "web:healthy")
		require.ErrorContains(t, a.Unpublished(), "web2")
	})
}

func TestRevokedNodeHasNoCatalogUntilItIsGrantedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rootKey, _, _ := crypto.GenerateEd25519Key(rand.Reader)
		key, _, _ := crypto.GenerateEd25519Key(rand.Reader)
		root, _ := peer.IDFromPrivateKey(rootKey)
		id, _ := peer.IDFromPrivateKey(key)
		member, _ := replica.OwnerOf(id)
		gated := func(cfg *replica.Config) { cfg.Gate, _ = replica.NewGate(root) }
		c := layertest.New(t, 0)
		authority := c.AddWithKey(rootKey, advertised, gated)
		admit := func(admitted bool) {
			_, err := authority.EditAccess(t.Context(), func(list *gossipstate.Access, by gossipstate.ID) ([]gossipstate.Mutation, error) {
				if admitted {
					return list.Grant(member, gossipstate.RoleMember), nil
				}
				return list.Revoke(by, member)
			})
			require.NoError(t, err)
		}
		admit(true)
		a, b := attach(t, authority, Config{}), attach(t, c.AddWithKey(key, advertised, gated), Config{Configured: []service.Definition{web}})
		awaitStatuses(t, a, "web:healthy")
		watched := make(chan error, 1)
		go func() {
			for catalog, err := range b.Watch(t.Context(), "api") {
				if err != nil || len(catalog.Service("api").Instances) > 0 {
					watched <- err
					return
				}
			}
		}()

		admit(false)
		awaitStatuses(t, a, "")
		time.Sleep(time.Minute)
		// A node's discovery would redial, and so learn of the refusal.
		_ = c.Nodes[1].Host().Connect(t.Context(), peer.AddrInfo{ID: root, Addrs: authority.Host().Addrs()})
		awaitStatuses(t, b, errNoMember.Error())
		require.NoError(t, a.Register(t.Context(), service.Definition{Name: "api", Port: 1}))

		admit(true)
		c.Heal()
		awaitStatuses(t, b, "api:healthy web:healthy")
		require.NoError(t, <-watched, "a watch outlasts the revocation")
	})
}

func TestBulkChangesReachTheCatalogAtomically(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := attach(t, layertest.New(t, 1, advertised).Nodes[0], Config{AwaitSync: alone})
		<-a.Synced()
		for round, size := range []int{2, 2100, 2100, 1, 1} { // the third overflows the trackers' queues
			all := slices.Repeat([]service.Definition{web}, size)
			for i := range all {
				all[i].ID = fmt.Sprint(round, "-", i)
			}
			synctest.Wait()
			before, _ := a.Catalog()
			require.NoError(t, a.Configure(t.Context(), all))
			require.NoError(t, a.Unpublished())
			after, _ := a.Catalog()
			require.Equal(t, before.Index()+1, after.Index())
			require.Equal(t, size, len(after.Service("web").Instances))
			require.Equal(t, all[0].ID, after.Service("web").Instances[0].ID)
		}
	})
}
