package node

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/bootstrap"
)

func TestNodesFindEachOtherAgainWithoutTheirBootstrap(t *testing.T) {
	t.Parallel()
	hub := start(t, localConfig(t, "hub"))
	a, b := localConfig(t, "a"), localConfig(t, "b")
	a.Network.Listen, b.Network.Listen = []string{ownAddress(t)}, []string{ownAddress(t)}
	a.Network.Bootstrap = []string{hub.address()}
	b.Network.Bootstrap = []string{hub.address()}
	first, second := start(t, a), start(t, b)
	first.awaitStatus(t, second.Info().ID, "alive")
	require.Eventually(t, func() bool {
		return len(first.discovery.Remembered(context.Background())) >= 2 && len(second.discovery.Remembered(context.Background())) >= 2
	}, time.Minute, 20*time.Millisecond)
	require.NoError(t, hub.stop())
	require.NoError(t, first.stop())
	require.NoError(t, second.stop())

	peers, err := bootstrap.ReadPeers(filepath.Join(a.DataDir, "peers.json"), time.Now())
	require.NoError(t, err)
	require.Len(t, peers, 2)
	a.Network.Bootstrap, b.Network.Bootstrap = nil, nil // as if the bootstrap peer were gone
	again, other := start(t, a), start(t, b)
	again.awaitStatus(t, other.Info().ID, "alive")
}

func TestDamagedPeerCacheDoesNotPreventStart(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "a")
	require.NoError(t, os.MkdirAll(cfg.DataDir, 0o700))
	path := filepath.Join(cfg.DataDir, "peers.json")
	require.NoError(t, os.WriteFile(path, []byte("{"), 0o600))
	n := start(t, cfg)
	require.FileExists(t, path+".damaged")
	require.NoFileExists(t, path)
	require.NoError(t, n.stop())
	require.NoFileExists(t, path, "it met nobody")
}

func TestTheAgeOfTheLastAdvertisementIsExported(t *testing.T) {
	t.Parallel()
	onLoopback(t, func(t *testing.T, net *loopback) {
		a := net.start(localConfig(t, "a"))
		cfg := localConfig(t, "b")
		cfg.Network.Bootstrap = []string{a.address()}
		b := net.start(cfg)
		exported := func() bool {
			for _, m := range b.Metrics() {
				if strings.HasSuffix(m.Name, "_last_advertise_age_seconds") {
					return m.Value >= 0 && m.Value < 60
				}
			}
			return false
		}
		require.Eventually(t, exported, time.Minute, 20*time.Millisecond)
	})
}
