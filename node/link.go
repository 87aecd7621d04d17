// This file makes links to topics.

package node

import (
	"cmp"
	"context"

	"github.com/p2pnode/p2pnode/gossipstate/invite"
)

// Link returns the link with which any peer can subscribe to a published topic, or to any topic of an open network. ""
// selects the first topic. The link has the addresses of up to three members that hold the topic, this node first.
// Errors: an *Error with CodeNotAllowed if the topic is not published, or with CodeNotFound if no live member holds it.
func (n *Node) Link(ctx context.Context, topic string) (invite.Link, error) {
	advertised, err := n.memberAddrs(ctx)
	if err != nil {
		return invite.Link{}, err
	}
	link, err := n.admission.Link(ctx, cmp.Or(topic, n.Topics()[0]), advertised)
	return link, public(err)
}
