package node

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/record"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

func TestWhatIsAnnounced(t *testing.T) {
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

func TestWhatIsAnnouncedFitsIntoARecordThatMembersRead(t *testing.T) {
	const relayed = "/ip4/11.0.0.1/tcp/1/p2p/12D3KooWB1bnYPCdZdifLWX3pVjKkAAjww4J7iZXdDvs4zof979C/p2p-circuit"
	found := make([]string, 500)
	for i := range found {
		found[i] = fmt.Sprintf("/ip6/fd00::%x/udp/4747/quic-v1", i+1)
	}
	n := &Node{cfg: DefaultConfig(ProfileLAN)}
	told := n.advertisedAddrs(addrs.MustParse(append(found, relayed)))
	require.Equal(t, relayed, told[0].String(), "the one that all can use stays")
	key, _, err := crypto.GenerateEd25519Key(nil)
	require.NoError(t, err)
	id, err := peer.IDFromPrivateKey(key)
	require.NoError(t, err)
	signed, err := record.Seal(peer.PeerRecordFromAddrInfo(peer.AddrInfo{ID: id, Addrs: told}), key)
	require.NoError(t, err)
	data, err := signed.Marshal()
	require.NoError(t, err)
	require.LessOrEqual(t, len(data), maxRecord)
	require.Greater(t, len(data), maxRecord*3/4)
}

// lines is a log that calls itself with each line.
type lines func(line string)

func (f lines) Write(b []byte) (int, error) { f(string(b)); return len(b), nil }

func TestANodeThatCannotTellWhereItIsGoesOn(t *testing.T) {
	running := start(t, localConfig(t, "a"))
	ctx, cancel := context.WithCancel(deadline(t))
	log := slog.New(slog.NewTextHandler(lines(func(line string) { require.Contains(t, line, "will retry"); cancel() }), nil))
	n := &Node{host: running.host, replica: running.replica, log: log, info: Info{Name: strings.Repeat("x", 1000)}} // too long
	require.NoError(t, n.describe(ctx))
	require.ErrorIs(t, ctx.Err(), context.Canceled, "it was refused")
}

// What a node signs for a peer that connects.
func TestAWANNodeTellsNoPrivateAddress(t *testing.T) {
	const own = "/ip4/11.0.0.1/tcp/4747"
	for _, profile := range []string{ProfileLAN, ProfileWAN} {
		t.Run(profile, func(t *testing.T) {
			cfg := localConfig(t, "a")
			cfg.Profile = profile
			cfg.Network.Listen = []string{"/ip4/0.0.0.0/tcp/0"} // and so on loopback
			cfg.Network.NoAnnounce = DefaultConfig(profile).Network.NoAnnounce
			cfg.Network.AnnounceAdd = []string{own}
			n := start(t, cfg)
			other, err := libp2p.New(libp2p.NoListenAddrs)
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
			private := slices.ContainsFunc(addrs, func(addr multiaddr.Multiaddr) bool { return within(prefixes(privatePrefixes[:]), addr) })
			require.Equal(t, profile == ProfileLAN, private, addrs)
		})
	}
}
