package invite

// This file holds the link with which any peer subscribes to a topic.

import (
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const linkPrefix = "p2plink1_"

// ErrBadLink means that a text is not a whole link.
var ErrBadLink = errors.New("the link is mistyped or incomplete")

// Link is all that a subscriber needs to read a published topic, or any topic of an open network. It holds no secret. Whoever
// can alter a link can name other authorities, so pass it on as you would a public key.
type Link struct {
	Network     string
	Topic       string
	Authorities []peer.ID       // none in an open network
	Peers       []peer.AddrInfo // members that hold the topic
}

// String returns the text that ParseLink reads, as 'p2pnode link' prints it.
func (l Link) String() string {
	var b body
	b.add(fieldNetwork, []byte(l.Network))
	b.addMembers(l.Authorities, l.Peers)
	b.add(fieldTopic, []byte(l.Topic))
	return b.encode(linkPrefix)
}

// ParseLink reads a link, ignoring white space and surrounding quotes. Errors wrap ErrBadLink and never quote the text, which
// may be an invite.
func ParseLink(text string) (Link, error) {
	f, err := decode(text, linkPrefix)
	if _, notAnInvite := Parse(text); notAnInvite == nil {
		err = errors.New("it is an invite")
	}
	if err == nil {
		err = errors.Join(wire.CheckName("network", f.Network), wire.CheckName("topic", f.topic))
	}
	if err != nil {
		return Link{}, fmt.Errorf("%w: %v; copy the whole line that 'p2pnode link' printed", ErrBadLink, err)
	}
	return Link{Network: f.Network, Topic: f.topic, Authorities: f.Authorities, Peers: f.Peers}, nil
}
