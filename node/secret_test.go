package node

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/discovery"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// seeded returns the settings of a node that joins through the given addresses.
func (i internet) seeded(addrs ...string) Config {
	cfg := i.config()
	cfg.Network.Bootstrap = addrs
	return cfg
}

// application returns a host with a stock pubsub, as a program has that knows nothing of the gate.
func (i internet) application(ip string) (host.Host, *pubsub.PubSub) {
	h := i.net.Host(ip, 0)
	i.t.Cleanup(func() { require.NoError(i.t, h.Close()) })
	ps, err := pubsub.NewGossipSub(i.t.Context(), h)
	require.NoError(i.t, err)
	return h, ps
}

// embed runs a replica on an application's host.
func (i internet) embed(ip string, cfg replica.Config) (*replica.Replica, *replica.Topic) {
	h, ps := i.application(ip)
	r, err := replica.New(h, ps, cfg)
	require.NoError(i.t, err)
	go r.Run(context.WithoutCancel(i.t.Context()))
	i.t.Cleanup(func() { require.NoError(i.t, r.Close()) })
	topic, err := r.Topic("")
	require.NoError(i.t, err)
	return r, topic
}

func (n *running) addrInfo() peer.AddrInfo {
	return peer.AddrInfo{ID: n.Info().ID, Addrs: n.Info().Listen}
}

// requireApart checks that a write on each of two nodes does not reach the other.
func requireApart(t *testing.T, a, b *running) {
	t.Helper()
	a.set(t, "only-a", "1")
	b.set(t, "only-b", "1")
	synctest.Sleep(time.Minute)
	for n, key := range map[*running]string{a: "only-b", b: "only-a"} {
		_, err := n.topic(t).Get(t.Context(), key, "")
		require.ErrorIs(t, err, replica.ErrNotFound)
	}
}

// requireTogether checks that a write on each of two nodes reaches the other. The keys are new, because a write before
// the first sync may lose to an earlier one.
func requireTogether(t *testing.T, a, b *running) {
	t.Helper()
	stamp := time.Now().Format(time.RFC3339Nano)
	a.set(t, "of-a/"+stamp, stamp)
	b.set(t, "of-b/"+stamp, stamp)
	a.awaitValue(t, "of-b/"+stamp, stamp)
	b.awaitValue(t, "of-a/"+stamp, stamp)
}

func TestAddressThatAnyMemberPrintsJoinsFromAnywhere(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		all := []*running{net.start("11.0.0.1", net.config())}
		for i := range 19 { // more than one subnet's burst of non-members
			all = append(all, net.start(fmt.Sprint("12.0.0.", i+1), net.seeded(all[i/2].Addrs()[0])))
		}
		requireTogether(t, all[0], all[19])
		_, secret := bootstrap.CutSecret(all[0].Addrs()[0])
		for _, n := range all {
			require.True(t, strings.HasSuffix(n.Addrs()[0], "/"+secret), "all print the first node's secret")
			status, err := n.Status(t.Context())
			require.NoError(t, err)
			require.Equal(t, ModeUnlisted, status.Mode())
			require.Empty(t, n.gate.RefusedLately())
			shown, err := json.Marshal([]any{status, n.Health(t.Context()), n.Metrics(), n.Peers()})
			require.NoError(t, err)
			require.NotContains(t, string(shown), bootstrap.SecretPrefix)
		}
	})
}

func TestNoAddressIsEvidence(t *testing.T) {
	t.Parallel()
	for _, ip := range []string{"12.0.0.1", "11.0.0.2", "192.168.1.2", "100.64.0.2", "127.0.0.2"} {
		onInternet(t, func(t *testing.T, net internet) {
			server := net.start("11.0.0.1", net.config())
			requireApart(t, server, net.start(ip, net.seeded(server.plainAddress())))
		})
	}
}

func TestPlainAddressNeedsOneGrantOnAnyMember(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		server := net.start("11.0.0.1", net.config())
		other := net.start("11.0.1.1", net.config(server))
		guest := net.start("12.0.0.1", net.seeded(server.plainAddress()))
		requireApart(t, server, guest)
		grant := "p2pnode access grant " + guest.Info().ID.String()
		guest.requireProblem(t, CodeNotAdmitted, grant, "id --addrs")
		server.requireProblem(t, codeNewcomerRefused, grant, "12.0.0.1")

		changed, err := other.Replica().Grant(t.Context(), guest.Info().ID, false)
		require.NoError(t, err)
		require.True(t, changed)
		requireTogether(t, server, guest)
		require.Empty(t, server.gate.RefusedLately())
		require.Equal(t, server.gate.Secrets(), guest.gate.Secrets(), "it has learnt the secret, and has added none")
	})
}

func TestGrantAdmitsAStockSubscriberThatHasStoppedDialling(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		server := net.start("11.0.0.1", net.config())
		h, ps := net.application("12.0.0.1")
		received := listen(t, ps)
		require.NoError(t, h.Connect(t.Context(), server.addrInfo()))
		writeForAWhile(t, server.topic(t))
		require.Empty(t, received)
		require.Equal(t, h.ID(), server.gate.RefusedLately()[0].ID)

		_, err := server.Replica().Grant(t.Context(), h.ID(), false)
		require.NoError(t, err)
		writeForAWhile(t, server.topic(t))
		require.NotEmpty(t, received)
	})
}

// listen subscribes to the rumors of the topic main. The channel keeps the first.
func listen(t *testing.T, ps *pubsub.PubSub) chan *pubsub.Message {
	topic, err := ps.Join(replica.GossipTopic("main", "main"))
	require.NoError(t, err)
	sub, err := topic.Subscribe()
	require.NoError(t, err)
	received := make(chan *pubsub.Message, 1)
	go func() {
		if m, err := sub.Next(t.Context()); err == nil {
			received <- m
		}
	}()
	return received
}

func writeForAWhile(t *testing.T, topic *replica.Topic) {
	for i := range 40 {
		_, err := topic.Set(t.Context(), "tea", fmt.Append(nil, i), replica.WriteOptions{})
		require.NoError(t, err)
		synctest.Sleep(500 * time.Millisecond)
	}
}

func TestDiagnosticMergesNoNetworks(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		cfg := net.config()
		cfg.Network.Open = true // so that only the side that pings decides
		mine, theirs := net.start("11.0.0.1", net.config()), net.start("12.0.0.1", cfg)
		require.NoError(t, mine.Dial(t.Context(), theirs.addrInfo()))
		_, err := mine.Ping(t.Context(), theirs.Info().ID)
		require.NoError(t, err)
		requireApart(t, mine, theirs)
		require.Empty(t, theirs.gate.Secrets()[1:], "the stranger has not been told the secret")
		require.NotEqual(t, mine.gate.Secrets(), theirs.gate.Secrets())
	})
}

func TestAddressWithoutAPeerIDCountsOnlyUntilTheNodeHasJoined(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		open := func() Config {
			cfg := net.config()
			cfg.Network.Open = true
			return cfg
		}
		first, second := net.start("11.0.0.1", open()), net.start("11.0.1.1", open())
		cfg := net.seeded(quicAt("11.0.0.1"))
		member := net.start("12.0.0.1", cfg)
		requireTogether(t, first, member)
		require.NoError(t, member.stop())
		cfg.Network.Bootstrap = []string{quicAt("11.0.1.1")} // as if the name had passed to another machine
		requireApart(t, net.start("12.0.0.2", cfg), second)
	})
}

func TestFleetWithOnePassphraseMeetsWithoutPeerIDs(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		file := filepath.Join(t.TempDir(), "secret")
		require.NoError(t, os.WriteFile(file, []byte("\ufeff"+passphrase+"\r\n"), 0o600))
		var fleet []*running
		for i, secret := range []string{passphrase, "@" + file, "another horse, another battery"} {
			cfg := net.seeded(quicAt("11.0.0.1"))
			cfg.Network.Secret = secret
			fleet = append(fleet, net.start(fmt.Sprintf("11.0.%d.1", i), cfg))
		}
		requireTogether(t, fleet[0], fleet[1])
		fleet[2].set(t, "tea", "3")
		synctest.Sleep(time.Minute)
		_, err := fleet[0].topic(t).Get(t.Context(), "tea", "")
		require.ErrorIs(t, err, replica.ErrNotFound)
		fleet[2].requireProblem(t, CodeNotAdmitted, "secret")
	})
}

func TestMemberIsNotLockedOutByTheLossOfTheOtherSidesState(t *testing.T) {
	t.Parallel()
	for name, lost := range map[string][]string{
		"store":                {"state.db*"},
		"store and the secret": {"state.db*", secretFile, "peers.json"}, // the first node derives it again
	} {
		t.Run(name, func(t *testing.T) {
			onInternet(t, func(t *testing.T, net internet) {
				serverCfg := net.config()
				server := net.start("11.0.0.1", serverCfg)
				laptopCfg := net.config(server)
				laptop := net.start("192.168.1.2", laptopCfg)
				requireTogether(t, server, laptop)
				require.NoError(t, laptop.stop())
				require.NoError(t, server.stop())
				for _, pattern := range lost {
					files, err := filepath.Glob(filepath.Join(serverCfg.DataDir, pattern))
					require.NoError(t, err)
					require.NotEmpty(t, files)
					for _, file := range files {
						require.NoError(t, os.Remove(file))
					}
				}
				server = net.start("11.0.0.2", serverCfg)
				laptopCfg.Network.Bootstrap = []string{server.plainAddress()}
				requireTogether(t, server, net.start("12.0.0.1", laptopCfg))
			})
		})
	}
}

func TestNodeThatEveryPeerRefusesFailsItsHealthAfterAnEarlierSync(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		server := net.start("11.0.0.1", net.config())
		member := net.start("12.0.0.1", net.config(server))
		requireTogether(t, server, member)
		require.NoError(t, server.stop())
		replacement := net.start("11.0.0.2", net.config())
		require.ErrorIs(t, member.Connect(t.Context(), replacement.addrInfo()), replica.ErrNotAdmitted)
		synctest.Sleep(20 * time.Second)
		member.requireProblem(t, CodeNotAdmitted, "network.secret", "access leave")
	})
}

func TestJoinWithAPlainAddressNamesTheFix(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		server, guest := net.start("11.0.0.1", net.config()), net.start("12.0.0.1", net.config())
		for _, seed := range []string{server.plainAddress(), quicAt("11.0.0.1")} {
			err := guest.Join(t.Context(), seed)
			require.ErrorIs(t, err, replica.ErrNotAdmitted)
			require.ErrorContains(t, err, "secret")
		}
		require.NoError(t, guest.Join(t.Context(), server.Addrs()...))
	})
}

func TestReplicaOnAnApplicationsHostHasTheRuleOfANode(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		server := net.start("11.0.0.1", net.config())
		server.set(t, "coffee", "4")
		program, topic := net.embed("11.0.1.1", replica.DefaultConfig("main"))
		overlay, err := discovery.Join(program.Host(), "main", server.Addrs()...)
		require.NoError(t, err)
		defer overlay.Close()
		require.NoError(t, program.AwaitSync(t.Context()))
		address := peer.AddrInfo{ID: program.Host().ID(), Addrs: program.Host().Addrs()}

		// The program's pubsub has no gate, and yet only members get its rumors.
		listener, ps := net.application("12.0.0.1")
		received := listen(t, ps)
		require.NoError(t, listener.Connect(t.Context(), address))
		cfg := replica.DefaultConfig("main")
		cfg.Peers = []peer.AddrInfo{address}
		stranger, strangers := net.embed("13.0.0.1", cfg)
		require.ErrorIs(t, stranger.Host().Connect(t.Context(), address), replica.ErrNotAdmitted)
		writeForAWhile(t, topic)
		writeForAWhile(t, server.topic(t))
		require.Empty(t, received)
		_, err = strangers.Get(t.Context(), "coffee", "")
		require.ErrorIs(t, err, replica.ErrNotFound)
		require.ErrorIs(t, stranger.AwaitSync(t.Context()), replica.ErrNotAdmitted)
		require.ErrorContains(t, strangers.Contact().Err, "Config.Secret")

		for _, p := range []peer.ID{listener.ID(), stranger.Host().ID()} {
			_, err = server.Replica().Grant(t.Context(), p, false)
			require.NoError(t, err)
		}
		writeForAWhile(t, topic)
		require.NotEmpty(t, received)
		_, err = strangers.AwaitContact(t.Context(), replica.ContactCurrent)
		require.NoError(t, err)
	})
}

func TestChangeOfAReplicaWithAStockPubsubArrivesWithoutWaitingForASync(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		cfg := replica.DefaultConfig("main")
		cfg.Secret = passphrase
		var chain []*replica.Replica
		var topics []*replica.Topic
		for i := range 3 {
			r, topic := net.embed(fmt.Sprintf("11.0.%d.1", i), cfg)
			if i > 0 {
				previous := chain[i-1].Host()
				require.NoError(t, r.Host().Connect(t.Context(), peer.AddrInfo{ID: previous.ID(), Addrs: previous.Addrs()}))
			}
			chain, topics = append(chain, r), append(topics, topic)
		}
		synctest.Sleep(time.Minute)
		_, err := topics[0].Set(t.Context(), "tea", []byte("3"), replica.WriteOptions{})
		require.NoError(t, err)
		require.NoError(t, chain[0].SetTags(t.Context(), map[string]string{"role": "web"}))
		synctest.Sleep(100 * time.Millisecond) // two hops take 20 ms
		_, err = topics[2].Get(t.Context(), "tea", "")
		require.NoError(t, err)
		members, err := chain[2].Topic("members")
		require.NoError(t, err)
		_, err = members.Get(t.Context(), "node.tags", chain[0].Host().ID())
		require.NoError(t, err)
	})
}

func TestBadSecretIsRefusedWithoutBeingQuoted(t *testing.T) {
	t.Parallel()
	const mistyped = bootstrap.SecretPrefix + "AAECAwQFBgcICQoLDA0OD75G"
	for want, configure := range map[string]func(*NetworkConfig){
		"at least 16 characters": func(c *NetworkConfig) { c.Secret = "AAECAwQF" },
		"cannot read the file":   func(c *NetworkConfig) { c.Secret = "@" + filepath.Join(t.TempDir(), "missing") },
		"begins with @":          func(c *NetworkConfig) { c.Secret = "@AAECAwQF is the passphrase" },
		"@FILE":                  func(c *NetworkConfig) { c.Secret = "secret_test.go" },
		"no part of an address":  func(c *NetworkConfig) { c.Bootstrap = []string{"example.org:4747/AAECAwQF-is-a-passphrase"} },
		"mistyped":               func(c *NetworkConfig) { c.Bootstrap = []string{"example.org:4747/" + mistyped} },
		"not an IPv4 address":    func(c *NetworkConfig) { c.Bootstrap = []string{"/ip4/1.2.3/tcp/1/" + mistyped} },
	} {
		cfg := DefaultConfig(ProfileLAN)
		configure(&cfg.Network)
		err := cfg.Validate()
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "AAECAwQF")
	}
}
