package node

import (
	"slices"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/client"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/subscriber"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

// startRelayedFeed starts a private network of a relay and a member that is reachable only through it. Only the member
// holds the topic prices.
func startRelayedFeed(t *testing.T, configure func(relay *Config)) (relay, member *running, link invite.Link) {
	cfg := relaying(t)
	cfg.Network.Private = true
	configure(&cfg)
	relay = start(t, cfg)
	token, err := relay.CreateInvite(deadline(t), InviteOptions{})
	require.NoError(t, err)
	cfg = relayed(t, "member")
	cfg.Network.Invite, cfg.Network.Topics = token.Encode(), []string{"prices"}
	cfg.Network.StaticRelays, cfg.Network.HolePunching = []string{relay.address()}, false
	member = start(t, cfg)
	member.set(t, "tea", "3")
	require.Eventually(t, func() bool {
		done, err := relay.Publish(t.Context(), "prices")
		if err != nil || done.Link == "" {
			return false
		}
		link, err = invite.ParseLink(done.Link)
		return err == nil && member.gate.List().Publishes("prices")
	}, time.Minute, 20*time.Millisecond)
	for _, addr := range link.Peers[0].Addrs {
		require.True(t, addrs.IsCircuit(addr), addr)
	}
	return relay, member, link
}

func relayClient(t *testing.T) host.Host {
	h, err := libp2p.New(libp2p.NoListenAddrs, libp2p.EnableRelay())
	require.NoError(t, err)
	t.Cleanup(func() { h.Close() })
	return h
}

func TestReadersUseARelayThatLacksTheTopic(t *testing.T) {
	t.Parallel()
	relay, member, link := startRelayedFeed(t, func(*Config) {})
	topic, err := subscriber.Open(deadline(t), link.String(), subscriber.Config{})
	require.NoError(t, err)
	defer topic.Close()
	value, err := topic.Get(deadline(t), "tea", "")
	require.NoError(t, err)
	require.Equal(t, "3", string(value.Value))

	cfg := relayed(t, "reader")
	cfg.Network.Link = link.String()
	reader := start(t, cfg)
	reader.awaitValue(t, "tea", "3")
	member.set(t, "tea", "4")
	reader.awaitValue(t, "tea", "4")
	require.True(t, relay.gate.IsReader(reader.Info().ID))
}

func TestReadersByAKeyUseARelayThatLacksTheTopic(t *testing.T) {
	t.Parallel()
	relay := start(t, relaying(t))
	cfg := relayed(t, "member")
	cfg.Network.Bootstrap, cfg.Network.Topics = []string{relay.address()}, []string{"prices"}
	cfg.Network.StaticRelays, cfg.Network.HolePunching = []string{relay.address()}, false
	member := start(t, cfg)
	member.set(t, "tea", "3")
	var link invite.Link
	require.Eventually(t, func() bool {
		link, _ = relay.Link(t.Context(), "prices")
		return len(link.Peers) > 0
	}, time.Minute, 20*time.Millisecond)
	topic, err := subscriber.Open(deadline(t), link.String(), subscriber.Config{})
	require.NoError(t, err)
	defer topic.Close()
	require.Equal(t, "3", valueIn(t, topic.Reader, "tea"))

	cfg = relayed(t, "reader")
	cfg.Network.Link = link.String()
	start(t, cfg).awaitValue(t, "tea", "3")
}

func TestRelayAppliesTheLimitsOfReaders(t *testing.T) {
	t.Parallel()
	relay, _, link := startRelayedFeed(t, func(cfg *Config) { cfg.Network.MaxReaders = 1 })
	first, second := relayClient(t), relayClient(t)
	require.NoError(t, first.Connect(deadline(t), link.Peers[0]))
	require.ErrorContains(t, second.Connect(deadline(t), link.Peers[0]), "RESOURCE_LIMIT_EXCEEDED")

	checks := relay.Health(deadline(t))
	i := slices.IndexFunc(checks, func(c Check) bool { return c.Name == "readers" })
	require.GreaterOrEqual(t, i, 0)
	require.Equal(t, CheckWarn, checks[i].Status)
	require.Contains(t, checks[i].Hint, "raise network.max_readers")

	_, err := client.Reserve(deadline(t), first, peer.AddrInfo{ID: relay.Info().ID})
	require.Error(t, err, "a reader gets no reservation")
}

func TestReaderBehindTheRelayBecomesAMember(t *testing.T) {
	t.Parallel()
	relay, member, link := startRelayedFeed(t, func(*Config) {})
	cfg := relayed(t, "reader")
	cfg.Network.Link = link.String()
	reader := start(t, cfg)
	reader.awaitValue(t, "tea", "3")
	id, err := replica.OwnerOf(reader.Info().ID)
	require.NoError(t, err)
	grant := func(list *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
		return list.Grant(id, gossipstate.RoleMember), nil
	}
	_, err = relay.Replica().EditAccess(deadline(t), grant)
	require.NoError(t, err)
	relay.awaitStatus(t, reader.Info().ID, "alive")
	reader.set(t, "coffee", "5")
	member.awaitValue(t, "coffee", "5")
}
