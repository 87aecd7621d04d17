package docs_test

import (
	"context"
	"encoding/hex"
	"fmt"
	"maps"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/marcopolo/simnet"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/gossipstate/wire/pb"
	"github.com/p2pnode/p2pnode/testnet/quicnet"
)

const subscriberProtocol = "../gossipstate/SUBSCRIBER.md"

func TestExamplesOfTheSubscriberProtocolAreCorrect(t *testing.T) {
	page := read(t, subscriberProtocol)
	root := specRoot([]*pb.Entry{
		{Key: []byte("color"), Value: []byte("teal"), Version: 1, Clock: 1, ContentType: []byte("text/plain"), Written: 1_760_000_000_000},
		{Key: []byte("size"), Value: []byte("42"), Version: 2, Clock: 1},
		{Key: []byte("shape"), Version: 3, Clock: 2, Tombstone: true},
	}, 0)
	require.True(t, strings.Contains(page, hex.EncodeToString(root)), "the page lacks the root %x", root)

	c, err := newSpecClient(nil, regexp.MustCompile(`(?m)^p2plink1_\S+`).FindString(page))
	require.NoError(t, err)
	require.Equal(t, "test prices [/ip4/192.0.2.1/tcp/4747]", fmt.Sprint(c.network, " ", c.topic, " ", c.member.Addrs))
	require.Len(t, c.authorities, 1)
}

// The client runs on a stock host with a secp256k1 key, and is connected only to the second node.
func TestSubscriberRecipeReadsAnOpenAnUnlistedAndAPrivateNetwork(t *testing.T) {
	for name, start := range map[string]func(*testing.T) *simulation{"open": simulate, "unlisted": simulateUnlisted, "feed": simulateFeed} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := start(t)
				link := invite.Link{Network: "example", Topic: "main", Peers: []peer.AddrInfo{*host.InfoFromHost(n.hosts[1])}}
				if name == "feed" {
					link.Authorities = []peer.ID{n.hosts[0].ID()}
				} else {
					link.Key = new(exampleSecret.ForTopic("main"))
				}
				h, _ := n.host(crypto.Secp256k1)
				c, err := newSpecClient(h, link.String())
				require.NoError(t, err)
				requireSameKeys := func() {
					t.Helper()
					time.Sleep(15 * time.Second) // the writes reach the second node
					require.NoError(t, c.fetchAll(t.Context()))
					got := c.keys()
					require.True(t, maps.Equal(n.want, got), "the client has %d keys, and the nodes have %d", len(got), len(n.want))
				}

				n.set(0, "color", "red")
				n.set(0, "shape", "round")
				requireSameKeys()

				n.set(1, "color", "blue")
				_, err = n.topics[1].Delete(t.Context(), "shape", replica.WriteOptions{})
				require.NoError(t, err)
				delete(n.want, "shape")
				requireSameKeys()

				n.setMany(10_000)
				requireSameKeys()
				require.NotZero(t, c.resumed)
			})
		})
	}
}

func TestStockApplicationSubscribesWithTheLinesOfThePage(t *testing.T) {
	snippets := goSnippet.FindAllStringSubmatch(read(t, subscriberProtocol), -1)
	require.Len(t, snippets, 1)
	requireSnippetsIn(t, read(t, "subscriber_client_test.go"), snippets)
	synctest.Test(t, func(t *testing.T) {
		n, out := simulateUnlisted(t), new(output)
		h, ps := n.host(crypto.Secp256k1)
		n.run(func(ctx context.Context) error { return readRumors(ctx, ps, "example", out) })
		member, key, wrong := *host.InfoFromHost(n.hosts[1]), exampleSecret.ForTopic("main"), exampleSecret.ForTopic("other")
		require.Error(t, connect(t.Context(), h, member, "example", wrong[:]))
		for _, name := range []string{"first", "after-a-redial"} {
			require.NoError(t, h.Network().ClosePeer(member.ID))
			time.Sleep(time.Minute)
			require.NoError(t, connect(t.Context(), h, member, "example", key[:]))
			time.Sleep(3 * time.Second)
			n.set(0, name, "1")
			time.Sleep(time.Second)
			got, _ := out.parse(t)
			require.Contains(t, got, name)
		}
	})
}

// setMany writes count keys of 100 bytes on the first node.
func (n *simulation) setMany(count int) {
	var batch []gossipstate.Mutation
	for i := range count {
		key, value := fmt.Sprint("many/", i), fmt.Sprintf("%0100d", i)
		n.want[key] = value
		if batch = append(batch, gossipstate.Mutation{Key: key, Value: []byte(value)}); len(batch) == 1000 || i == count-1 {
			_, err := n.topics[0].Write(n.t.Context(), batch...)
			require.NoError(n.t, err)
			batch = nil
		}
	}
}

// simulateFeed is like simulate, but the first node is the authority of a private network that publishes the topic.
func simulateFeed(t *testing.T) *simulation {
	n := &simulation{t: t, want: map[string]string{}, net: quicnet.New(t, simnet.StaticLatency(5*time.Millisecond))}
	var replicas []*replica.Replica
	for i := range 2 {
		key, _, err := crypto.GenerateEd25519Key(nil)
		require.NoError(t, err)
		h := n.net.Host(fmt.Sprint("1.0.0.", i+1), 0, libp2p.Identity(key))
		t.Cleanup(func() { h.Close() })
		n.hosts = append(n.hosts, h)
		cfg := replica.DefaultConfig("example")
		cfg.FirstSync = 0
		cfg.Gate, err = replica.NewGate(n.hosts[0].ID())
		require.NoError(t, err)
		ps, err := pubsub.NewGossipSub(t.Context(), cfg.Gate.Guard(h))
		require.NoError(t, err)
		r, err := replica.New(h, ps, cfg)
		require.NoError(t, err)
		n.run(r.Run)
		topic, err := r.Topic("main")
		require.NoError(t, err)
		replicas, n.topics = append(replicas, r), append(n.topics, topic)
	}
	_, err := replicas[0].EditAccess(t.Context(), func(a *gossipstate.Access, _ wire.ID) ([]gossipstate.Mutation, error) {
		publish, err := a.Publish("main")
		return append(publish, a.Grant(wire.ID([]byte(n.hosts[1].ID())[6:]), gossipstate.RoleMember)...), err
	})
	require.NoError(t, err)
	require.NoError(t, n.hosts[1].Connect(t.Context(), *host.InfoFromHost(n.hosts[0])))
	return n
}
