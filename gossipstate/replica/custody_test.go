package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// custodian is a node of a trusted network that keeps its identity and its disk. It forgets owners and tombstones after a minute.
type custodian struct {
	*node
	c       *cluster
	options []nodeOption
}

func (c *cluster) custodian(options ...nodeOption) *custodian {
	trusting := withConfig(func(cfg *Config) { cfg.Liveness.Trusting, cfg.TombstoneTTL = true, time.Minute })
	base := []nodeOption{withKey(newKey(c.t)), withStore(openStore(c.t, c.t.TempDir())), forgettingSoon(), trusting}
	return &custodian{c: c, options: append(base, options...)}
}

// boot starts the node and gives it time to sync with peers.
func (m *custodian) boot(peers ...*custodian) *custodian {
	m.node = m.c.start(m.options...)
	for _, p := range peers {
		m.reach(p.node)
	}
	m.awaitReady(m.t)
	time.Sleep(3 * time.Second)
	return m
}

func (m *custodian) shutDown() {
	require.NoError(m.t, m.Leave(m.t.Context()))
	m.kill()
}

func (m *custodian) remove(key string) {
	_, err := m.topic(m.t).Delete(m.t.Context(), key, WriteOptions{})
	require.NoError(m.t, err)
}

func onlyOnTopic(name string) nodeOption {
	return withConfig(func(cfg *Config) { cfg.Topics = []string{name} })
}

// pastForgetting is longer than a custodian takes to forget an owner.
const pastForgetting = 70 * time.Second

func TestCustodyKeepsUnadoptedKeysOnAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		holder := c.custodian(withoutKeeping()).boot()
		outsider, writer := c.custodian(onlyOnTopic("other")).boot(holder), c.custodian().boot(holder)
		writer.set(t, "k", "v")
		writer.shutDown()
		time.Sleep(pastForgetting)
		require.Equal(t, "left", outsider.status(t, writer.node))
		require.Zero(t, outsider.count(CountForget, "forgotten"))
		unadopted, err := holder.Unadopted(t.Context())
		require.NoError(t, err)
		require.Equal(t, []Unadopted{{Topic: "main", Member: writer.host.ID(), Keys: 1, Retained: true}}, unadopted)

		holder.shutDown()
		time.Sleep(pastForgetting)
		require.Empty(t, outsider.status(t, writer.node), "no holder is left to need it")
		require.Equal(t, "v", holder.boot(outsider).get(t, "k"))
		follower := c.start(asFollower(), forgettingSoon())
		c.connect(follower, holder.node)
		newcomer := c.custodian().boot(holder)
		within(t, 15*time.Second, "the outsider lists the writer again", func() bool { return outsider.status(t, writer.node) == "left" })
		c.settle()
		require.Equal(t, "v", follower.get(t, "k"))

		time.Sleep(pastForgetting)
		require.EqualValues(t, 1, newcomer.count(CountKeep, "adopted"))
		requireStatus(t, "", writer.node, holder.node, outsider.node, newcomer.node)
		require.Equal(t, "v", holder.get(t, "k"))
	})
}

func TestCustodyDoesNotCountOwnDowntime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		n := c.custodian().boot()
		writer := c.custodian().boot(n)
		writer.set(t, "k", "v")
		writer.set(t, "~/own", "v")
		writer.shutDown()
		for range 2 {
			n.kill()
			time.Sleep(100 * time.Hour)
			n.boot()
			time.Sleep(15 * time.Second)
			require.Equal(t, []string{"k", "~/own"}, n.listKeys(t, ListOptions{}))
		}
		time.Sleep(35 * time.Second) // the three runs together exceed a minute
		require.Equal(t, []string{"k"}, n.listKeys(t, ListOptions{}))
	})
}

func TestCustodyBringsBackNoDeletedKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		n := c.custodian().boot()
		writer, stale := c.custodian().boot(n), c.custodian().boot(n)
		for _, key := range []string{"deleted", "deleted-offline", "kept"} {
			writer.set(t, key, "v")
		}
		writer.shutDown()
		time.Sleep(2 * time.Second)
		stale.shutDown()
		time.Sleep(pastForgetting)
		c.partition(func(index int) int { return index })
		writer.boot().set(t, "offline", "v")
		writer.remove("deleted-offline")
		writer.kill()
		c.partition(nil)
		n.remove("deleted")
		company := []*custodian{c.custodian().boot(n), c.custodian().boot(n)} // alone, n would keep the tombstone
		time.Sleep(pastForgetting)
		require.Equal(t, []string{"deleted-offline", "kept"}, n.listKeys(t, ListOptions{Tombstones: true}))
		for _, m := range company {
			m.shutDown()
		}

		c.connect(stale.boot().node, n.node) // it has started alone, and so asks to keep the writer
		within(t, 40*time.Second, "both agree", func() bool { return c.equal(n.node, stale.node) })
		c.settle()
		require.Equal(t, []string{"deleted-offline", "kept"}, stale.listKeys(t, ListOptions{}))

		writer.boot(n)
		require.Equal(t, []string{"kept", "offline"}, n.listKeys(t, ListOptions{}))
	})
}

func TestForgottenWriterThatStartsAloneBringsBackNoDeletedKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		n := c.custodian().boot()
		writer := c.custodian().boot(n)
		for _, key := range []string{"deleted", "deleted-offline", "kept", "set-again"} {
			writer.set(t, key, "old")
			writer.set(t, key, "old, with a higher clock")
		}
		writer.shutDown()
		time.Sleep(pastForgetting)
		n.remove("deleted")
		n.remove("set-again")
		time.Sleep(pastForgetting)
		n.set(t, "set-again", "new") // would be withdrawn if the old value returned even for a moment

		c.partition(func(index int) int { return index })
		writer.boot().set(t, "offline", "v")
		writer.remove("deleted-offline")
		c.partition(nil)
		time.Sleep(20 * time.Second)
		c.connect(writer.node, n.node)
		time.Sleep(20 * time.Second)
		for _, reader := range []*custodian{n, writer} {
			require.Equal(t, []string{"kept", "offline", "set-again"}, reader.listKeys(t, ListOptions{}))
			require.Equal(t, "new", reader.get(t, "set-again"))
		}
	})
}

func TestCustodySoleHolderReturnsWithItsKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		outsider := c.custodian(onlyOnTopic("other")).boot()
		writer := c.custodian().boot(outsider)
		writer.set(t, "k", "v")
		writer.shutDown()
		time.Sleep(pastForgetting)
		require.Equal(t, "v", writer.boot(outsider).get(t, "k"))
		require.EqualValues(t, 1, writer.count(CountForget, "told"))
	})
}

func TestTakeOverLeavesOutForgedCopiesAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, key := newCluster(t), newKey(t)
		authority := c.custodian(withKey(key), underAuthorities(key), withoutKeeping()).boot()
		writer, keeper := c.custodian(underAuthorities(key)).boot(), c.custodian(underAuthorities(key)).boot()
		authority.grant(t, writer.node, keeper.node)
		writer.reach(authority.node)
		keeper.reach(authority.node)
		time.Sleep(3 * time.Second)
		writer.set(t, "genuine", "v")
		writer.set(t, "altered", "v")
		writer.shutDown()
		time.Sleep(pastForgetting)
		require.Empty(t, authority.status(t, writer.node))

		keeper.set(t, "own", "v")
		keeper.inLoop(t, func(l *loop) {
			tt := l.topics["main"]
			ext, genuine := origin.Of(writer.self, &wire.Entry{Clock: 1}).Ext(origin.Source{}), tt.State.Get("genuine").Entry
			_, err := l.holder.Commit(tt.Topic, []gossipstate.Mutation{
				{Key: "altered", Value: []byte("forged"), Ext: ext, Clock: 1, Written: tt.State.Get("altered").Entry.Written},
				{Key: "invented", Value: []byte("forged"), Ext: ext, Written: 1},
				{Key: "genuine", Value: genuine.Value, Ext: ext, Clock: 2, Written: genuine.Written},
			}, time.Now())
			require.NoError(t, err)
		})
		keeper.shutDown()
		authority.kill()
		authority.options = append(authority.options, withConfig(func(cfg *Config) { cfg.Keep = true }))
		result, err := authority.boot().topic(t).TakeOver(t.Context(), keeper.host.ID(), TakeoverOptions{})
		require.NoError(t, err)
		require.Equal(t, []int{1, 3, 2, 1}, []int{result.Written, result.Kept, result.Unverified, result.Adopted})
		time.Sleep(pastForgetting) // automatic adoption leaves them out too
		authority.revoke(t, keeper.node)
		c.settle()
		require.Equal(t, []string{"genuine"}, authority.listKeys(t, ListOptions{}))
	})
}

func TestRefuseWritesEndsByItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t).start()
		require.NoError(t, n.RefuseWrites(t.Context(), time.Second))
		_, err := n.topic(t).Write(t.Context(), gossipstate.Mutation{Key: "k"})
		require.ErrorIs(t, err, ErrRetiring)
		time.Sleep(time.Second)
		n.set(t, "k", "v")
	})
}

func TestDefaultConfigKeepsSharedKeysThroughAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, defaults := newCluster(t), DefaultConfig("test")
		option := withConfig(func(cfg *Config) {
			cfg.Liveness.Trusting, cfg.TimeLimits, cfg.TombstoneTTL = defaults.Liveness.Trusting, defaults.TimeLimits, defaults.TombstoneTTL
		})
		reader := c.custodian(option).boot()
		writer := c.custodian(option).boot(reader)
		writer.set(t, "color", "teal")
		time.Sleep(3 * time.Second)
		writer.shutDown()
		time.Sleep(time.Second)
		reader.shutDown()
		time.Sleep(40 * time.Second)
		require.Equal(t, "teal", reader.boot().get(t, "color"))
		time.Sleep(2 * time.Minute)
		require.Equal(t, "teal", writer.boot(reader).get(t, "color"))
		require.Equal(t, "teal", reader.get(t, "color"))
	})
}
