package silence

import (
	"context"
	"io"
	"log/slog"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/client"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/relay"
	"github.com/marcopolo/simnet"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multistream"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/discovery/addrrank"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/probe"
	"github.com/p2pnode/p2pnode/testnet/quicnet"
)

const (
	firstIP, secondIP = "1.0.0.1", "1.0.1.1" // of the server
	clientIP          = "1.0.2.1"
	ownID, foreignID  = "/p2pnode/test/beat/1.0.0", "/chat/1.0.0"
)

// lab is a server with two addresses, and a monitored client.
type lab struct {
	t              *testing.T
	net            *quicnet.Network
	lost           sync.Map // the IP addresses whose packets are lost
	server, client host.Host
	monitor        *Monitor
	failed         atomic.Value // the latest address that was reported, as a string
	handshakes     atomic.Int32 // packets with which the client has begun one
	delay          atomic.Int64 // of each packet, beyond 20 ms
	largest        atomic.Int32 // if it is not 0, larger packets are lost
}

func inLab(t *testing.T, bitsPerSecond int, test func(*lab)) {
	synctest.Test(t, func(t *testing.T) {
		l := &lab{t: t}
		l.net = quicnet.New(t, func(p *simnet.Packet) time.Duration {
			from, to := quicnet.Ends(p)
			data := reflect.ValueOf(p).Elem().FieldByName("buf").Bytes() // simnet has no accessor
			if isInitial := data[0]&0xb0 == 0x80; isInitial && from.String() == clientIP {
				l.handshakes.Add(1)
			}
			if largest := int(l.largest.Load()); largest > 0 && len(data) > largest && to.String() == firstIP {
				return quicnet.Lost
			}
			_, lostFrom := l.lost.Load(from.String())
			if _, lostTo := l.lost.Load(to.String()); lostFrom || lostTo {
				return quicnet.Lost
			}
			return 20*time.Millisecond + time.Duration(l.delay.Load())
		})
		l.server = l.host(firstIP, 0, libp2p.ListenAddrStrings("/ip4/"+secondIP+"/udp/8000/quic-v1"))
		l.client = l.host(clientIP, bitsPerSecond)
		for _, id := range []protocol.ID{ownID, foreignID} {
			l.server.SetStreamHandler(id, func(s network.Stream) { _, _ = io.Copy(io.Discard, s) })
		}
		l.monitor = New(Config{
			Prober: &probe.Prober{Host: l.client, Rule: &addrrank.Rule{Host: l.client, Trusted: true}},
			Conns:  l.client.Network().Conns, IsNode: func(peer.ID) bool { return true },
			Silent: func(c network.Conn) { l.failed.Store(c.RemoteMultiaddr().String()) }, Log: slog.New(slog.DiscardHandler),
		})
		go l.monitor.Run(t.Context())
		go every(t.Context(), time.Second, l.monitor.Check)
		test(l)
	})
}

func every(ctx context.Context, interval time.Duration, f func()) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(interval):
			f()
		}
	}
}

func (l *lab) host(ip string, bitsPerSecond int, options ...libp2p.Option) host.Host {
	h := l.net.Host(ip, bitsPerSecond, options...)
	l.t.Cleanup(func() { h.Close() })
	return h
}

// talk connects the client at addr, and keeps sending on a stream.
func (l *lab) talk(addr string, id protocol.ID, size int) network.Conn {
	ctx := l.t.Context()
	info := peer.AddrInfo{ID: l.server.ID(), Addrs: []multiaddr.Multiaddr{multiaddr.StringCast(addr)}}
	require.NoError(l.t, l.client.Connect(ctx, info))
	s, err := l.client.NewStream(ctx, l.server.ID(), id)
	require.NoError(l.t, err)
	go every(ctx, 700*time.Millisecond, func() { _, _ = s.Write(make([]byte, size)) })
	time.Sleep(3 * time.Second)
	l.handshakes.Store(0)
	return s.Conn()
}

func quicAt(ip string) string { return "/ip4/" + ip + "/udp/8000/quic-v1" }

func (l *lab) requireMovedTo(ip string) {
	conns := l.client.Network().ConnsToPeer(l.server.ID())
	require.Len(l.t, conns, 1)
	require.Equal(l.t, quicAt(ip), conns[0].RemoteMultiaddr().String())
}

func TestConnectionMovesToTheAddressThatStillWorks(t *testing.T) {
	inLab(t, 0, func(l *lab) {
		l.talk(quicAt(firstIP), ownID, 10)
		l.lost.Store(firstIP, true)
		time.Sleep(5 * time.Second)
		l.requireMovedTo(secondIP)
		require.Equal(l.t, quicAt(firstIP), l.failed.Load())
	})
}

func TestMissedPeerDoesNotDelayTheFasterTest(t *testing.T) {
	inLab(t, 0, func(l *lab) {
		l.talk(quicAt(firstIP), ownID, 10)
		l.lost.Store(firstIP, true)
		l.monitor.Missed(l.server.ID())
		time.Sleep(5 * time.Second)
		l.requireMovedTo(secondIP)
	})
}

func TestConnectionThatPassesOnlyAcknowledgementsIsReplacedAfterAMiss(t *testing.T) {
	inLab(t, 0, func(l *lab) {
		conn := l.talk(quicAt(firstIP), ownID, 5000)
		back, err := l.server.Network().ConnsToPeer(l.client.ID())[0].NewStream(l.t.Context())
		require.NoError(l.t, err)
		l.client.SetStreamHandler(ownID, func(s network.Stream) { _, _ = io.Copy(io.Discard, s) })
		require.NoError(l.t, multistream.SelectProtoOrFail(ownID, back))
		go every(l.t.Context(), 300*time.Millisecond, func() { _, _ = back.Write([]byte{0}) })
		l.largest.Store(600)
		time.Sleep(10 * time.Second)
		require.False(l.t, conn.IsClosed(), "packets still arrive")

		l.monitor.Missed(l.server.ID())
		time.Sleep(14 * time.Second)
		l.requireMovedTo(secondIP)
	})
}

func TestDistantConnectionCausesNoHandshake(t *testing.T) {
	inLab(t, 0, func(l *lab) {
		l.delay.Store(int64(700 * time.Millisecond))
		s, err := l.talk(quicAt(firstIP), ownID, 0).NewStream(l.t.Context())
		require.NoError(l.t, err)
		require.NoError(l.t, multistream.SelectProtoOrFail(ownID, s))
		time.Sleep(10 * time.Second)
		l.handshakes.Store(0)
		for range 30 {
			_, err = s.Write(make([]byte, 5000))
			require.NoError(l.t, err)
			l.monitor.Missed(l.server.ID())
			time.Sleep(4100 * time.Millisecond)
		}
		require.Zero(l.t, l.handshakes.Load())
	})
}

func TestConnectionWithAStreamOfTheApplicationGetsLongerToRecover(t *testing.T) {
	inLab(t, 0, func(l *lab) {
		conn := l.talk(quicAt(firstIP), foreignID, 10)
		l.lost.Store(firstIP, true)
		time.Sleep(6 * time.Second)
		l.lost.Clear()
		time.Sleep(time.Minute)
		require.False(l.t, conn.IsClosed())

		l.lost.Store(firstIP, true)
		time.Sleep(15 * time.Second)
		l.requireMovedTo(secondIP)
	})
}

func TestPeerThatAnswersNowhereKeepsItsConnectionAndIsSeldomDialled(t *testing.T) {
	const packetsPerAttempt = 2 * 10 // two addresses, and the retransmissions of 5 s
	inLab(t, 0, func(l *lab) {
		conn := l.talk(quicAt(firstIP), ownID, 10)
		l.lost.Store(firstIP, true)
		l.lost.Store(secondIP, true)
		time.Sleep(25 * time.Second)
		require.False(l.t, conn.IsClosed())
		require.InDelta(l.t, 3*packetsPerAttempt, l.handshakes.Load(), packetsPerAttempt)
	})
}

func TestSaturatedSlowLinkAndIdleConnectionCauseNoAttempt(t *testing.T) {
	for name, size := range map[string]int{"saturated": 1 << 20, "idle": 0} {
		t.Run(name, func(t *testing.T) {
			inLab(t, 40_000, func(l *lab) {
				conn := l.talk(quicAt(firstIP), ownID, size)
				time.Sleep(3 * time.Minute)
				require.False(l.t, conn.IsClosed())
				require.Zero(l.t, l.handshakes.Load())
			})
		})
	}
}

func TestRelayedConnectionIsReplacedOnlyIfItsPingIsLost(t *testing.T) {
	inLab(t, 0, func(l *lab) {
		const relayIP = "1.0.3.1"
		relayHost := l.host(relayIP, 0)
		service, err := relay.New(relayHost, relay.WithInfiniteLimits())
		require.NoError(l.t, err)
		defer service.Close()
		_, err = client.Reserve(l.t.Context(), l.server, *host.InfoFromHost(relayHost))
		require.NoError(l.t, err)
		conn := l.talk(quicAt(relayIP)+"/p2p/"+relayHost.ID().String()+"/p2p-circuit", ownID, 10)

		l.monitor.Missed(l.server.ID())
		time.Sleep(time.Minute)
		require.False(l.t, conn.IsClosed())

		l.lost.Store(relayIP, true)
		l.lost.Store(secondIP, true)
		l.monitor.Missed(l.server.ID())
		time.Sleep(13 * time.Second)
		l.requireMovedTo(firstIP)
	})
}

func TestSilenceNeedsTwoChecksWithoutAnAnswer(t *testing.T) {
	overTCP := func(acked uint64, pending bool) acks { return acks{known: true, received: acked, pending: pending} }
	overQUIC := func(received, sent uint64) acks { return acks{known: true, received: received, sent: sent} }
	for name, test := range map[string]struct {
		checks []acks
		silent bool // at the last check, and at no earlier one
	}{
		"TCP data that was just sent":   {[]acks{overTCP(5, false), overTCP(5, true)}, false},
		"TCP data that stays pending":   {[]acks{overTCP(5, false), overTCP(5, true), overTCP(5, true)}, true},
		"a TCP transfer that advances":  {[]acks{overTCP(5, true), overTCP(6, true), overTCP(7, true)}, false},
		"a last QUIC acknowledgement":   {[]acks{overQUIC(5, 5), overQUIC(5, 6), overQUIC(5, 6)}, false},
		"QUIC packets that add up":      {[]acks{overQUIC(5, 5), overQUIC(5, 7), overQUIC(5, 9)}, true},
		"a QUIC transfer that advances": {[]acks{overQUIC(5, 5), overQUIC(6, 500)}, false},
		"a transport that shows none":   {[]acks{{}, {}, {}}, false},
	} {
		var p progress
		for i, check := range test.checks {
			require.Equal(t, test.silent && i == len(test.checks)-1, p.isSilent(check), "%s, check %d", name, i)
		}
	}
}
