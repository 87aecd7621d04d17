package node

import (
	"fmt"
	"testing"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/stretchr/testify/require"
)

// loopback starts nodes at simulated loopback addresses. Tests that wait for a timer use it, because its time is virtual.
type loopback struct {
	internet
	hosts int
}

func onLoopback(t *testing.T, test func(*testing.T, *loopback)) {
	onInternet(t, func(t *testing.T, net internet) { test(t, &loopback{internet: net}) })
}

func (l *loopback) nextIP() string {
	l.hosts++
	return fmt.Sprint("127.0.9.", l.hosts)
}

// start gives the node a new address, unless cfg has a single one.
func (l *loopback) start(cfg Config) *running { return l.startWith(cfg, Options{}) }

func (l *loopback) startWith(cfg Config, opts Options) *running {
	if len(cfg.Network.Listen) != 1 {
		cfg.Network.Listen = []string{quicAt(l.nextIP())}
	}
	opts.transport = new(libp2p.ChainOptions(l.net.Transport(0), withoutAutoNAT))
	return startWith(l.t, cfg, opts)
}

// strangersRelay is like the function of that name.
func (l *loopback) strangersRelay() (host.Host, string) {
	h := l.net.Host(l.nextIP(), 0, libp2p.EnableRelayService(), libp2p.ForceReachabilityPublic())
	l.t.Cleanup(func() { require.NoError(l.t, h.Close()) })
	return h, fmt.Sprintf("%s/p2p/%s", h.Addrs()[0], h.ID())
}
