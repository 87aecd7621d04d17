package node

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/netcheck"
	"github.com/p2pnode/p2pnode/testnet/testkit/porttest"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

// startOnOnePort starts a node that listens on the same port with TCP and QUIC and is its own bootstrap peer. It returns its HOST:PORT.
func startOnOnePort(t *testing.T, cfg Config) (*Node, string) {
	t.Helper()
	port := porttest.Reserve(t)
	addr := fmt.Sprint("127.0.0.1:", port)
	cfg.Network.Listen = []string{fmt.Sprintf("/ip4/127.0.0.1/tcp/%d", port), fmt.Sprintf("/ip4/127.0.0.1/udp/%d/quic-v1", port)}
	cfg.Network.Bootstrap = []string{addr}
	n, err := Start(t.Context(), cfg, Options{keySource: testseed.Reader(t)})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	return n, addr
}

func TestNodesJoinThroughHostAndPort(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("the first node waits 5 s for a peer")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	first, address := startOnOnePort(t, localConfig(t, "first"))
	require.Eventually(t, func() bool { return first.bootstrap.State().Wanted == 0 }, time.Minute, 10*time.Millisecond)
	require.NoError(t, first.Join(ctx, address), "its own address is skipped")

	cfg := localConfig(t, "configured")
	cfg.Network.Bootstrap = []string{address}
	configured := start(t, cfg)
	require.NoError(t, configured.Replica().AwaitSync(ctx))
	require.Eventually(t, func() bool {
		seeds, _ := netcheck.IdentifySeeds(ctx, configured.host, cfg.Network.Bootstrap)
		return len(seeds) == 1 && seeds[0].ID == first.Info().ID
	}, time.Minute, 10*time.Millisecond, "netcheck dials the peer behind the address")

	require.NoError(t, start(t, localConfig(t, "joining")).Join(ctx, address))
}

func TestCloneOfTheBootstrapNodeIsFoundThroughHostAndPort(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("the first node waits 5 s for a peer")
	}
	original := localConfig(t, "original")
	_, address := startOnOnePort(t, original)
	cfg := localConfig(t, "clone")
	cfg.Node.IdentityFile, cfg.Network.Bootstrap = original.IdentityPath(), []string{address}
	clone, err := New(cfg, Options{keySource: testseed.Reader(t)})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	var result error
	go func() { defer close(done); result = clone.Run(ctx) }()
	defer func() { cancel(); <-done }()
	require.Eventually(t, func() bool { // a clone that is found late keeps running, but does not write
		identity, err := clone.Replica().Identity(ctx)
		select {
		case <-done:
			return errors.Is(result, replica.ErrIdentityConflict)
		default:
			return err == nil && identity.Stopped
		}
	}, 2*time.Minute, 10*time.Millisecond)
}
