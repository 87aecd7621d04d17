package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	dht "github.com/libp2p/go-libp2p-kad-dht"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

// awaitCheck waits until the named health check has the status, and a detail that contains text.
func (n *running) awaitCheck(t *testing.T, name, status, text string) {
	t.Helper()
	require.Eventually(t, func() bool {
		return slices.ContainsFunc(n.Health(context.Background()), func(c Check) bool {
			return c.Name == name && c.Status == status && strings.Contains(c.Detail, text)
		})
	}, time.Minute, 50*time.Millisecond, "%s: %s", name, text)
}

func dhtServer(t *testing.T) (*dht.IpfsDHT, string) {
	h, err := libp2p.New(libp2p.Identity(testseed.Key(t)), libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"))
	require.NoError(t, err)
	d, err := dht.New(h, dht.Mode(dht.ModeServer))
	require.NoError(t, err)
	t.Cleanup(func() { d.Close(); h.Close() })
	return d, fmt.Sprintf("%s/p2p/%s", h.Addrs()[0], h.ID())
}

func TestRelayAtAPrivateAddressIsUsedUnlessItIsHidden(t *testing.T) {
	t.Parallel()
	relay := start(t, relaying(t))
	cfg := relayed(t, "a", relay.address())
	cfg.Network.NoAnnounce = nil
	a := start(t, cfg)
	printed := a.through(relay.address())
	require.Eventually(t, func() bool { return slices.Contains(a.Addrs(), printed) }, time.Minute, 20*time.Millisecond)
	start(t, relayed(t, "b", relay.address())).awaitCheck(t, "relay", CheckWarn, "network.no_announce")
}

func TestStaticRelayServesAPrivateNetworkAndReadsNothing(t *testing.T) {
	t.Parallel()
	onLoopback(t, func(t *testing.T, net *loopback) {
		relay, addr := net.strangersRelay()
		cfg := relayed(t, "a")
		cfg.Network.Private, cfg.Network.StaticRelays = true, []string{addr + " # a friend's"}
		a := net.start(cfg)
		a.awaitCheck(t, "relay", CheckOK, "reservation")
		s, err := relay.NewStream(deadline(t), a.Info().ID, replica.SyncProtocol("test"))
		require.NoError(t, err)

		token, err := a.CreateInvite(t.Context(), InviteOptions{})
		require.NoError(t, err)
		cfg = relayed(t, "b")
		cfg.Network.Invite = token.Encode()
		b := net.start(cfg)
		require.NoError(t, b.Replica().AwaitSync(deadline(t)))
		require.NoError(t, b.stop())
		cfg.Network.Invite = "" // the node remembers the relay
		net.start(cfg).awaitCheck(t, "relay", CheckOK, "reservation")

		_, err = s.Read(make([]byte, 1))
		require.ErrorIs(t, err, &network.StreamError{Remote: true, ErrorCode: network.StreamGated})
		require.False(t, s.Conn().IsClosed())
	})
}

func TestMembersMeetThroughDifferentServersOfOneDHT(t *testing.T) {
	t.Parallel()
	first, firstAddr := dhtServer(t)
	second, secondAddr := dhtServer(t)
	down, downAddr := dhtServer(t)
	require.NoError(t, down.Host().Close())
	require.NoError(t, first.Host().Connect(t.Context(), *host.InfoFromHost(second.Host())))

	cfg := localConfig(t, "a")
	cfg.Network.Private, cfg.Network.Rendezvous = true, []string{downAddr, firstAddr}
	a := start(t, cfg)
	a.awaitCheck(t, "rendezvous", CheckOK, "announced")

	cfg = localConfig(t, "b")
	cfg.Network.Authorities, cfg.Network.Rendezvous = []string{a.Info().ID.String()}, []string{secondAddr}
	key, err := makeIdentity(cfg.IdentityPath(), testseed.Reader(t))
	require.NoError(t, err)
	owner, err := key.GetPublic().Raw()
	require.NoError(t, err)
	_, err = a.Replica().EditAccess(t.Context(), func(list *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
		return list.Grant(gossipstate.ID(owner), gossipstate.RoleMember), nil
	})
	require.NoError(t, err)
	b := start(t, cfg)
	require.NoError(t, b.Replica().AwaitSync(deadline(t)))
	require.Eventually(t, func() bool { return b.host.Network().Connectedness(first.PeerID()) == network.NotConnected },
		time.Minute, 20*time.Millisecond, "a lookup leaves no connection behind")
}

func TestHealthNamesServersOfTheWrongKind(t *testing.T) {
	t.Parallel()
	_, onlyDHT := dhtServer(t)
	_, onlyRelay := strangersRelay(t)
	cfg := relayed(t, "a")
	cfg.Network.Relay = RelayAuto
	cfg.Network.Private, cfg.Network.StaticRelays, cfg.Network.Rendezvous = true, []string{onlyDHT}, []string{onlyRelay}
	a := start(t, cfg)
	a.awaitCheck(t, "relay", CheckWarn, "no relay service")
	a.awaitCheck(t, "rendezvous", CheckWarn, "not a server of /ipfs/kad/1.0.0")
}

func TestBadServerSettingsNameTheirFix(t *testing.T) {
	t.Parallel()
	const id = "/p2p/12D3KooWB1bnYPCdZdifLWX3pVjKkAAjww4J7iZXdDvs4zof979C"
	const at = "/ip4/127.0.0.1/tcp/1"
	for _, c := range []struct {
		relays, rendezvous []string
		want               string
	}{
		{nil, []string{at + id}, "needs a private network"},
		{nil, []string{at}, "ends in /p2p/"},
		{nil, []string{at + "/ws" + id}, "can't dial /ws"},
		{nil, []string{at + id + "/p2p-circuit" + id}, "without /p2p-circuit"},
		{[]string{at + id}, nil, "network.relay is off"},
	} {
		cfg := localConfig(t, "a")
		cfg.Network.StaticRelays, cfg.Network.Rendezvous = c.relays, c.rendezvous
		_, err := New(cfg, Options{})
		require.ErrorContains(t, err, c.want)
	}
}

func TestOwnAddressesWorkAsAPastedBootstrapList(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "a")
	cfg.Network.Listen = append(cfg.Network.Listen, "/ip4/127.0.0.1/tcp/0/ws")
	pasted := "# node a\n" + strings.Join(start(t, cfg).Addrs(), "\n")
	require.Contains(t, pasted, "/ws/")
	cfg = localConfig(t, "b")
	cfg.Network.Bootstrap = []string{pasted}
	require.NoError(t, start(t, cfg).Replica().AwaitSync(deadline(t)))
}
