package replica

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-msgio/pbio"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
)

// asGuest runs the replica on a host that it does not own, as DefaultConfig does.
func asGuest() nodeOption {
	return func(s *nodeSetup) {
		s.cfg.OwnsHost = DefaultConfig("test").OwnsHost
		s.options = append(s.options, pubsub.WithFloodPublish(true), pubsub.WithMaxMessageSize(4<<20))
	}
}

// appTopic is a pubsub topic of the application.
type appTopic struct {
	*pubsub.Topic
	received atomic.Int64
}

func (n *node) joinAppTopic(t *testing.T, name string) *appTopic {
	topic, err := n.pubsub.Join(name)
	require.NoError(t, err)
	sub, err := topic.Subscribe()
	require.NoError(t, err)
	joined := &appTopic{Topic: topic}
	go func() {
		for m, err := sub.Next(t.Context()); err == nil; m, err = sub.Next(t.Context()) {
			if m.GetFrom() != n.host.ID() {
				joined.received.Add(1)
			}
		}
	}()
	return joined
}

// requireChat checks that a message of each side reaches the other.
func requireChat(t *testing.T, a, b *appTopic, text string) {
	t.Helper()
	for from, to := range map[*appTopic]*appTopic{a: b, b: a} {
		before := to.received.Load()
		require.NoError(t, from.Publish(t.Context(), []byte(text), pubsub.WithReadiness(pubsub.MinTopicSize(1))))
		within(t, 5*time.Second, "the application's message arrives", func() bool { return to.received.Load() > before })
	}
}

// requireRumor checks that a write reaches reader through gossipsub.
func requireRumor(t *testing.T, writer, reader *node) {
	t.Helper()
	within(t, time.Minute, "a write arrives at once, as a rumor", func() bool {
		before, value := reader.count(CountApplied, "rumor"), fmt.Sprint("secret ", time.Now())
		writer.set(t, "rumor", value)
		time.Sleep(500 * time.Millisecond)
		return reader.get(t, "rumor") == value && reader.count(CountApplied, "rumor") > before
	})
}

// eavesdrop connects a non-member to n that subscribes and grafts, and returns all that pubsub sends it. padding is the
// size of a message in the same RPC.
func (c *cluster) eavesdrop(n *node, id protocol.ID, padding int) *logLines {
	h, _ := c.newHost(newKey(c.t))
	c.t.Cleanup(func() { h.Close() })
	received := new(logLines)
	h.SetStreamHandler(id, func(s network.Stream) { _, _ = io.Copy(received, s) })
	c.dial(h, n.host)
	s, err := h.NewStream(context.Background(), n.host.ID(), id)
	require.NoError(c.t, err)
	rpc := &pubsubpb.RPC{Control: &pubsubpb.ControlMessage{}}
	rpc.Publish = []*pubsubpb.Message{{Topic: new("other"), Data: make([]byte, padding)}}
	for _, topic := range []string{GossipTopic("test", "main"), GossipTopic("test", "members"), "chat"} {
		rpc.Subscriptions = append(rpc.Subscriptions, &pubsubpb.RPC_SubOpts{Subscribe: new(true), Topicid: &topic})
		rpc.Control.Graft = append(rpc.Control.Graft, &pubsubpb.ControlGraft{TopicID: &topic})
	}
	require.NoError(c.t, pbio.NewDelimitedWriter(s).WriteMsg(rpc))
	return received
}

func TestGuestKeepsTheApplicationsPeersAndShowsThemNothing(t *testing.T) {
	for name, options := range map[string][]nodeOption{"member": nil, "follower": {asFollower()}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				authority, _ := c.admitted(1)
				guest, friend := c.start(append(options, asGuest(), underAuthorities(authority.key))...), c.app()
				ours, theirs := guest.joinAppTopic(t, "chat"), friend.joinAppTopic(t, "chat")
				plain := friend.joinAppTopic(t, GossipTopic("test", "main"))
				c.dial(friend.host, guest.host)
				conn := friend.host.Network().ConnsToPeer(guest.host.ID())[0]
				overheard := []*logLines{
					c.eavesdrop(guest, pubsub.GossipSubID_v11, 0),
					c.eavesdrop(guest, pubsub.FloodSubID, 0),
					c.eavesdrop(guest, pubsub.GossipSubID_v11, 2<<20), // too large for the inbound filter
				}
				stranger := c.start(asFollower())
				c.connect(stranger, guest)

				authority.grant(t, guest)
				guest.reach(authority)
				requireRumor(t, authority, guest)
				require.ErrorIs(t, (&Follower{stranger.Replica}).AwaitSync(t.Context()), ErrNotAdmitted)
				requireRumor(t, authority, guest)
				if !guest.follows {
					requireRumor(t, guest, authority)
				}
				time.Sleep(time.Minute) // longer than any timeout of the gate
				requireChat(t, ours, theirs, "hello")

				require.False(t, conn.IsClosed())
				require.Zero(t, plain.received.Load())
				require.NotContains(t, guest.topicPeers("main"), friend.host.ID(), "it would take a place in the mesh")
				require.Empty(t, stranger.get(t, "rumor"))
				for _, received := range overheard {
					within(t, time.Second, "it has the application's message", func() bool { return strings.Contains(received.String(), "hello") })
					require.NotContains(t, received.String(), "secret")
					require.NotContains(t, received.String(), "/p2pnode/")
				}

				// A stream that waits at the gate when the replica stops would outlive the test by up to 8 s.
				stranger.kill()
				within(t, time.Minute, "the non-member has disconnected", func() bool { return !guest.isConnected(stranger.host.ID()) })
			})
		})
	}
}

func TestGuestsAreGrantedAndRevokedOnOneConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, key := newCluster(t), newKey(t)
		authority := c.start(asGuest(), withKey(key), underAuthorities(key))
		guest := c.start(asGuest(), underAuthorities(key))
		a, b := authority.joinAppTopic(t, "chat"), guest.joinAppTopic(t, "chat")
		c.dial(guest.bare, authority.bare)
		conn := guest.host.Network().ConnsToPeer(authority.host.ID())[0]
		for range 2 {
			guest.awaitState(t, time.Minute, ContactNotAdmitted)
			authority.set(t, "rumor", "for members")
			time.Sleep(2 * time.Minute) // more exchanges than a connection may have at once
			requireChat(t, a, b, strings.Repeat("large ", 400_000))
			require.NotEqual(t, "for members", guest.get(t, "rumor"))
			guest.inLoop(t, func(l *loop) {
				require.Zero(t, l.view.Peers.Neighbours(func(p *policy.Peer) bool { return p.Stream.Greeted }))
			})

			authority.grant(t, guest)
			guest.awaitState(t, time.Minute, ContactCurrent)
			requireRumor(t, authority, guest)
			requireRumor(t, guest, authority)
			authority.revoke(t, guest)
		}
		require.False(t, conn.IsClosed())
	})
}

func TestGuestKeepsRumorsOffAnUnguardedPubsub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		authority, _ := c.admitted(0)
		guest := c.start(onHostOf(c.app()), asGuest(), underAuthorities(authority.key))
		authority.grant(t, guest)
		guest.reach(authority)
		guest.set(t, "color", "teal")
		c.agree(authority, guest)
		require.Empty(t, guest.pubsub.GetTopics())
	})
}

func TestOnePubsubCarriesTwoPrivateNetworks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		app := &node{key: newKey(t)}
		app.host, app.lose = c.newHost(app.key)
		t.Cleanup(func() { app.host.Close() })
		gates := map[*node]*Gate{}
		for _, name := range []string{"one", "two"} {
			key := newKey(t)
			authority := c.start(withNetwork(name), withKey(key), underAuthorities(key))
			gates[authority], _ = NewGate(authority.host.ID())
			app.host = gates[authority].Guard(app.host)
		}
		var err error
		app.pubsub, err = pubsub.NewGossipSub(t.Context(), app.host)
		require.NoError(t, err)
		for authority, gate := range gates {
			guest := c.start(onHostOf(app), asGuest(), withNetwork(authority.cfg.Network), withConfig(func(cfg *Config) { cfg.Gate = gate }))
			authority.grant(t, guest)
			c.dial(guest.bare, authority.host)
			requireRumor(t, authority, guest)
		}
		require.Empty(t, c.nodes[0].pubsub.ListPeers(GossipTopic("two", "main")))
		require.Empty(t, c.nodes[1].pubsub.ListPeers(GossipTopic("one", "main")))
	})
}
