// This file decides who can find and reach a node whose network has no authority.

package node

import (
	"slices"

	"github.com/p2pnode/p2pnode/node/internal/boundary"
)

// limitExposure keeps the node's keys from the peers that it was not meant to meet. The network must have been resolved.
func (n *Node) limitExposure() {
	c, initial := &n.cfg.Network, DefaultConfig(n.cfg.Profile).Network
	hasAuthority := len(c.Authorities) > 0
	// mDNS would merge the network with an unrelated one of the same name.
	if n.admission.EnteredByLink() || !hasAuthority && c.Name == initial.Name && initial.MDNS {
		n.cfg.avoidMDNS()
	}
	if hasAuthority || c.Open || n.cfg.Profile == ProfileLocal {
		return
	}
	if !slices.Contains(n.cfg.Explicit, "network.upnp") {
		c.UPnP = false
	}
	if n.standalone { // it has no keys
		return
	}
	n.boundary = boundary.New(n.address.Machine.IsLocal, n.log)
	n.boundary.Know(slices.Concat(n.admission.StoredMembers(), n.cachedIDs())...)
}
