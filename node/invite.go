// This file wires package admission: the remembered network, and invites.

package node

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/bootstrap/addrrank"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/node/internal/admission"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// IsPrivate reports whether a node with this configuration has authorities, by its settings or because its data directory remembers them.
func (c *Config) IsPrivate() bool {
	return len(c.Network.Authorities) > 0 || c.Network.Private || c.Network.Invite != "" || admission.Remembers(c.DataDir)
}

// NetworkFiles returns the file in which the node remembers its private network, and those that hold the network's data or give access
// to it. They need not exist.
func (c *Config) NetworkFiles() (record string, data []string) {
	for _, name := range networkData {
		data = append(data, filepath.Join(c.DataDir, name))
	}
	return filepath.Join(c.DataDir, admission.File), append(data, c.IdentityPath())
}

// network resolves the network of the node self. st is its store, or nil.
func (c *Config) network(self peer.ID, st *store.Store) (admission.Network, error) {
	return admission.Resolve(admission.Settings{
		Dir: c.DataDir, Name: c.Network.Name, Authorities: c.Network.Authorities, Private: c.Network.Private, Invite: c.Network.Invite,
		Link: c.Network.link(), Store: st,
	}, self)
}

// resolveNetwork replaces the configured name and authorities of the network with those in effect.
func (n *Node) resolveNetwork(key crypto.PrivKey) error {
	self, err := peer.IDFromPrivateKey(key)
	if err != nil {
		return err
	}
	c, a := &n.cfg.Network, &n.admission
	a.Network, err = n.cfg.network(self, n.store)
	c.Name, c.Authorities, n.info.Network = a.Name, a.Authorities, a.Name
	if a.NodeName != "" {
		if configured := n.cfg.Node.Name; configured != "" && configured != a.NodeName {
			n.log.Warn("node.name is ignored, because this node's invite has fixed its name", "configured", configured, "name", a.NodeName)
		}
		n.info.Name = a.NodeName
	}
	if err != nil || n.store == nil {
		return err
	}
	if !n.newList {
		if err := a.CheckSuccession(self); err != nil {
			return err
		}
	}
	if err := n.setAsideForeignState(key, self); err != nil {
		return err
	}
	if a.EnteredByLink() {
		n.cfg.avoidMDNS()
	}
	return a.Save()
}

func (n *Node) admissionFeature() feature.Feature {
	a := &n.admission
	a.Gate, a.Replica, a.Seeds, a.Log = n.gate, n.replica, n.cfg.Network.Bootstrap, n.log
	a.Dials, a.StaticRelays = n.privateDials, n.staticRelays
	a.Retire = func(ctx context.Context, id peer.ID) (bool, error) {
		done, err := n.RemoveMember(ctx, id, RemoveOptions{Mode: RemoveRetire})
		return len(done.Warnings) > 0 || slices.ContainsFunc(done.Topics, func(t TopicRemoval) bool { return t.Kept > 0 }), err
	}
	return a.Feature()
}

// InviteOptions are the options of CreateInvite.
type InviteOptions struct {
	Expires   time.Duration // 1 s to 365 days; 0 means an hour
	Uses      int           // how many peers may join, up to 1,000; 0 means one
	Ephemeral bool          // retire each of them after it has gone
	// Addrs are up to 16 addresses to join through, each a HOST:PORT or a multiaddr. One without a peer ID must lead to this node. By
	// default the token has the addresses of this node and of two other members.
	Addrs []string
	// Name is the name that the member gets, whatever it is configured with. It must be free, and Uses must be at most 1.
	Name string
	// ReadOnly gives the members gossipstate.RoleReadOnly.
	ReadOnly bool
}

// CreateInvite returns a token with which nodes and followers can join. This node must be an authority, and must run when they do.
// Errors: an *Error with CodeValidation, CodeNameTaken or CodeReadOnlyNotEnforced, and those of replica.Replica.EditAccess.
func (n *Node) CreateInvite(ctx context.Context, o InviteOptions) (invite.Token, error) {
	addrs, err := n.memberAddrs(ctx)
	if err != nil {
		return invite.Token{}, err
	}
	token, err := n.admission.Create(ctx, admission.Options(o), addrs)
	return token, public(err)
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
