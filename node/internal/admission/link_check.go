package admission

// This file finds the reasons why a link will not work.

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/discovery/addrrank"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// LinkCheck is what a node knows about the readers and the members of a link.
type LinkCheck struct {
	Members     []replica.Member
	Remote      bool // readers run on other machines
	Internet    bool // readers run in other networks
	NoneAllowed bool // this node is configured to serve no readers
}

// Problem returns the most serious reason why link will not work, or nil.
func (c LinkCheck) Problem(link invite.Link) *feature.Problem {
	var usable []multiaddr.Multiaddr
	var obstacle, fix string // of the first address that has one
	for _, member := range link.Peers {
		for _, addr := range member.Addrs {
			why, hint := c.obstacle(member.ID, addr, len(link.Authorities) > 0)
			if why == "" {
				usable = append(usable, addr)
			} else if obstacle == "" {
				obstacle, fix = why, hint
			}
		}
	}
	if len(usable) == 0 {
		return new(feature.Warn("link-unusable", "readers cannot use any address in the link: "+obstacle,
			fix+"; then print a new link"))
	}
	forBrowsers := multiaddr.FilterAddrs(usable, addrs.ForBrowsers)
	lasts := func(addr multiaddr.Multiaddr) bool { return addrrank.BrowserTransport(addr) != "webtransport" }
	if len(forBrowsers) > 0 && !slices.ContainsFunc(forBrowsers, lasts) {
		return new(feature.Warn("link-expires",
			"the link's only addresses for browsers are WebTransport ones, which expire within two to four weeks",
			"let a member also listen on /udp/PORT/webrtc-direct or /tcp/PORT/wss; then print a new link"))
	}
	return nil
}

// obstacle returns why readers cannot use an address of a member and how to fix that, or "" if they can.
func (c LinkCheck) obstacle(member peer.ID, addr multiaddr.Multiaddr, private bool) (why, hint string) {
	relay := c.member(addrs.RelayOf(addr))
	passesSelf := c.member(member).Self || relay.Self
	switch {
	case private && c.NoneAllowed && passesSelf:
		return "network.max_readers is 0 on this node", "raise it, or join the topic on another member"
	case c.Remote && manet.IsIPLoopback(addr):
		return "a loopback address works only on the member's own machine", "let a member listen on another address"
	case c.Internet && !manet.IsPublicAddr(addr):
		return "a private address works only in the member's own network",
			"give a member its public address with --announce-add, or a relay"
	}
	return "", ""
}

// member returns the zero value if id is not a member.
func (c LinkCheck) member(id peer.ID) replica.Member {
	if i := slices.IndexFunc(c.Members, func(m replica.Member) bool { return m.ID == id }); i >= 0 {
		return c.Members[i]
	}
	return replica.Member{}
}
