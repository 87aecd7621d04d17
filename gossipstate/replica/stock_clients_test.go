package replica

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/record"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

func TestAFollowerMayHaveAnyTypeOfKey(t *testing.T) {
	for name, keyType := range map[string]int{"RSA": crypto.RSA, "secp256k1": crypto.Secp256k1, "ECDSA": crypto.ECDSA} {
		key, _, err := crypto.GenerateKeyPairWithReader(keyType, 2048, testseed.Reader(t))
		require.NoError(t, err)
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				a, large := c.start(), strings.Repeat("x", 65_000)
				for i := range 6 { // a snapshot of several parts
					a.set(t, fmt.Sprint("before", i), large)
				}
				follower := c.start(asFollower(), withKey(key))
				c.connect(follower, a)
				within(t, 5*time.Second, "it has the snapshot", func() bool { return follower.get(t, "before5") == large })
				time.Sleep(time.Minute)
				require.Zero(t, follower.count(CountSync, "failed")+a.count(CountSync, "failed")+a.count(CountSync, "refused"))
				a.set(t, "after", large)
				within(t, time.Second, "it pulls what a rumor announces", func() bool { return follower.get(t, "after") == large })

				a.kill()
				b := c.start()
				c.connect(b, follower)
				within(t, 30*time.Second, "it serves its state", func() bool { return b.get(t, "before0") == large })
				_, err := New(follower.host, follower.pubsub, DefaultConfig("other"))
				require.ErrorContains(t, err, "Ed25519", "it cannot write")
			})
		})
	}
}

// Each topic that an application joins after it has connected is announced in an RPC of its own.
func TestTheInspectorDoesNotCountTheTopicsOfAnApp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, inspector := newCluster(t), new(Inspector)
		n := c.start(withConfig(func(cfg *Config) { cfg.Inspector = inspector }), func(s *nodeSetup) {
			s.options = append(s.options, pubsub.WithAppSpecificRpcInspector(inspector.Inspect))
		})
		app := c.app()
		c.dial(app.host, n.host)
		require.NoError(t, inspector.Inspect(app.host.ID(), &pubsub.RPC{})) // the limits apply from the first use on
		time.Sleep(5 * time.Second)
		var topics []string
		for i := range 256 {
			topics = append(topics, fmt.Sprint("app-", i))
		}
		topics = append(topics, GossipTopic("test", "main"))
		for _, name := range topics {
			topic, err := app.pubsub.Join(name)
			require.NoError(t, err)
			_, err = topic.Subscribe()
			require.NoError(t, err)
			c.settle()
		}
		time.Sleep(5 * time.Second)
		for _, name := range topics {
			require.True(t, slices.Contains(n.pubsub.ListPeers(name), app.host.ID()), name)
		}
	})
}

func TestAFollowerRedialsANodeThatDropsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, follower := c.start(), c.start(asFollower())
		c.connect(follower, a)
		for i := range 3 {
			time.Sleep(time.Minute)
			for _, conn := range a.host.Network().ConnsToPeer(follower.host.ID()) {
				require.NoError(t, conn.CloseWithError(network.ConnResourceLimitExceeded))
			}
			a.set(t, "round", fmt.Sprint(i))
			within(t, 5*time.Second, "it is back", func() bool { return follower.get(t, "round") == fmt.Sprint(i) })
		}
	})
}

func TestAFollowerMovesToAnotherMemberWhenItsNodeIsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, b, follower := c.start(), c.start(), c.start(asFollower())
		c.line(follower, a, b)
		b.awaitReady(t)
		envelope, err := record.Seal(peer.PeerRecordFromAddrInfo(*host.InfoFromHost(b.host)), b.key)
		require.NoError(t, err)
		addrs, err := envelope.Marshal()
		require.NoError(t, err)
		require.NoError(t, b.Describe(t.Context(), Description{Addrs: addrs}))
		within(t, 15*time.Second, "all agree", func() bool { return c.equal(a, b, follower) })
		a.kill()
		b.set(t, "color", "teal")
		within(t, 10*time.Second, "it follows b", func() bool { return follower.get(t, "color") == "teal" })
	})
}

// logLines is a log that several goroutines may use.
type logLines struct {
	mu sync.Mutex
	b  strings.Builder
}

func (l *logLines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *logLines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func TestARefusedFollowerIsToldWhyAndJoinsOnceGranted(t *testing.T) {
	for name, knowsAuthority := range map[string]bool{"default configuration": false, "with a gate": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, key, log := newCluster(t), newKey(t), new(logLines)
				authority := c.start(withKey(key), underAuthorities(key), withConfig(func(cfg *Config) { cfg.Logger = slog.New(slog.NewTextHandler(log, nil)) }))
				authority.set(t, "color", "teal")
				options := []nodeOption{asFollower()}
				if knowsAuthority {
					options = append(options, underAuthorities(key))
				}
				n := c.start(options...)
				n.reach(authority)
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				follower, grant := &Follower{n.Replica}, "p2pnode access grant "+n.host.ID().String()
				err := follower.AwaitSync(ctx)
				require.ErrorIs(t, err, ErrNotAdmitted)
				require.ErrorContains(t, err, grant)
				time.Sleep(3 * time.Minute)
				require.Contains(t, log.String(), grant)
				require.LessOrEqual(t, strings.Count(log.String(), grant), 5+3, "a burst, and then one a minute")

				authority.grant(t, n)
				if !knowsAuthority { // it would pass the state on to any peer
					time.Sleep(time.Minute)
					require.ErrorContains(t, follower.AwaitSync(t.Context()), "Config.Gate")
					require.Empty(t, n.get(t, "color"))
					n.kill()
					time.Sleep(8 * time.Second) // until the streams that wait at the gate have ended
					return
				}
				within(t, time.Minute, "it is admitted", func() bool { return follower.AwaitSync(t.Context()) == nil })
				require.Equal(t, "teal", n.get(t, "color"))
			})
		})
	}
}
