package nat

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/client"
	"github.com/libp2p/go-libp2p/p2p/protocol/holepunch"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

// toldConn is a fake connection with only a remote address and statistics.
type toldConn struct {
	network.Conn
	addr string
	stat network.ConnStats
}

func (c toldConn) RemoteMultiaddr() multiaddr.Multiaddr { return multiaddr.StringCast(c.addr) }
func (c toldConn) Stat() network.ConnStats              { return c.stat }

func TestOneOfTwoRelayedConnectionsIsKept(t *testing.T) {
	const low, high, relay, direct = peer.ID("a"), peer.ID("b"), "/ip4/11.0.0.1/tcp/1/p2p-circuit", "/ip4/11.0.0.1/tcp/1"
	conn := func(addr string, dir network.Direction, limited bool) network.Conn {
		return toldConn{addr: addr, stat: network.ConnStats{Stats: network.Stats{Direction: dir, Limited: limited}}}
	}
	out, in := conn(relay, network.DirOutbound, false), conn(relay, network.DirInbound, false)
	// Both ends must drop the same connection: the one that high dialled.
	require.Equal(t, []network.Conn{in}, redundantRelayed(low, high, []network.Conn{out, in}))
	require.Equal(t, []network.Conn{out}, redundantRelayed(high, low, []network.Conn{out, in}))

	require.Empty(t, redundantRelayed(low, high, []network.Conn{in}))
	require.Empty(t, redundantRelayed(low, high, []network.Conn{in, in}))
	require.Empty(t, redundantRelayed(low, high, []network.Conn{conn(direct, network.DirOutbound, false), in}))
	require.Empty(t, redundantRelayed(low, high, []network.Conn{conn(relay, network.DirOutbound, true), in}), "the other one is without a limit")
}

func TestHolePunchIsRetriedWithBackoffWhilePeerIsRelayed(t *testing.T) {
	began := time.Now()
	conn := func(addr string, dir network.Direction) network.Conn {
		return toldConn{addr: addr, stat: network.ConnStats{Stats: network.Stats{Direction: dir, Opened: began}}}
	}
	in := conn("/ip4/11.0.0.1/tcp/1/p2p-circuit", network.DirInbound)
	var tries []int
	for i := range 40 {
		now := began.Add(time.Duration(i)*punchRetryAge + time.Second)
		if retryDue([]network.Conn{in}, now) {
			tries = append(tries, i)
		}
		require.False(t, retryDue([]network.Conn{in, conn("/ip4/11.0.0.1/tcp/1", network.DirOutbound)}, now), "connected directly")
		require.False(t, retryDue([]network.Conn{conn("/ip4/11.0.0.1/tcp/1/p2p-circuit", network.DirOutbound)}, now), "the other side begins")
	}
	require.Equal(t, []int{1, 2, 4, 8, 16, 32}, tries)
}

// punchSilent starts a hole punch to a relayed peer that accepts the stream and never responds.
func punchSilent(t *testing.T) (p *holePuncher, silent host.Host) {
	t.Helper()
	made := func(options ...libp2p.Option) host.Host {
		h, err := libp2p.New(options...)
		require.NoError(t, err)
		t.Cleanup(func() { h.Close() })
		return h
	}
	relay := made(libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"), libp2p.EnableRelayService(), libp2p.ForceReachabilityPublic())
	silent = made(libp2p.NoListenAddrs, libp2p.EnableRelay())
	asked := make(chan struct{})
	silent.SetStreamHandler(holepunch.Protocol, func(network.Stream) { close(asked) })
	_, err := client.Reserve(t.Context(), silent, peer.AddrInfo{ID: relay.ID(), Addrs: relay.Addrs()})
	require.NoError(t, err)

	h := made(libp2p.NoListenAddrs, libp2p.EnableRelay())
	through := multiaddr.StringCast(fmt.Sprintf("%s/p2p/%s/p2p-circuit", relay.Addrs()[0], relay.ID()))
	require.NoError(t, h.Connect(t.Context(), peer.AddrInfo{ID: silent.ID(), Addrs: []multiaddr.Multiaddr{through}}))
	p = newHolePuncher(slog.New(slog.DiscardHandler))
	p.start(h.(identifyHost), func() []multiaddr.Multiaddr { return addrs.MustParse([]string{"/ip4/11.0.0.1/tcp/1"}) })
	p.addrsChanged(peer.AddrInfo{ID: silent.ID()})
	<-asked
	return p, silent
}

func TestFrequentAddressChangesStartOneHolePunchAtATime(t *testing.T) {
	p, silent := punchSilent(t)
	before := runtime.NumGoroutine()
	for range 1000 {
		p.addrsChanged(peer.AddrInfo{ID: silent.ID()})
	}
	require.Less(t, runtime.NumGoroutine()-before, 100)
	require.NoError(t, silent.Close())
	p.close()
}

func TestSilentPeerDoesNotDelayClosingTheHolePuncher(t *testing.T) {
	p, _ := punchSilent(t)
	began := time.Now()
	p.close()
	require.Less(t, time.Since(began), holepunch.StreamTimeout/2)
}

// hangingHost is a host whose dials get no answer.
type hangingHost struct {
	host.Host
	dialling chan struct{}
}

func (h hangingHost) Connect(ctx context.Context, _ peer.AddrInfo) error {
	close(h.dialling)
	<-ctx.Done()
	return ctx.Err()
}

func TestDirectDialEndsWithThePeersLastConnection(t *testing.T) {
	var hosts [2]host.Host
	for i := range hosts {
		h, err := libp2p.New(libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"))
		require.NoError(t, err)
		defer h.Close()
		hosts[i] = h
	}
	other := peer.AddrInfo{ID: hosts[1].ID(), Addrs: hosts[1].Addrs()}
	require.NoError(t, hosts[0].Connect(t.Context(), other))

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	hanging, ended := hangingHost{hosts[0], make(chan struct{})}, make(chan error, 1)
	go func() { ended <- punchingHost{hanging}.Connect(ctx, other) }()
	<-hanging.dialling
	require.Empty(t, ended, "the peer is still connected")
	require.NoError(t, hosts[0].Network().ClosePeer(other.ID))
	require.ErrorIs(t, <-ended, context.Canceled)
}
