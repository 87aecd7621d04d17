// This file gives a starting node the state of its network: it sets aside that of another one, and takes back its own.

package node

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/discovery"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/node/internal/admission"
	"github.com/p2pnode/p2pnode/node/internal/history"
	"github.com/p2pnode/p2pnode/node/internal/join"
	"github.com/p2pnode/p2pnode/node/internal/members"
	"github.com/p2pnode/p2pnode/node/internal/topics"
)

// networkData names the files in the data directory that belong to one network.
var networkData = []string{
	join.PeersFile, secretFile, consumersDir, "handler-cursors", "handler-journals", "event-senders", "consensus.db", "consensus.pin",
	members.LastSeenFile, history.Dir, storeFile + ".redo", storeFile + ".log", storeFile,
}

func (c *Config) networkFiles() admission.Files {
	return admission.Files{
		Dir: c.DataDir, Data: networkData, Settings: []string{admission.File, admission.NameFile, topics.File},
		Identity: DefaultConfig(c.Profile).Node.IdentityFile,
	}
}

// chooseState resolves the node's network, and leaves n.store with the state of that network, or empty.
func (n *Node) chooseState(key crypto.PrivKey, self peer.ID) (err error) {
	a := &n.admission
	if a.Network, err = n.cfg.network(self, n.store); n.store == nil {
		return err
	}
	peers := n.cachedIDs()
	if err == nil && !n.newList {
		err = a.CheckSuccession(self)
	}
	if err == nil {
		err = a.CheckStore(self, peers)
	}
	isForeign := errors.Is(err, replica.ErrForeignStore)
	var former string
	switch {
	case isForeign, errors.Is(err, admission.ErrOtherName):
		former = n.findFormerState(self, func(*admission.Network) bool { return true })
	case err == nil && !a.HasKeys(): // the node has created an empty store while its state was set aside
		former = n.findFormerState(self, func(f *admission.Network) bool { return f.HasKeys() && a.IsSame(f, self, peers) })
	}
	if !isForeign && former == "" {
		return err
	}
	return n.exchangeState(key, self, former, err)
}

// cachedIDs returns the peers in the peer cache.
func (n *Node) cachedIDs() []peer.ID {
	return convert(join.ReadPeers(n.cfg.DataDir, n.log), func(p discovery.Remembered) peer.ID { return p.Info.ID })
}

// findFormerState returns the directory that holds the node's latest state in the network that its settings name, or "". It
// prefers a state with keys, and passes over those that wanted rejects.
func (n *Node) findFormerState(self peer.ID, wanted func(*admission.Network) bool) (dir string) {
	dirs, err := n.cfg.networkFiles().Former()
	var best *admission.Network
	for _, candidate := range dirs {
		path := filepath.Join(candidate, storeFile)
		if _, missing := os.Stat(path); missing != nil {
			continue
		}
		st, _, unusable := store.Open(path, time.Now())
		if err = errors.Join(err, unusable); unusable != nil {
			continue
		}
		if former := n.admission.ResolveFormer(candidate, st, self); former != nil && wanted(former) && former.Supersedes(best) {
			dir, best = candidate, former
		}
		err = errors.Join(err, st.Close())
	}
	if err != nil {
		n.log.Warn("cannot examine all the state that was set aside earlier", "error", err)
	}
	return dir
}

// exchangeState sets the node's state aside. It continues with the state in former, or with an empty store if that is "".
func (n *Node) exchangeState(key crypto.PrivKey, self peer.ID, former string, cause error) error {
	a, files, old := &n.admission, n.cfg.networkFiles(), n.store
	n.store = nil
	if err := old.Close(); err != nil {
		return err
	}
	aside, err := files.SetAside(former)
	if err != nil {
		return moveError(err)
	}
	if err := n.openStore(key); err != nil {
		return err
	}
	if former != "" {
		n.log.Info("took back the state that was set aside for this network", "from", former, "replaced", aside)
		a.Network, err = n.cfg.network(self, n.store)
		return err
	}
	n.log.Warn("set aside the state of another network; this node joins without its keys", "dir", aside, "cause", cause,
		"hint", "a start for that network takes it back; or run the node with its former settings and --home "+aside)
	a.UseStore(n.store)
	if a.Founds(self) { // it has no access list to wait for
		return setNew(n.store, self)
	}
	return nil
}

func moveError(err error) error {
	return NewError(CodeStoreUnreadable, err, "cannot move the state of a network within the data directory: "+err.Error(),
		"check that the data directory is writable and has free space, or choose an empty one with --home")
}
