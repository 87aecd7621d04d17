package admission

// This file keeps the state of another network out of the one that a node joins by invite.

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/store/atomicfile"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// HasForeignState reports whether the node is about to join by invite with the state of another network. A store that
// has one of the authorities as a member belongs to this network, which was open until now. Call it before Save.
func (n *Network) HasForeignState(st *store.Store) (bool, error) {
	if !n.Joining || n.Token == nil {
		return false, nil
	}
	if overlap(n.stored.Authorities, n.Authorities) {
		return false, nil // an earlier start has decided, and later writes are meant for this network
	}
	var used, knowsAuthority bool
	err := st.Load(wire.Members, func(c store.Copy) error {
		used = true
		knowsAuthority = knowsAuthority || slices.Contains(n.Authorities, replica.PeerOf(c.Owner).String())
		return nil
	})
	return used && !knowsAuthority, err
}

// SetAside moves those of the named files that exist, in order, to a new directory in the data directory.
func (n *Network) SetAside(names []string) (dir string, err error) {
	if dir, err = os.MkdirTemp(n.dir, "former-network-"); err != nil {
		return "", err
	}
	for _, name := range names {
		err := os.Rename(filepath.Join(n.dir, name), filepath.Join(dir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
	}
	return dir, errors.Join(atomicfile.SyncDir(dir), atomicfile.SyncDir(n.dir))
}
