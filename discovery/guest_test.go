package discovery

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/stretchr/testify/require"
)

func TestConnectionsAreClosedOnlyWithOwnsHost(t *testing.T) {
	for limit, lower := range map[string]func(*Config){
		"Target": func(cfg *Config) { cfg.Low, cfg.Target = 1, 2 },
		"Most":   func(cfg *Config) { cfg.Most = 2 },
	} {
		for _, owns := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/%t", limit, owns), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					cfg := DefaultConfig()
					cfg.Network, cfg.OwnsHost = "test", owns
					lower(&cfg)
					closed := closedConnections(t, cfg)
					require.Equal(t, owns, closed > 0, "%d connections were closed", closed)
				})
			})
		}
	}
}

// closedConnections runs a full mesh of nine nodes for five minutes or until connections end, and counts those.
func closedConnections(t *testing.T, cfg Config) int64 {
	c := newCluster(t)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var closed atomic.Int64
	var hosts []host.Host
	for i := range 9 {
		h := c.host(i)
		h.Network().Notify(&network.NotifyBundle{DisconnectedF: func(network.Network, network.Conn) { closed.Add(1) }})
		for _, earlier := range hosts {
			require.NoError(t, h.Connect(ctx, *host.InfoFromHost(earlier)))
		}
		hosts = append(hosts, h)
	}
	for _, h := range hosts {
		d, err := New(h, cfg)
		require.NoError(t, err)
		running.Go(func() { _ = d.Run(ctx) })
	}
	for end := time.Now().Add(5 * time.Minute); closed.Load() == 0 && time.Now().Before(end); {
		time.Sleep(time.Second)
	}
	cancel()
	running.Wait()
	synctest.Wait()
	return closed.Load()
}
