package bootstrap

import (
	"context"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	ma "github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
	"github.com/stretchr/testify/require"
)

// balance returns an address that hands out its connections to the hosts in turn.
func balance(t *testing.T, hosts ...host.Host) ma.Multiaddr {
	listener, err := manet.Listen(ma.StringCast("/ip4/127.0.0.1/tcp/0"))
	require.NoError(t, err)
	var copying sync.WaitGroup
	t.Cleanup(copying.Wait)
	context.AfterFunc(t.Context(), func() { listener.Close() })
	pipe := func(to, from net.Conn) {
		defer context.AfterFunc(t.Context(), func() { from.Close() })()
		_, _ = io.Copy(to, from)
		to.Close()
	}
	copying.Go(func() {
		for turn := 0; ; turn++ {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			if server, err := manet.Dial(hosts[turn%len(hosts)].Addrs()[0]); err == nil {
				copying.Go(func() { pipe(server, client) })
				copying.Go(func() { pipe(client, server) })
			}
		}
	})
	return listener.Multiaddr()
}

func TestDialerConnectsThroughALoadBalancerThatAlsoLeadsToItself(t *testing.T) {
	t.Parallel()
	var hosts []host.Host
	for range 4 {
		hosts = append(hosts, loopbackHost(t, "/ip4/127.0.0.1/tcp/0"))
	}
	d := newDialer(t, hosts[0], peer.AddrInfo{Addrs: []ma.Multiaddr{balance(t, hosts...)}})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.True(t, d.attempt(ctx, d.targets[0]), "the first attempt")
	require.True(t, slices.ContainsFunc(hosts[1:], func(h host.Host) bool { return linked(hosts[0], h) }))
	require.Equal(t, 1, d.State().Connected)
}
