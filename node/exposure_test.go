package node

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/marcopolo/simnet"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/testnet/quicnet"
)

func TestNodeWithoutAuthorityNeitherAnnouncesItselfNorMapsAPort(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		configure  func(*Config)
		mdns, upnp bool
	}{
		"plain":       {func(*Config) {}, false, false},
		"named":       {func(c *Config) { c.Network.Name = "shop" }, true, false},
		"open":        {func(c *Config) { c.Network.Open = true }, false, true},
		"private":     {func(c *Config) { c.Network.Private = true }, true, true},
		"as it's set": {func(c *Config) { c.Explicit = []string{"network.mdns", "network.upnp"} }, true, true},
	} {
		cfg := DefaultConfig(ProfileLAN)
		c.configure(&cfg)
		n := newNode(cfg, Options{}) // no host is made, so no packet leaves the machine
		key, err := n.open("")
		require.NoError(t, err)
		require.NoError(t, n.resolveNetwork(key))
		got := []bool{n.cfg.Network.MDNS, n.cfg.Network.UPnP}
		require.Equal(t, []bool{c.mdns, c.upnp}, got, name)
	}
}

const passphrase = "correct horse battery staple"

// internet starts nodes at simulated addresses.
type internet struct {
	t   *testing.T
	net *quicnet.Network
}

func onInternet(t *testing.T, test func(*testing.T, internet)) {
	synctest.Test(t, func(t *testing.T) {
		test(t, internet{t, quicnet.New(t, func(*simnet.Packet) time.Duration { return 10 * time.Millisecond })})
	})
}

// config returns the settings of a node of profile wan, which joins through the given nodes.
func (i internet) config(through ...*running) Config {
	cfg := DefaultConfig(ProfileWAN)
	cfg.DataDir, cfg.API.Listen, cfg.Network.NoAnnounce = i.t.TempDir(), "off", nil
	cfg.Network.UPnP = false // it would use the real network
	cfg.Network.Bootstrap = convert(through, (*running).address)
	return cfg
}

func (i internet) start(ip string, cfg Config) *running {
	cfg.Network.Listen = []string{quicAt(ip)}
	cfg.Network.Announce = cfg.Network.Listen
	return startWith(i.t, cfg, Options{transport: new(libp2p.ChainOptions(i.net.Transport(0), withoutAutoNAT))})
}

func (n *running) requireProblem(t *testing.T, code string, texts ...string) {
	t.Helper()
	status, err := n.Status(t.Context())
	require.NoError(t, err)
	for _, p := range status.Problems {
		if p.Code == code {
			for _, text := range texts {
				require.Contains(t, p.Detail+p.Hint, text)
			}
			return
		}
	}
	t.Fatalf("no problem %s among %v", code, status.Problems)
}

func TestMembersThatJoinThroughAnOpenOneMeetEachOther(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		cfg := net.config()
		cfg.Network.Open = true
		open := net.start("11.0.0.1", cfg)
		var members []*running
		for i := range 3 {
			members = append(members, net.start(fmt.Sprintf("12.0.%d.1", i), net.config(open)))
		}
		time.Sleep(time.Minute)
		status, err := members[0].Status(t.Context())
		require.NoError(t, err)
		require.Equal(t, ModeOpen, status.Mode())
		require.Equal(t, []peer.ID{open.Info().ID}, status.OpenMembers)
		require.NotContains(t, open.Addrs()[0], bootstrap.SecretPrefix)

		require.NoError(t, open.stop())
		members[0].set(t, "tea", "3")
		for _, m := range members {
			m.awaitValue(t, "tea", "3")
		}
	})
}

func TestSharedKeyOutlivesItsWriterInAnOpenWANNetwork(t *testing.T) {
	t.Parallel()
	for _, keep := range []bool{true, false} {
		onInternet(t, func(t *testing.T, net internet) {
			cfg := net.config()
			cfg.Network.Open, cfg.Membership.ForgetAfter, cfg.State.Keep = true, time.Minute, keep
			holder := net.start("11.0.0.1", cfg)
			writer := net.start("12.0.0.1", net.config(holder))
			const keys = 2000 // more than one node adopts
			for i := range keys {
				writer.set(t, fmt.Sprint("key/", i), "3")
			}
			holder.awaitValue(t, fmt.Sprint("key/", keys-1), "3")
			require.NoError(t, writer.stop())
			time.Sleep(10 * time.Minute)
			values, err := holder.topic(t).List(t.Context(), replica.ListOptions{Prefix: "key/"})
			require.NoError(t, err)
			require.Len(t, values, map[bool]int{true: keys}[keep])
		})
	}
}
