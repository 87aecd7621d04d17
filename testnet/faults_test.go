package testnet

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/ping"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/faultnet"
)

// The nodes run in this process and listen on one transport only, since a testnet's nodes would always choose TCP.
func TestFaultsActOnExistingConnectionsOfEachTransport(t *testing.T) {
	t.Parallel()
	for _, transport := range []string{"/tcp/0", "/udp/0/quic-v1"} {
		t.Run(transport, func(t *testing.T) {
			t.Parallel()
			l, err := Options{Dir: t.TempDir()}.Layout()
			require.NoError(t, err)
			p := Plan{Nodes: []PlannedNode{{Name: "n1"}, {Name: "n2"}}}
			require.NoError(t, l.writeRules(p))
			var nodes []*node.Node
			for i, pn := range p.Nodes {
				cfg := node.DefaultConfig(node.ProfileLocal)
				cfg.DataDir, cfg.Network.Name, cfg.Network.Listen = l.Home(pn.Name), l.Network(), []string{"/ip4/127.0.0.1" + transport}
				n, err := node.Start(t.Context(), cfg, node.Options{})
				require.NoError(t, err)
				t.Cleanup(func() { n.Close() })
				nodes = append(nodes, n)
				p.Nodes[i].Port, err = net.LookupPort("tcp", strings.Split(n.Addrs()[0], "/")[4])
				require.NoError(t, err)
			}
			inject := func(f Faults) {
				p.Faults = f
				require.NoError(t, l.writeRules(p))
				time.Sleep(faultnet.Refresh)
			}
			inject(Faults{})
			h := nodes[0].Replica().Host()
			other, err := peer.AddrInfoFromP2pAddr(multiaddr.StringCast(nodes[1].Addrs()[0]))
			require.NoError(t, err)
			require.NoError(t, h.Connect(t.Context(), *other))
			roundTrip := func() time.Duration {
				for end := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
					r := ping.Result{Error: h.Connect(t.Context(), *other)}
					if r.Error == nil {
						r = pingOnce(t.Context(), h, other.ID, time.Minute)
					}
					if r.Error == nil || time.Now().After(end) {
						require.NoError(t, r.Error)
						return r.RTT
					}
				}
			}
			roundTrip()

			inject(Faults{Delay: 150 * time.Millisecond})
			require.GreaterOrEqual(t, roundTrip(), 300*time.Millisecond)
			inject(Faults{Partition: [][]string{{"n1"}, {"n2"}}})
			require.Error(t, pingOnce(t.Context(), h, other.ID, time.Second).Error)
			inject(Faults{})
			roundTrip()
		})
	}
}

func TestANodeOutsideATestnetIgnoresTheRules(t *testing.T) {
	t.Parallel()
	var nodes []*node.Node
	var ports []string
	for range 2 {
		cfg := node.DefaultConfig(node.ProfileLocal)
		cfg.DataDir = t.TempDir()
		require.NoError(t, os.Chmod(cfg.DataDir, 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(cfg.DataDir, faultnet.File), []byte(`{"ports":[]}`), 0o600))
		n, err := node.Start(t.Context(), cfg, node.Options{})
		require.NoError(t, err)
		t.Cleanup(func() { n.Close() })
		nodes = append(nodes, n)
		for _, addr := range n.Addrs() {
			ports = append(ports, strings.Split(addr, "/")[4])
		}
		all := strings.Join(ports, ",")
		require.NoError(t, os.WriteFile(filepath.Join(cfg.DataDir, faultnet.File), []byte(`{"ports":[`+all+`],"cut":[`+all+`]}`), 0o600))
	}
	time.Sleep(faultnet.Refresh)
	require.NoError(t, nodes[1].Join(t.Context(), nodes[0].Addrs()...))
}

// pingOnce pings p, and fails after limit.
func pingOnce(ctx context.Context, h host.Host, p peer.ID, limit time.Duration) ping.Result {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if r, answered := <-ping.Ping(ctx, h, p); answered {
		return r
	}
	return ping.Result{Error: ctx.Err()}
}
