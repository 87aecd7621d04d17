package node

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/marcopolo/simnet"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/subscriber"
	"github.com/p2pnode/p2pnode/testnet/quicnet"
)

func TestNodeWithoutAuthorityNeitherAnnouncesItselfNorMapsAPort(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		configure            func(*Config)
		mdns, upnp, boundary bool
	}{
		"plain":       {func(*Config) {}, false, false, true},
		"named":       {func(c *Config) { c.Network.Name = "shop" }, true, false, true},
		"open":        {func(c *Config) { c.Network.Open = true }, false, true, false},
		"private":     {func(c *Config) { c.Network.Private = true }, true, true, false},
		"as it's set": {func(c *Config) { c.Explicit = []string{"network.mdns", "network.upnp"} }, true, true, true},
	} {
		cfg := DefaultConfig(ProfileLAN)
		c.configure(&cfg)
		n := newNode(cfg, Options{}) // no host is made, so no packet leaves the machine
		key, err := n.open("")
		require.NoError(t, err)
		require.NoError(t, n.resolveNetwork(key))
		got := []bool{n.cfg.Network.MDNS, n.cfg.Network.UPnP, n.boundary != nil}
		require.Equal(t, []bool{c.mdns, c.upnp, c.boundary}, got, name)
	}
}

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

func TestUnknownPeerOnTheInternetGetsNothingAndIsToldWhy(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		server := net.start("11.0.0.1", net.config())
		server.set(t, "tea", "3")
		stranger := net.start("12.0.0.1", net.config(server))
		stranger.set(t, "coffee", "4")
		time.Sleep(time.Minute)
		for n, key := range map[*running]string{stranger: "tea", server: "coffee"} {
			_, err := n.topic(t).Get(t.Context(), key, "")
			require.ErrorIs(t, err, replica.ErrNotFound)
		}
		stranger.requireProblem(t, CodeNotAdmitted, "no unknown peer from the Internet", "invite", "--open")
		server.requireProblem(t, codeNewcomerRefused, "12.0.0.1", "invite", "--open")

		link, err := server.Link(t.Context(), "")
		require.NoError(t, err)
		warning, err := server.CheckLink(t.Context(), link)
		require.NoError(t, err)
		require.Contains(t, warning.Hint, "--open")
		h := net.net.Host("13.0.0.1", 0)
		defer h.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = subscriber.Open(ctx, link.String(), subscriber.Config{Host: h})
		require.ErrorIs(t, err, replica.ErrNotAdmitted)
		require.ErrorContains(t, err, "--open")
	})
}

func TestLocalPeerJoinsAndLaterReturnsFromTheInternet(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		serverCfg := net.config()
		server := net.start("11.0.0.1", serverCfg)
		server.set(t, "tea", "3")
		laptopCfg := net.config(server)
		laptop := net.start("192.168.1.2", laptopCfg)
		laptop.awaitValue(t, "tea", "3")
		require.NoError(t, laptop.stop())
		require.NoError(t, server.stop())

		server = net.start("11.0.0.2", serverCfg)
		server.set(t, "tea", "4")
		laptopCfg.Network.Bootstrap = []string{server.address()}
		net.start("12.0.0.1", laptopCfg).awaitValue(t, "tea", "4")
	})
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
		link, err := members[0].Link(t.Context(), "")
		require.NoError(t, err)
		require.Equal(t, open.Info().ID, link.Peers[0].ID, "a link names first the member that accepts newcomers")
		warning, err := members[0].CheckLink(t.Context(), invite.Link{Peers: link.Peers})
		require.NoError(t, err)
		require.Nil(t, warning)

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
