package admission

// This file keeps the state of another network out of the one that a node joins.

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/store/atomicfile"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// linkRecordName names the linkRecord among the local records of the store.
const linkRecordName = "link"

// linkRecord is what a store remembers of the latest link that it was used with.
type linkRecord struct {
	Members []peer.ID `json:"members"` // those in the link, which the store need not know yet, or any more
	Origin  bool      `json:"origin"`  // the node has entered its network by a link
}

// storeFacts is what decides whether a node may follow a link with its store.
type storeFacts struct {
	used     bool // it has a copy on members
	isMember bool // it has that of another node, which a reader does not get
	link     linkRecord
}

// readFacts examines the store of the node self. st may be nil.
func readFacts(st *store.Store, self peer.ID) (f storeFacts, err error) {
	if st == nil {
		return f, nil
	}
	if record, _ := st.Local(linkRecordName); json.Unmarshal(record, &f.link) != nil {
		f.link = linkRecord{} // a damaged record is treated like a missing one
	}
	err = st.Load(wire.Members, func(c store.Copy) error {
		f.used, f.isMember = true, f.isMember || replica.PeerOf(c.Owner) != self
		return nil
	})
	return f, err
}

// CheckStore returns an error that wraps replica.ErrForeignStore if the node must set its state aside before it joins. It returns
// a *feature.Error if the node must not start. Call it before Save.
func (n *Network) CheckStore(self peer.ID) error {
	authorities, members := n.newlyNamed()
	err := replica.CheckStore(n.store, self, n.Name, authorities, members)
	if n.link == nil || !n.facts.isMember {
		return err
	}
	// The former peers of a member would dial it again, and could then exchange keys with the other network through it.
	// A member that became a reader would drop the keys that it has.
	if errors.Is(err, replica.ErrForeignStore) || len(authorities) > 0 {
		return feature.NewError("bad-config", nil, "the link is for another network than the one whose state is in "+n.dir,
			"that state is unchanged, and the node has it if it runs without the link; to follow the link, choose another directory with --home")
	}
	return err
}

// newlyNamed returns the peers by which an invite or a link identifies the network. It returns none if an earlier start has
// accepted that network, because later writes are meant for it.
func (n *Network) newlyNamed() (authorities, members []peer.ID) {
	switch {
	case overlap(n.stored.Authorities, n.Authorities):
		return nil, nil
	case n.Joining && n.Token != nil:
		return n.Token.Authorities, membersOf(n.Token.Peers)
	case n.link == nil:
		return nil, nil
	}
	members = membersOf(n.link.Peers)
	if len(n.link.Authorities) == 0 && len(n.stored.Authorities) == 0 && overlap(members, n.facts.link.Members) {
		return nil, nil
	}
	return n.link.Authorities, members
}

// CheckLink fails unless a running node can take the addresses of another link.
func (n *Network) CheckLink(link invite.Link, self peer.ID) error {
	sameAuthorities := overlap(texts(link.Authorities), n.Authorities) || len(link.Authorities)+len(n.Authorities) == 0
	if n.store != nil && link.Network == n.Name && sameAuthorities {
		err := replica.CheckStore(n.store, self, link.Network, link.Authorities, membersOf(link.Peers))
		if !errors.Is(err, replica.ErrForeignStore) {
			return err
		}
	}
	return feature.NewError("bad-config", nil, "network.link may now lead to another network than this node runs in",
		"restart the node to follow the new link")
}

// BeginsWithLink reports whether the node follows a link with a store that it has never run with.
func (n *Network) BeginsWithLink() bool { return n.link != nil && !n.facts.used }

// EnteredByLink reports whether a link has brought the node into its network, at this start or an earlier one.
func (n *Network) EnteredByLink() bool {
	return n.facts.link.Origin || (n.link != nil && !n.facts.isMember)
}

// Founds reports whether the node self starts a private network.
func (n *Network) Founds(self peer.ID) bool {
	return len(n.stored.Authorities) == 0 && slices.Contains(n.Authorities, self.String())
}

// saveLink stores the linkRecord, if the node has a link and a store.
func (n *Network) saveLink() error {
	if n.link == nil || n.store == nil {
		return nil
	}
	record := linkRecord{Members: membersOf(n.link.Peers), Origin: n.EnteredByLink()}
	if slices.Equal(record.Members, n.facts.link.Members) && record.Origin == n.facts.link.Origin {
		return nil
	}
	encoded, err := json.Marshal(record)
	if err == nil {
		err = n.store.SetLocal(linkRecordName, encoded)
	}
	if err != nil {
		return fmt.Errorf("remembering the link: %w", err)
	}
	n.facts.link = record
	return nil
}

// SetAside makes a new directory in the data directory, with which a node can run in the former network. It copies the files in
// shared there, and then moves those in moved, in order. Files that do not exist are skipped. The store must be closed.
func (n *Network) SetAside(shared, moved []string) (dir string, err error) {
	if dir, err = os.MkdirTemp(n.dir, "former-network-"); err != nil {
		return "", err
	}
	for _, name := range shared {
		content, err := os.ReadFile(filepath.Join(n.dir, name))
		if err == nil {
			err = atomicfile.Write(filepath.Join(dir, name), content)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
	}
	for _, name := range moved {
		err := os.Rename(filepath.Join(n.dir, name), filepath.Join(dir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
	}
	return dir, errors.Join(atomicfile.SyncDir(dir), atomicfile.SyncDir(n.dir))
}

// UseStore replaces the store that was set aside with an empty one.
func (n *Network) UseStore(st *store.Store) { n.store, n.facts = st, storeFacts{} }

func membersOf(peers []peer.AddrInfo) (ids []peer.ID) {
	for _, p := range peers {
		if p.ID != "" {
			ids = append(ids, p.ID)
		}
	}
	return ids
}
