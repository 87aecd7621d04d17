package node

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	madns "github.com/multiformats/go-multiaddr-dns"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/node/internal/dialback"
	"github.com/p2pnode/p2pnode/node/internal/netcheck"
)

func TestNetcheckAsksOthersToDialBack(t *testing.T) {
	t.Parallel()
	a := start(t, localConfig(t, "a"))
	cfg := localConfig(t, "b")
	cfg.Network.Bootstrap = []string{a.address()}
	b := start(t, cfg)
	require.NoError(t, b.Replica().AwaitSync(deadline(t))) // so that a dial-back peer is connected
	c, err := b.Netcheck(deadline(t), "")
	require.NoError(t, err)
	require.Equal(t, []Cause{}, c.Causes, "not null in JSON")
	require.Equal(t, CheckOK, c.Status)
	require.Len(t, c.Witnesses, 1)
	require.Equal(t, a.Info().ID.String(), c.Witnesses[0].Peer)
	require.Len(t, c.Addresses, 2, "TCP and QUIC")
	for _, addr := range c.Addresses {
		require.Equal(t, netcheck.AddrReachable, addr.Verdict, addr)
	}
	require.InDelta(t, 0, *c.Clock, 1)

	b.awaitStatus(t, a.Info().ID, "alive")
	c, err = a.Netcheck(deadline(t), b.Info().ID)
	require.NoError(t, err)
	require.Equal(t, "direct", c.Peer.Path)
	require.Equal(t, "each side can connect to the other", c.Verdict)
	c, err = a.Netcheck(deadline(t), b.Info().ID)
	require.NoError(t, err)
	require.Equal(t, "each side can connect to the other", c.Verdict, "asked again at once")

	// A rate-limited peer sends only its greeting.
	b.host.SetStreamHandler(dialback.Protocol(cfg.Network.Name), func(s network.Stream) {
		defer s.Close()
		fmt.Fprintf(s, `{"clock":%d,"busy":true}`, time.Now().UnixMilli())
	})
	c, err = a.Netcheck(deadline(t), b.Info().ID)
	require.NoError(t, err)
	require.Contains(t, c.Witnesses[0].Why, "ask again in 5s")
	require.Contains(t, c.Verdict, "the reverse direction was not tested")
	require.Empty(t, c.Witnesses[0].Dials)
	require.NotNil(t, c.Clock)
	c, err = a.Netcheck(deadline(t), "")
	require.NoError(t, err)
	require.Contains(t, c.Verdict, "ask again in 5s")
}

func TestNetcheckWorksWithoutARunningNode(t *testing.T) {
	t.Parallel()
	a := start(t, localConfig(t, "a"))
	cfg := localConfig(t, "b")
	cfg.Network.Bootstrap = []string{a.address()}
	about, err := bootstrap.Parse(a.address())
	require.NoError(t, err)
	for _, peer := range []*peer.AddrInfo{nil, &about} {
		c, err := NetcheckWithout(deadline(t), cfg, Options{}, peer)
		require.NoError(t, err)
		require.Equal(t, CheckOK, c.Status, c.Verdict)
		require.Equal(t, netcheck.TransportWorks, c.UDP)
		require.Equal(t, netcheck.TransportWorks, c.TCP)
	}
	require.NoDirExists(t, cfg.DataDir, "it leaves nothing behind")
	members, err := a.Replica().Members(deadline(t))
	require.NoError(t, err)
	require.Len(t, members, 1, "it takes no part")

	cfg.Network.Bootstrap = []string{"/ip4/127.0.0.1/tcp/1/p2p/" + a.Info().ID.String()}
	c, err := NetcheckWithout(deadline(t), cfg, Options{}, nil)
	require.NoError(t, err)
	require.Equal(t, CheckFail, c.Status)
	require.Equal(t, CodeBootstrapUnreachable, c.Cause)

	cfg = a.cfg // the temporary host would have the running node's key, and peers would confuse them
	_, err = NetcheckWithout(deadline(t), cfg, Options{}, nil)
	requireCode(t, err, CodeDataDirLocked, ExitConflict)
}

// This test is not parallel, because it replaces the resolver that every starting node reads.
func TestDialbackRefusesDNSNameOfAPrivateAddress(t *testing.T) {
	names, err := madns.NewResolver(madns.WithDefaultResolver(&madns.MockResolver{
		IP: map[string][]net.IPAddr{"a.example.org": {{IP: net.IPv4(127, 0, 0, 2)}}},
	}))
	require.NoError(t, err)
	system := madns.DefaultResolver
	t.Cleanup(func() { madns.DefaultResolver = system })
	madns.DefaultResolver = names

	const told = "/dns4/a.example.org/tcp/1"
	cfg := localConfig(t, "b")
	cfg.Profile = ProfileLAN
	cfg.Network.MDNS, cfg.Network.UPnP = false, false
	b := start(t, cfg)
	cfg = localConfig(t, "a")
	cfg.Network.Bootstrap, cfg.Network.Announce = []string{b.address()}, []string{told}
	a := start(t, cfg)
	b.awaitStatus(t, a.Info().ID, "alive")
	w := a.dialback.Ask(deadline(t), b.Info().ID)
	require.Len(t, w.Dials, 1, w.Why)
	require.Equal(t, told, w.Dials[0].Addr)
	require.Contains(t, w.Dials[0].Why, "does not allow")
}

func TestNetcheckUsesTheSecretOfAnAddressWithoutJoining(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "member")
	cfg.Network.Secret = passphrase
	member := start(t, cfg)
	cfg = localConfig(t, "other")
	cfg.Profile = ProfileLAN // which does not trust loopback
	other := start(t, cfg)
	member.set(t, "tea", "3")
	check := func(addr string) string {
		require.NoError(t, other.Dial(deadline(t), member.addrInfo()))
		c, err := other.NetcheckAt(deadline(t), addr, member.info.ID)
		require.NoError(t, err)
		return c.Verdict
	}
	require.Equal(t, "each side can connect to the other", check(member.address()))
	require.False(t, member.gate.Admits(other.info.ID) || other.gate.HasSecret())
	require.NotContains(t, check(member.plainAddress()), "cannot connect")
}
