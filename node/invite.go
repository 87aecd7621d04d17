// This file wires package admission: the remembered network, and invites.

package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/discovery/addrrank"
	"github.com/p2pnode/p2pnode/gossipstate/deep"
	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/node/internal/admission"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/join"
)

// IsPrivate reports whether a node with this configuration has authorities, by its settings or because its data directory remembers them.
func (c *Config) IsPrivate() bool {
	return len(c.Network.Authorities) > 0 || c.Network.Private || c.Network.Invite != "" || admission.Remembers(c.DataDir)
}

// RemembersNetwork reports whether the data directory belongs to a network, because a node has run in it.
func (c *Config) RemembersNetwork() bool {
	return !c.inMemory() && slices.ContainsFunc([]string{admission.File, admission.NameFile, join.PeersFile, secretFile}, func(name string) bool {
		_, err := os.Stat(filepath.Join(c.DataDir, name))
		return err == nil
	})
}

// NetworkFiles returns the file in which the node remembers its private network, and those that hold the network's data or give access
// to it. They need not exist.
func (c *Config) NetworkFiles() (record string, data []string) {
	for _, name := range append([]string{admission.NameFile}, networkData...) {
		data = append(data, filepath.Join(c.DataDir, name))
	}
	return filepath.Join(c.DataDir, admission.File), append(data, c.IdentityPath())
}

// ForgetSecret makes the stopped node of this configuration forget its secret and its link, and keeps its keys. The caller must hold
// LockDir.
func (c *Config) ForgetSecret() error {
	path := filepath.Join(c.DataDir, storeFile)
	st, _, err := store.Open(path, time.Now())
	if err != nil {
		return storeError(path, err)
	}
	return errors.Join(gate.Forget(filepath.Join(c.DataDir, secretFile), st), admission.ForgetLink(st), st.Close())
}

// network resolves the network of the node self. st is its store, or nil.
func (c *Config) network(self peer.ID, st *store.Store) (admission.Network, error) {
	var byChange peer.ID
	if st != nil {
		byChange = gate.StoredAuthority(filepath.Join(c.DataDir, secretFile), st)
	}
	return admission.Resolve(admission.Settings{
		Dir: c.DataDir, Name: c.Network.Name, Authorities: c.Network.Authorities, Private: c.Network.Private, Invite: c.Network.Invite,
		NameGiven: slices.Contains(c.Explicit, "network.name"), Link: c.Network.link(), Store: st, ByChange: byChange,
	}, self)
}

// resolveNetwork replaces the configured name and authorities of the network with those in effect.
func (n *Node) resolveNetwork(key crypto.PrivKey) error {
	self, err := peer.IDFromPrivateKey(key)
	if err != nil {
		return err
	}
	c, a := &n.cfg.Network, &n.admission
	if err := n.chooseState(key, self); err != nil {
		return err
	}
	n.applyStoredLink()
	c.Name, c.Authorities, n.info.Network = a.Name, a.Authorities, a.Name
	if a.NodeName != "" {
		if configured := n.cfg.Node.Name; configured != "" && configured != a.NodeName {
			n.log.Warn("node.name is ignored, because this node's invite has fixed its name", "configured", configured, "name", a.NodeName)
		}
		n.info.Name = a.NodeName
	}
	n.limitExposure()
	if n.store == nil {
		return nil
	}
	return a.Save()
}

func (n *Node) admissionFeature() feature.Feature {
	a := &n.admission
	a.Gate, a.Replica, a.Seeds, a.Log = n.gate, n.replica, n.cfg.Network.Bootstrap, n.log
	a.Dials, a.StaticRelays = n.privateDials, n.staticRelays
	a.Retire = func(ctx context.Context, id peer.ID) error {
		_, err := n.RemoveMember(ctx, id, RemoveOptions{Mode: RemoveRetire})
		return err
	}
	return a.Feature()
}

// InviteOptions are the options of CreateInvite.
type InviteOptions = admission.Options

// CreateInvite returns a token with which nodes and followers can join. This node must be an authority, and must run when they do.
// Errors: an *Error with the code validation or name-taken, and those of replica.Replica.EditAccess.
func (n *Node) CreateInvite(ctx context.Context, o InviteOptions) (invite.Token, error) {
	addrs, err := n.memberAddrs(ctx)
	if err != nil {
		return invite.Token{}, err
	}
	token, err := n.admission.Create(ctx, o, addrs)
	return deep.Copy(token), public(err)
}

// memberAddrs returns the addresses that each member advertises, chosen ones first.
func (n *Node) memberAddrs(ctx context.Context) (map[peer.ID][]multiaddr.Multiaddr, error) {
	reach, err := n.Reach(ctx)
	addrs := map[peer.ID][]multiaddr.Multiaddr{}
	for id, r := range reach {
		addrs[id] = addrrank.ChosenFirst(r.Addrs, r.IPs, len(r.Addrs))
	}
	addrs[n.info.ID] = n.ownAddrs()
	return addrs, err
}

// RevokeInvite makes the invite with the given invite.ID admit no more peers. Its members stay. Errors: an *Error with CodeNotFound,
// and those of replica.Replica.EditAccess.
func (n *Node) RevokeInvite(ctx context.Context, id string) (changed bool, err error) {
	changed, err = admission.Revoke(ctx, n.replica, id)
	return changed, public(err)
}
