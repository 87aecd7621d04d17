package p2phost

import (
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/proto"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/relay"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/internal/feature"
)

func TestConnectionsBeyondTheLimitAreRefusedAndCounted(t *testing.T) {
	const maxPeers = 20
	var refused Refusals
	m, err := NewResourceManager(maxPeers, &refused, Readers{})
	require.NoError(t, err)
	defer m.Close()
	addr := multiaddr.StringCast("/ip4/127.0.0.1/tcp/1")
	for range 2 * maxPeers {
		c, err := m.OpenConnection(network.DirInbound, false, addr)
		require.NoError(t, err, "all of them may be in their handshake")
		defer c.Done()
	}
	_, err = m.OpenConnection(network.DirInbound, false, addr)
	require.ErrorIs(t, err, network.ErrResourceLimitExceeded)
	c, err := m.OpenConnection(network.DirOutbound, false, addr)
	require.NoError(t, err, "a node that is full may dial")
	defer c.Done()

	require.EqualValues(t, 1, refused.Connections.Load())
	require.Zero(t, refused.Addresses.Load()+refused.Streams.Load()+refused.Peers.Load()+refused.Protocols.Load()+
		refused.Services.Load()+refused.Memory.Load())
}

func TestOneSubnetCannotTakeAllConnectionSlots(t *testing.T) {
	const maxPeers = 60
	for _, test := range []struct {
		name, from string
		want       int
	}{
		{"one address", "/ip4/203.0.113.7/tcp/4747", 40},
		{"a /24", "/ip4/203.0.113.N/tcp/4747", 80},
		{"a /56", "/ip6/2001:db8:0:1::N/tcp/4747", 40},
		{"a /48", "/ip6/2001:db8:0:N0::1/tcp/4747", 80},
		{"a private network", "/ip4/192.168.1.N/tcp/4747", 2 * maxPeers},
		{"this machine", "/ip6/::1/tcp/4747", 2 * maxPeers},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var refused Refusals
				m, err := NewResourceManager(maxPeers, &refused, Readers{})
				require.NoError(t, err)
				defer m.Close()
				open := func(from string) error {
					time.Sleep(time.Second / newRate) // stay below the connection rate limit
					c, err := m.OpenConnection(network.DirInbound, false, multiaddr.StringCast(from))
					if err == nil {
						t.Cleanup(c.Done)
					}
					return err
				}
				opened := 0
				for i := range 2*maxPeers + 10 {
					if open(strings.ReplaceAll(test.from, "N", strconv.Itoa(i+1))) == nil {
						opened++
					}
				}
				require.Equal(t, test.want, opened)
				if test.want < 2*maxPeers {
					require.EqualValues(t, 2*maxPeers+10-test.want, refused.Addresses.Load())
					require.NoError(t, open("/ip4/198.51.100.1/tcp/4747"), "from elsewhere")
				}
			})
		})
	}
}

func TestSubnetThatKeepsReconnectingIsRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const maxPeers = 60
		m, err := NewResourceManager(maxPeers, new(Refusals), Readers{})
		require.NoError(t, err)
		defer m.Close()
		come := func(from string) (times int) {
			for range 1000 {
				if c, err := m.OpenConnection(network.DirInbound, false, multiaddr.StringCast(from)); err == nil {
					c.Done()
					times++
				}
			}
			return times
		}
		require.Equal(t, 40, come("/ip4/203.0.113.7/tcp/4747"))
		time.Sleep(time.Second)
		require.Equal(t, newRate, come("/ip4/203.0.113.7/tcp/4747"))
		require.Equal(t, 1000, come("/ip4/192.168.1.7/tcp/4747"))
	})
}

func TestRelayLimitsAllowAllNeighboursOfItsMembers(t *testing.T) {
	const maxPeers = 64
	m, err := NewResourceManager(maxPeers, new(Refusals), Readers{})
	require.NoError(t, err)
	defer m.Close()
	open := func(member int, dir network.Direction, speaks protocol.ID) {
		s, err := m.OpenStream(peer.ID(strconv.Itoa(member)), dir)
		require.NoError(t, err)
		t.Cleanup(s.Done)
		require.NoError(t, s.SetProtocol(speaks))
		require.NoError(t, s.SetService(relay.ServiceName))
	}
	connect := func(from, to int) {
		open(from, network.DirInbound, proto.ProtoIDv2Hop)
		open(to, network.DirOutbound, proto.ProtoIDv2Stop)
	}
	for member := range maxPeers {
		for i := range 8 {
			connect(member, (member+1+i)%maxPeers)
		}
	}
	for i := range RelayCircuits {
		connect(maxPeers+i, maxPeers+RelayCircuits)
	}
	open(maxPeers+RelayCircuits, network.DirInbound, proto.ProtoIDv2Hop) // it renews its place
}

func TestRefusedConnectionsNameTheSetting(t *testing.T) {
	for ip, why := range map[string]string{"11.0.0.1": "11.0.0.1 or its subnet has too many", "10.0.0.1": "this node has too many"} {
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			refused := Refusals{MaxPeers: 8, Latest: feature.Recent{Log: slog.New(slog.NewTextHandler(&log, nil))}}
			m, err := NewResourceManager(refused.MaxPeers, &refused, Readers{})
			require.NoError(t, err)
			defer m.Close()
			for range 20 {
				_, err = m.OpenConnection(network.DirInbound, false, multiaddr.StringCast("/ip4/"+ip+"/tcp/1"))
			}
			require.Error(t, err)
			var now, later feature.Report
			require.NoError(t, refused.Report(t.Context(), &now))
			require.Contains(t, now.Checks[0].Detail, "network.max_peers = 8: "+why)
			require.Equal(t, 1, strings.Count(log.String(), why))
			time.Sleep(5 * time.Minute)
			require.NoError(t, refused.Report(t.Context(), &later))
			require.Empty(t, later.Checks)
		})
	}
}
