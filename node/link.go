// This file publishes topics, and makes links to them.

package node

import (
	"cmp"
	"context"
	"errors"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/deep"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/node/internal/admission"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// Published is the result of Publish.
type Published struct {
	Changed bool     // false if the topic was already published
	Link    string   // for subscriber.Open; "" if no live member with an address holds the topic
	Warning *Problem // why there is no link, or why it will not work; nil if nothing is known against it
}

// Publish lets any peer read a topic of a private network, and returns the topic's link. This node must be an
// authority. "" selects the first topic. Publishing a topic again changes nothing.
// Errors: those of gossipstate.Access.Publish for the name, and those of replica.Replica.EditAccess.
func (n *Node) Publish(ctx context.Context, topic string) (Published, error) {
	topic = cmp.Or(topic, n.Topics()[0])
	publish := func(list *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
		return list.Publish(topic)
	}
	changed, err := n.replica.EditAccess(ctx, publish)
	if err != nil {
		return Published{}, err
	}
	done := Published{Changed: changed}
	link, err := n.Link(ctx, topic)
	if e, ok := errors.AsType[*Error](err); ok {
		done.Warning = new(Problem(feature.Warn(codeLinkUnusable, "there is no link: "+e.Detail, e.Hint)))
		return done, nil
	}
	if err != nil {
		return done, err
	}
	done.Link = link.String()
	done.Warning, err = n.CheckLink(ctx, link)
	return done, err
}

// Link returns the link with which any peer can subscribe to a published topic, or to any topic of a network without
// authorities; it then has a key that reads only that topic.
// "" selects the first topic. The link has the addresses of up to three members that hold the topic, long-standing ones
// first.
// Errors: an *Error with CodeNotAllowed if the topic is not published, or with CodeNotFound if no live member holds it.
func (n *Node) Link(ctx context.Context, topic string) (invite.Link, error) {
	advertised, err := n.memberAddrs(ctx)
	if err != nil {
		return invite.Link{}, err
	}
	link, err := n.admission.Link(ctx, cmp.Or(topic, n.Topics()[0]), advertised)
	return deep.Copy(link), public(err)
}

// CheckLink returns a warning with the code link-unusable or link-expires for a result of Link, or nil if nothing is known
// against it. It dials no address.
func (n *Node) CheckLink(ctx context.Context, link invite.Link) (*Problem, error) {
	members, err := n.replica.Members(ctx)
	if err != nil {
		return nil, err
	}
	check := admission.LinkCheck{
		Members: members, NoneAllowed: n.cfg.Network.MaxReaders == 0,
		Remote: n.cfg.Profile != ProfileLocal, Internet: n.cfg.Profile == ProfileWAN,
	}
	return (*Problem)(check.Problem(link)), nil
}

// Unpublish undoes Publish, which disconnects the topic's readers. "" selects the first topic. changed is false if the topic was
// not published. It returns replica.ErrOpenNetwork or replica.ErrNoAuthority unless this node is an authority.
func (n *Node) Unpublish(ctx context.Context, topic string) (changed bool, err error) {
	topic = cmp.Or(topic, n.Topics()[0])
	return n.replica.EditAccess(ctx, func(list *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
		return list.Unpublish(topic), nil
	})
}
