// This file sets aside the files of another network before a node joins its own.

package node

import (
	"errors"
	"log/slog"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/admission"
	"github.com/p2pnode/p2pnode/node/internal/join"
	"github.com/p2pnode/p2pnode/node/internal/topics"
)

// networkData names the files in the data directory that belong to one network. The store is last, so that a start that
// is interrupted while it sets them aside is repeated.
var networkData = []string{
	join.PeersFile, consumersDir, "handler-cursors", "handler-journals", "event-senders", "consensus.db", "consensus.pin",
	storeFile + ".redo", storeFile + ".log", storeFile,
}

// setAsideForeignState gives the node an empty store if it has the state of another network.
func (n *Node) setAsideForeignState(key crypto.PrivKey, self peer.ID) error {
	cause := n.admission.CheckStore(self)
	switch {
	case errors.Is(cause, replica.ErrForeignStore):
	case cause != nil:
		return cause
	case n.admission.BeginsWithLink() && len(join.ReadPeers(n.cfg.DataDir, slog.New(slog.DiscardHandler))) > 0:
		cause = errors.New(join.PeersFile + " names the peers of a network whose store is gone")
	default:
		return nil
	}
	old := n.store
	n.store = nil
	if err := old.Close(); err != nil {
		return err
	}
	shared := []string{DefaultConfig(n.cfg.Profile).Node.IdentityFile, admission.File, topics.File}
	dir, err := n.admission.SetAside(shared, networkData)
	if err != nil {
		return NewError(CodeStoreUnreadable, err, "cannot set aside the state of another network: "+err.Error(),
			"check that the data directory is writable and has free space, or choose an empty one with --home")
	}
	n.log.Warn("set aside the state of another network; this node joins without its keys", "dir", dir, "cause", cause,
		"hint", "to use that state again, run the node with its former settings and --home "+dir)
	if err := n.openStore(key); err != nil {
		return err
	}
	n.admission.UseStore(n.store)
	if n.admission.Founds(self) { // it has no access list to wait for
		return setNew(n.store, self)
	}
	return nil
}
