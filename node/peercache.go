// This file holds the peer cache, which lets a restarted node rejoin without a bootstrap peer.

package node

import (
	"context"
	"path/filepath"
	"time"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/discovery"
)

const (
	// peersFile is the name of the peer cache in the data directory.
	peersFile = "peers.json"

	// The cache is first written after peersFirst and then every peersEvery, which bounds what a crash loses. A write is
	// typically at most 40 KB. Guesses.
	peersFirst = 10 * time.Second
	peersEvery = 5 * time.Minute
)

func (n *Node) peersPath() string { return filepath.Join(n.cfg.DataDir, peersFile) }

// readPeers reads the peer cache. An unreadable file is logged and does not prevent the start.
func (n *Node) readPeers() []discovery.Remembered {
	if n.cfg.inMemory() {
		return nil
	}
	peers, err := bootstrap.ReadPeers(n.peersPath(), time.Now())
	if err != nil {
		n.log.Warn("cannot read the peer cache; starting without it", "error", err)
	}
	remembered := make([]discovery.Remembered, len(peers))
	for i, p := range peers {
		remembered[i] = discovery.Remembered(p)
	}
	return remembered
}

// savePeersLoop writes the peer cache periodically until ctx is done.
func (n *Node) savePeersLoop(ctx context.Context) {
	timer := time.NewTimer(peersFirst)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			n.writePeers(ctx)
			timer.Reset(peersEvery)
		}
	}
}

// writePeers writes the peer cache. If there are no peers to write, it keeps the existing file.
func (n *Node) writePeers(ctx context.Context) {
	if n.cfg.inMemory() {
		return
	}
	remembered := n.discovery.Remembered(ctx)
	if len(remembered) == 0 || ctx.Err() != nil {
		return
	}
	peers := make([]bootstrap.Peer, len(remembered))
	for i, r := range remembered {
		peers[i] = bootstrap.Peer(r)
	}
	if err := bootstrap.WritePeers(n.peersPath(), peers); err != nil {
		n.log.Warn("cannot write the peer cache; will retry", "error", err, "in", peersEvery)
	}
}
