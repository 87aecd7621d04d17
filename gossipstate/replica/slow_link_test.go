package replica

import (
	"bytes"
	"compress/flate"
	"crypto/rand"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	slowBits    = 256_000
	largeValues = 80
	largeBytes  = largeValues * 10_000
	oneTransfer = largeBytes * 8 * time.Second / slowBits
)

func randomValue(int) []byte {
	value := make([]byte, largeBytes/largeValues)
	rand.Read(value)
	return value
}

func jsonValue(i int) (value []byte) {
	for len(value) < largeBytes/largeValues {
		value = fmt.Appendf(value, `{"id":%q,"host":"web-%d.example.org","port":%d,"healthy":true},`, rand.Text()[:12], i, len(value))
	}
	return value
}

func (n *node) writeLarge(t *testing.T, value func(int) []byte) {
	var mutations []gossipstate.Mutation
	for i := range largeValues {
		mutations = append(mutations, gossipstate.Mutation{Key: fmt.Sprint("large/", i), Value: value(i)})
	}
	var err error
	n.inLoop(t, func(l *loop) { _, err = l.holder.Commit(l.topics["main"].Topic, mutations, time.Now()) })
	require.NoError(t, err)
}

// joinAll starts a node, and connects it to peers.
func (c *cluster) joinAll(peers []*node, options ...nodeOption) *node {
	n := c.start(options...)
	for _, p := range peers {
		c.connect(n, p)
	}
	return n
}

// threeServers starts three nodes. Later ones get slow links.
func threeServers(t *testing.T) (c *cluster, servers []*node) {
	c = newCluster(t)
	for range 3 {
		servers = append(servers, c.joinAll(servers))
	}
	c.bitsPerSecond = slowBits
	return c, servers
}

func TestFirstSyncOverASlowLink(t *testing.T) {
	for name, test := range map[string]struct {
		value   func(int) []byte
		options []nodeOption
		share   float64 // of the state's size that may cross the link
	}{
		"member":   {randomValue, nil, 1.2},
		"follower": {randomValue, []nodeOption{asFollower()}, 1.2},
		"JSON":     {jsonValue, nil, 0.5},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, servers := threeServers(t)
				servers[0].writeLarge(t, test.value)
				within(t, time.Minute, "the servers agree", func() bool { return c.equal(servers...) })
				start, edge := time.Now(), c.joinAll(servers, test.options...)
				within(t, 2*oneTransfer, "the keys arrive", func() bool { return len(edge.get(t, "large/0")) > 1000 })
				t.Logf("%.2f times the size divided by the rate", float64(time.Since(start))/float64(oneTransfer))
				require.Less(t, float64(edge.count(CountSyncBytes, "in")), test.share*largeBytes)
			})
		})
	}
}

func TestLargeWriteOverASlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, servers := threeServers(t)
		edge := c.joinAll(servers)
		all := append(servers, edge)
		within(t, time.Minute, "all agree", func() bool { return c.equal(all...) })
		edge.writeLarge(t, randomValue)
		within(t, 2*oneTransfer, "the keys arrive", func() bool {
			require.Equal(t, "alive", servers[0].status(t, edge))
			return c.equal(all...)
		})
		sent := float64(edge.count(CountSyncBytes, "out")) / largeBytes
		t.Logf("%.2f times the size", sent)
		require.Less(t, sent, 1.4)
		links, err := edge.SlowLinks(t.Context())
		require.NoError(t, err)
		require.NotEmpty(t, links)
		require.True(t, links[0].Sending)
	})
}

func TestBackupReadsATopicOverASlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, servers := threeServers(t)
		servers[0].writeLarge(t, randomValue)
		within(t, time.Minute, "the servers agree", func() bool { return c.equal(servers...) })
		edge := c.joinAll(servers, withConfig(func(cfg *Config) { cfg.Topics = []string{"other"} }))
		require.NoError(t, edge.AwaitSync(t.Context()))
		saved, err := edge.Backup(t.Context(), func(*Snapshot) error { return nil })
		require.NoError(t, err)
		require.Contains(t, saved, SavedTopic{Name: "main", Keys: largeValues})
	})
}

func TestInvalidPacedFramesEndTheSession(t *testing.T) {
	compressed := func(plain []byte) []byte {
		out := bytes.NewBuffer([]byte{1})
		w, _ := flate.NewWriter(out, flate.BestSpeed)
		_, _ = w.Write(plain)
		require.NoError(t, w.Close())
		return out.Bytes()
	}
	for name, test := range map[string]struct {
		frame  []byte
		reason string
	}{
		"early acknowledgement": {nil, "malformed"},
		"not deflate":           {[]byte{1, 0xff, 0xff}, "malformed"},
		"no update":             {compressed(wire.MarshalSyncFrame(&wire.SyncFrame{Wants: &wire.SyncWants{Topic: "main"}})), "malformed"},
		"too large":             {compressed(make([]byte, 2*wire.MaxFrame)), "too_large"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := besiege(t)
				stream := s.p.stream(s.n, "sync")
				stream.send(&wire.SyncFrame{Hello: &wire.SyncHello{Paced: true}})
				require.True(t, stream.receive().Hello.Paced)
				stream.sendBytes(test.frame)
				within(t, time.Second, "it is counted", func() bool { return s.n.count(CountDropped, test.reason) == 1 })
				s.withstood(t)
			})
		})
	}
}
