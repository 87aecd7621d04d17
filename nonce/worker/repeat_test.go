package worker

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
)

// Workers see each other's leases 50 ms late. The cells take 10 ms, which is less than that delay, or the usual 1.5 s.
func TestNoCellIsRepeatedWhenLeasesArriveLate(t *testing.T) {
	for _, cell := range []uint64{1, 150} {
		synctest.Test(t, func(t *testing.T) {
			n := newNetwork()
			peers := n.startAll(t, 5)
			n.mu.Lock()
			for _, p := range peers {
				p.node.latency = 50 * time.Millisecond
			}
			n.mu.Unlock()
			got := await(t, peers[0], submit(t, peers[0], nonce.Job{Kind: "sleep", Range: nonce.Range{End: 160 * cell}, Cell: cell}))
			require.Equal(t, nonce.Exhausted, got.State)
			require.Zero(t, got.Duplicates, "cells of %d nonces", cell)
		})
	}
}
