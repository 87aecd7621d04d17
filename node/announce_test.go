package node

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/record"
	"github.com/marcopolo/simnet"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/description"
	"github.com/p2pnode/p2pnode/node/internal/nat"
	"github.com/p2pnode/p2pnode/testnet/quicnet"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

func TestAnnounceSettingsSelectAdvertisedAddresses(t *testing.T) {
	t.Parallel()
	found := []string{"/ip4/127.0.0.1/tcp/1", "/ip4/10.0.0.1/tcp/1", "/ip4/203.0.113.7/tcp/1"}
	for _, c := range []struct {
		name string
		set  func(*NetworkConfig)
		want []string
	}{
		{"what is found", func(*NetworkConfig) {}, found},
		{"others instead", func(c *NetworkConfig) { c.Announce = []string{"/dns/example.org/tcp/2"} }, []string{"/dns/example.org/tcp/2"}},
		{"others beside", func(c *NetworkConfig) { c.AnnounceAdd = []string{"/ip4/203.0.113.8/tcp/2"} }, append([]string{"/ip4/203.0.113.8/tcp/2"}, found...)},
		{"not those hidden", func(c *NetworkConfig) { c.NoAnnounce = []string{"10.0.0.0/8", "127.0.0.0/8"} }, found[2:]},
		{"both lists", func(c *NetworkConfig) {
			c.Announce, c.AnnounceAdd = []string{"/ip4/203.0.113.8/tcp/2"}, []string{"/ip4/203.0.113.9/tcp/2"}
		}, []string{"/ip4/203.0.113.9/tcp/2", "/ip4/203.0.113.8/tcp/2"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg := DefaultConfig(ProfileLAN)
			c.set(&cfg.Network)
			require.NoError(t, cfg.Validate())
			n := &Node{cfg: cfg, noAnnounce: prefixes(cfg.Network.NoAnnounce)}
			require.Equal(t, addrs.MustParse(c.want), n.advertisedAddrs(addrs.MustParse(found)))
		})
	}
}

func TestAdvertisedAddressesFitTheRecordSizeLimit(t *testing.T) {
	t.Parallel()
	const relayed = "/ip4/11.0.0.1/tcp/1/p2p/12D3KooWB1bnYPCdZdifLWX3pVjKkAAjww4J7iZXdDvs4zof979C/p2p-circuit"
	found := make([]string, 500)
	for i := range found {
		found[i] = fmt.Sprintf("/ip6/fd00::%x/udp/4747/quic-v1", i+1)
	}
	n := &Node{cfg: DefaultConfig(ProfileLAN)}
	told := n.advertisedAddrs(addrs.MustParse(append(found, relayed)))
	require.Equal(t, relayed, told[0].String(), "the one that all can use stays")
	key := testseed.Key(t)
	id, err := peer.IDFromPrivateKey(key)
	require.NoError(t, err)
	signed, err := record.Seal(peer.PeerRecordFromAddrInfo(peer.AddrInfo{ID: id, Addrs: told}), key)
	require.NoError(t, err)
	data, err := signed.Marshal()
	require.NoError(t, err)
	require.LessOrEqual(t, len(data), description.MaxRecord)
	require.Greater(t, len(data), description.MaxRecord*3/4)
}

// lines is an io.Writer that calls the function with each log line.
type lines func(line string)

func (f lines) Write(b []byte) (int, error) { f(string(b)); return len(b), nil }

func TestNodeRetriesIfPublishingItsAddressesFails(t *testing.T) {
	t.Parallel()
	running := start(t, localConfig(t, "a"))
	ctx, cancel := context.WithCancel(deadline(t))
	log := slog.New(slog.NewTextHandler(lines(func(line string) { require.Contains(t, line, "will retry"); cancel() }), nil))
	n := newNode(localConfig(t, "b"), Options{Logger: log})
	n.host, n.self.Replica, n.info.Name = running.host, running.replica, strings.Repeat("x", 1000) // too long
	n.loadDescription(nil)
	require.NoError(t, n.describe(ctx))
	require.ErrorIs(t, ctx.Err(), context.Canceled, "it was refused")
}

// The test checks the signed peer record that a node sends to a connecting peer.
func TestWANNodeAdvertisesNoPrivateAddress(t *testing.T) {
	t.Parallel()
	const own = "/ip4/11.0.0.1/tcp/4747"
	for _, profile := range []string{ProfileLAN, ProfileWAN} {
		t.Run(profile, func(t *testing.T) {
			cfg := localConfig(t, "a")
			cfg.Profile = profile
			cfg.Network.Listen = []string{"/ip4/0.0.0.0/tcp/0"} // includes loopback
			cfg.Network.NoAnnounce = DefaultConfig(profile).Network.NoAnnounce
			cfg.Network.AnnounceAdd = []string{own}
			n := start(t, cfg)
			other, err := libp2p.New(libp2p.Identity(testseed.Key(t)), libp2p.NoListenAddrs)
			require.NoError(t, err)
			t.Cleanup(func() { other.Close() })
			identified, err := other.EventBus().Subscribe(new(event.EvtPeerIdentificationCompleted))
			require.NoError(t, err)
			defer identified.Close()
			at, err := n.host.Network().InterfaceListenAddresses()
			require.NoError(t, err)
			require.NoError(t, other.Connect(deadline(t), peer.AddrInfo{ID: n.Info().ID, Addrs: at}))
			record, err := (<-identified.Out()).(event.EvtPeerIdentificationCompleted).SignedPeerRecord.Record()
			require.NoError(t, err)
			addrs := record.(*peer.PeerRecord).Addrs
			require.Contains(t, addrs, multiaddr.StringCast(own))
			private := slices.ContainsFunc(addrs, func(addr multiaddr.Multiaddr) bool {
				return within(prefixes(DefaultConfig(ProfileWAN).Network.NoAnnounce), addr)
			})
			require.Equal(t, profile == ProfileLAN, private, addrs)
		})
	}
}

// libp2p reads the interfaces only once a minute. Other members must learn a new address within a quarter of that.
func TestANewAddressIsAdvertisedWithinFifteenSeconds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim := quicnet.New(t, simnet.StaticLatency(10*time.Millisecond))
		ctx, cancel := context.WithCancel(t.Context())
		var hosts []host.Host
		var running sync.WaitGroup
		defer func() {
			cancel()
			running.Wait()
			for _, h := range hosts {
				h.Close()
			}
		}()
		join := func(ip string, options ...libp2p.Option) (host.Host, *replica.Replica) {
			h := sim.Host(ip, 0, append(options, libp2p.Identity(testseed.Key(t)))...)
			hosts = append(hosts, h)
			gossip, err := pubsub.NewGossipSub(ctx, h)
			require.NoError(t, err)
			cfg := replica.DefaultConfig("test")
			cfg.Open = true
			r, err := replica.New(h, gossip, cfg)
			require.NoError(t, err)
			running.Go(func() { _ = r.Run(ctx) })
			<-r.Ready()
			return h, r
		}

		var ip atomic.Value // of the machine's only interface
		ip.Store("1.0.0.1")
		n := newNode(localConfig(t, "mover"), Options{})
		n.interfaces = nat.NewInterfaces(func() ([]multiaddr.Multiaddr, error) {
			return addrs.MustParse([]string{"/ip4/" + ip.Load().(string)}), nil
		})
		n.listening.Store(new(addrs.MustParse([]string{"/ip4/0.0.0.0/udp/8000/quic-v1"})))
		n.loadDescription(nil)
		n.host, n.self.Replica = join("1.0.0.1", libp2p.AddrsFactory(n.advertisedAddrs))
		running.Go(func() { _ = n.describe(ctx) })
		other, observer := join("1.0.0.2")
		require.NoError(t, other.Connect(ctx, peer.AddrInfo{ID: n.host.ID(), Addrs: n.host.Addrs()}))
		members, err := observer.Topic(wire.Members)
		require.NoError(t, err)

		for _, next := range []string{"1.0.0.1", "1.0.0.3", "1.0.0.4"} {
			ip.Store(next)
			time.Sleep(15 * time.Second)
			record, err := members.Get(ctx, description.AddrsKey, n.host.ID())
			require.NoError(t, err)
			want, got := multiaddr.StringCast("/ip4/"+next+"/udp/8000/quic-v1"), description.AddrsOf(record)
			require.True(t, slices.ContainsFunc(got, want.Equal), "%s is not among %s", want, got)
		}
	})
}

func TestHealthWarnsOfOnlyLoopbackAddressesOutsideTheProfileLocal(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		profile     string
		announceAdd []string
		warns       bool
	}{
		"profile local":        {profile: ProfileLocal},
		"profile lan":          {profile: ProfileLAN, warns: true},
		"with another address": {profile: ProfileLAN, announceAdd: []string{quicAt("192.168.1.10")}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg := localConfig(t, "a")
				cfg.Profile, cfg.Network.Listen, cfg.Network.AnnounceAdd = c.profile, []string{quicAt("127.0.0.1")}, c.announceAdd
				transport := libp2p.ChainOptions(quicnet.New(t, simnet.StaticLatency(0)).Transport(0), withoutAutoNAT)
				n := startWith(t, cfg, Options{transport: &transport})
				check := n.check(t, "address")
				if !c.warns {
					require.Zero(t, check)
					return
				}
				require.Equal(t, CheckWarn, check.Status)
				require.Contains(t, check.Detail, "only loopback addresses")
				require.Contains(t, check.Hint, "network.listen")
			})
		})
	}
}
