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

// setNumbered sets key/0 and the following keys in one write.
func (n *running) setNumbered(t *testing.T, keys int) {
	t.Helper()
	var txn replica.Txn
	for i := range keys {
		txn.Set = append(txn.Set, replica.TxnSet{Key: fmt.Sprint("key/", i), Value: []byte("3")})
	}
	_, err := n.topic(t).Transact(t.Context(), txn)
	require.NoError(t, err)
}

func TestNeitherAProfileNorAnOpenMemberLowersTheQuota(t *testing.T) {
	t.Parallel()
	for _, open := range []bool{false, true} {
		onInternet(t, func(t *testing.T, net internet) {
			cfg := net.config()
			cfg.Profile, cfg.Network.Secret = ProfileLAN, passphrase
			server := net.start("11.0.0.1", cfg)
			server.setNumbered(t, 5000)
			cfg = net.config(server)
			cfg.Network.Secret, cfg.Network.Open = passphrase, open
			laptop := net.start("12.0.0.1", cfg)
			laptop.awaitValue(t, "key/4999", "3")
			laptop.set(t, "from", "laptop")
			server.awaitValue(t, "from", "laptop")
			server.set(t, "another", "1")
			laptop.awaitValue(t, "another", "1")
			require.Equal(t, []bool{open, open}, []bool{server.isOpen(), laptop.isOpen()})
		})
	}
}

func TestMemberThatHasMetAnOpenOneTrustsNoMember(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		cfg := net.config()
		cfg.Network.Open = true
		open := net.start("11.0.0.1", cfg)
		open.set(t, "tea", "3")
		cfg = net.config(open)
		member := net.start("12.0.0.1", cfg)
		member.awaitValue(t, "tea", "3")
		require.True(t, member.isOpen())

		require.NoError(t, open.stop())
		require.NoError(t, member.stop())
		member = net.start("12.0.0.2", cfg)
		member.awaitValue(t, "tea", "3")
		require.True(t, member.isOpen(), "the peers that have joined through it can still connect")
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
			const keys = 2000
			writer.setNumbered(t, keys)
			holder.awaitValue(t, fmt.Sprint("key/", keys-1), "3")
			require.NoError(t, writer.stop())
			time.Sleep(10 * time.Minute)
			values, err := holder.topic(t).List(t.Context(), replica.ListOptions{Prefix: "key/"})
			require.NoError(t, err)
			require.Len(t, values, map[bool]int{true: keys}[keep])
		})
	}
}
