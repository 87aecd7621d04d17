package discovery

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/zeroconf/v2"
	ma "github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"
)

func runIP(t *testing.T, commands ...string) {
	t.Helper()
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n"))
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func listenEverywhere(t *testing.T, port int) host.Host {
	t.Helper()
	h, err := libp2p.New(libp2p.ListenAddrStrings(fmt.Sprint("/ip4/0.0.0.0/tcp/", port)))
	require.NoError(t, err)
	t.Cleanup(func() { h.Close() })
	return h
}

func TestMDNSFollowsNewAddressAmongBridges(t *testing.T) {
	if !enterNamespace(t) {
		return
	}
	for i := range 30 {
		runIP(t, fmt.Sprintf("addr add 172.17.%d.1/24 dev lo", i))
	}
	cfg := DefaultConfig()
	cfg.Network, cfg.MDNS = "test", true
	d, err := New(listenEverywhere(t, 4747), cfg)
	require.NoError(t, err)
	announced, queried := make(chan []ma.Multiaddr, 8), make(chan struct{}, 8)
	d.announce = func(_ string, addrs []ma.Multiaddr) (func(), error) {
		announced <- addrs
		return func() {}, nil
	}
	d.browse = func(ctx context.Context, _, _ string, _ chan<- *zeroconf.ServiceEntry, _ ...zeroconf.ClientOption) error {
		queried <- struct{}{}
		<-ctx.Done()
		return nil
	}
	ended := make(chan error)
	go func() { ended <- d.Run(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-ended) })
	<-announced
	<-queried

	runIP(t, "addr add 172.31.5.12/24 dev lo")
	require.Eventually(t, func() bool { return len(announced) > 0 && len(queried) > 0 }, mdnsAddrCheck*3/4, 50*time.Millisecond)
	addrs := <-announced
	require.Len(t, addrs, mdnsAddrsPerPacket)
	require.Contains(t, fmt.Sprint(addrs), "/ip4/172.31.5.12/")
}

func TestPeerCacheKeepsAddressThatWorked(t *testing.T) {
	if !enterNamespace(t) {
		return
	}
	for i := range 30 {
		runIP(t, fmt.Sprintf("addr add 172.17.%d.1/24 dev lo", i))
	}
	cfg := DefaultConfig()
	cfg.Network, cfg.MDNS = "test", false
	a, b := listenEverywhere(t, 4747), listenEverywhere(t, 4748)
	d, stopA := run(t, a, cfg)
	defer stopA()
	_, stopB := run(t, b, cfg)
	defer stopB()
	worked := ma.StringCast("/ip4/172.17.29.1/tcp/4748") // ranks last
	require.NoError(t, a.Connect(t.Context(), peer.AddrInfo{ID: b.ID(), Addrs: []ma.Multiaddr{worked}}))
	require.Eventually(t, func() bool {
		cache := d.Remembered(t.Context())
		return len(cache) == 1 && cache[0].Info.Addrs[0].Equal(worked)
	}, time.Minute, 50*time.Millisecond)

	restarted := newConnector(d).table
	restarted.restore(d.Remembered(t.Context())[0], time.Now())
	restarted.offer(peer.AddrInfo{ID: b.ID(), Addrs: boundAddrs(b.Addrs())}, time.Now())
	require.Equal(t, worked, restarted.byPeer[b.ID()].addrs()[0])
}
