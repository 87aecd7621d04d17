package node

// This file tests that no mistake takes a node into a second network.

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

func requireRefusedStart(t *testing.T, net internet, ip string, cfg Config) {
	t.Helper()
	cfg.Network.Listen = []string{quicAt(ip)}
	_, err := New(cfg, Options{transport: new(net.net.Transport(0))})
	require.ErrorIs(t, err, gate.ErrOtherNetwork)
	e := (*Error)(nil)
	require.ErrorAs(t, err, &e)
	require.Contains(t, e.Hint, "access leave")
	require.NotContains(t, err.Error(), bootstrap.SecretPrefix)
}

// stoppedMember returns the settings of a node that has joined the network of first.
func (i internet) stoppedMember(first *running) Config {
	cfg := i.config(first)
	n := i.start("12.0.0.1", cfg)
	requireTogether(i.t, first, n)
	require.NoError(i.t, n.stop())
	return cfg
}

func TestMemberRefusesTheAddressOfAnotherNetwork(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		production, staging := net.start("11.0.0.1", net.config()), net.start("11.0.1.1", net.config())
		cfg := net.stoppedMember(production)
		require.NoError(t, os.Remove(filepath.Join(cfg.DataDir, secretFile))) // the store has a copy
		cfg.Network.Bootstrap = []string{staging.address()}
		requireRefusedStart(t, net, "12.0.0.2", cfg)

		cfg.Network.Bootstrap = []string{staging.address(), production.address()}
		laptop := net.start("12.0.0.3", cfg)
		require.ErrorIs(t, laptop.Join(t.Context(), staging.address()), gate.ErrOtherNetwork)
		require.ErrorIs(t, laptop.ConnectAt(t.Context(), staging.address(), staging.addrInfo()), gate.ErrOtherNetwork)
		require.Error(t, laptop.Connect(t.Context(), staging.addrInfo()))
		requireTogether(t, production, laptop)
		requireApart(t, laptop, staging)
	})
}

func TestMemberIgnoresThePassphraseOfAnotherFleet(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		cfg := net.config()
		cfg.Network.Secret = passphrase
		production, staging := net.start("11.0.0.1", net.config()), net.start("11.0.1.1", cfg)
		cfg = net.stoppedMember(production)
		cfg.Network.Secret, cfg.Network.Bootstrap = passphrase, []string{staging.plainAddress()}
		moved := net.start("12.0.0.2", cfg)
		requireApart(t, moved, staging)
		moved.requireProblem(t, codeSecretIgnored, "access leave")
		staging.requireProblem(t, codeNewcomerRefused, "another secret")
	})
}

func TestNodeThatHasForgottenItsSecretIsNotTakenBack(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		cfg := net.config()
		founder := net.start("11.0.0.1", cfg)
		member := net.start("12.0.0.1", net.config(founder))
		founder.set(t, "tea", "3")
		requireTogether(t, founder, member)
		require.NoError(t, founder.stop())
		require.NoError(t, cfg.ForgetSecret())
		synctest.Sleep(time.Minute)
		founder = net.start("11.0.0.2", cfg)
		require.Error(t, member.Connect(t.Context(), founder.addrInfo()))
		requireApart(t, founder, member)
		net.start("13.0.0.1", net.config(founder)).awaitValue(t, "tea", "3")
	})
}

func TestSecretOfARelayJoinsNoNetwork(t *testing.T) {
	t.Parallel()
	relay := start(t, relaying(t))
	cfg := relayed(t, "guest")
	cfg.Network.StaticRelays = []string{relay.address()}
	guest := start(t, cfg)
	require.Eventually(t, func() bool { return len(guest.reachability().Relays) > 0 }, time.Minute, 20*time.Millisecond)
	require.False(t, guest.gate.Admits(relay.Info().ID))
	require.NotEqual(t, relay.Replica().Secret(), guest.Replica().Secret())
}

func TestReplicaJoinsByAGrantOnlyIfItHasNamedTheMember(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		server := net.start("11.0.0.1", net.config())
		server.set(t, "tea", "3")
		for ip, peers := range map[string][]peer.AddrInfo{"12.0.0.1": nil, "13.0.0.1": {server.addrInfo()}} {
			cfg := replica.DefaultConfig("main")
			cfg.Peers = peers
			r, topic := net.embed(ip, cfg)
			_, err := server.Grant(t.Context(), r.Host().ID())
			require.NoError(t, err)
			require.NoError(t, gate.Bare(r.Host()).Connect(t.Context(), server.addrInfo()))
			synctest.Sleep(time.Minute)
			require.Equal(t, peers != nil, valueIn(t, &topic.Reader, "tea") == "3")
		}
	})
}

func TestLoopbackDoesNotOverrideASecret(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "server")
	cfg.Network.Secret = passphrase
	server, guest := start(t, cfg), start(t, localConfig(t, "guest"))
	require.ErrorIs(t, guest.Join(deadline(t), server.plainAddress()), replica.ErrNotAdmitted)
	require.NoError(t, guest.Join(deadline(t), server.Addrs()...))
}

func TestSecretFileIsReadOnce(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(file, []byte(passphrase), 0o600))
	cfg := DefaultConfig(ProfileLocal)
	cfg.Network.Secret = "@" + file
	cfg = cfg.Effective()
	require.NoError(t, os.Remove(file))
	require.NoError(t, cfg.Validate())
}
