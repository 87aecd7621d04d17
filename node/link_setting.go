// This file turns the setting network.link into the settings that it stands for.

package node

import (
	"reflect"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/node/input"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

// link returns the contents of Link, or nil if it is empty or not valid, which Validate reports.
func (c *NetworkConfig) link() *invite.Link {
	link, err := input.Link(c.Link)
	if err != nil {
		return nil
	}
	return &link
}

// applyLink adds the contents of a valid Network.Link to the settings. Applying it again changes nothing.
func (c *Config) applyLink() {
	link := c.Network.link()
	if link == nil {
		return
	}
	if strings.HasPrefix(c.Network.Link, "@") {
		c.Network.Link = link.String() // the file may change
	}
	c.avoidMDNS()
	n, initial := &c.Network, DefaultConfig(c.Profile).Network
	if n.Name == initial.Name {
		n.Name = link.Network
	}
	if slices.Equal(n.Topics, initial.Topics) && !slices.Contains(c.Explicit, "network.topics") {
		n.Topics = nil
	}
	if len(n.Authorities) == 0 {
		n.Authorities = convert(link.Authorities, peer.ID.String)
	}
	n.Topics, n.Bootstrap = withMissing(n.Topics, link.Topic), withMissing(n.Bootstrap, linkSeeds(link)...)
}

func linkSeeds(link *invite.Link) []string {
	seeds, _ := bootstrap.Dialable(addrs.WithIDs(link.Peers))
	return seeds
}

// applyStoredLink lets a reader that is started without its link go on reading, unless it is now told to join.
func (n *Node) applyStoredLink() {
	c := &n.cfg.Network
	if stored := n.admission.ReaderLink(); stored != "" && c.Link == "" && !c.givesSecret() {
		c.Link, n.followsStoredLink = stored, true
		n.cfg.applyLink()
	}
}

// avoidMDNS turns mDNS off, unless it was asked for. It would join the network of a link with a local one of the same name.
func (c *Config) avoidMDNS() {
	if !slices.Contains(c.Explicit, "network.mdns") {
		c.Network.MDNS = false
	}
}

// checkReloadedLink fails if the addresses of a changed link could connect the running node to another network.
func (n *Node) checkReloadedLink(c *NetworkConfig) error {
	link := c.link()
	if link == nil || c.Link == n.cfg.Network.Link {
		return nil
	}
	if !n.gate.Linked() {
		return n.admission.CheckLink(*link, n.info.ID)
	}
	if !reflect.DeepEqual(link.TopicKey(), n.admission.TopicKey()) {
		return NewError(CodeBadConfig, nil, "network.link now has another topic or key", "restart the node to follow the new link")
	}
	return nil
}

// withMissing returns a copy of list, followed by those of more that it lacks.
func withMissing(list []string, more ...string) []string {
	list = slices.Clone(list)
	for _, s := range more {
		if !slices.Contains(list, s) {
			list = append(list, s)
		}
	}
	return list
}

func (v *validator) link(c *NetworkConfig) {
	if c.Link == "" {
		return
	}
	const field, value = "network.link", "…" // it may be an invite, which is a secret
	link, err := input.Link(c.Link)
	if err != nil {
		v.faults = append(v.faults, Fault{Field: field, Value: value, Want: err.Error(), Err: err})
		return
	}
	v.require(c.Invite == "", field, value, "cannot be combined with network.invite, which makes the node a member: remove one of them")
	v.require(!c.Private, field, value, "cannot be combined with network.private, which starts a new network: remove one of them")
	isOther := c.Name != link.Network && c.Name != DefaultConfig(ProfileLAN).Network.Name
	v.require(!isOther, field, value, "is for the network "+link.Network+": remove network.name")
}
