package invite

// This file holds the link with which any peer subscribes to a topic.

import (
	"context"
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const linkPrefix = "p2plink1_"

// ErrBadLink means that a text is not a whole link.
var ErrBadLink = errors.New("the link is mistyped or incomplete")

// Link is all that a subscriber needs to read a published topic, or any topic of a network without authorities.
// An attacker who can alter a link can name other authorities, so pass it on as you would a public key. One with Secrets lets its
// bearer join the network and write, so keep that as you would a password.
type Link struct {
	Network     string
	Topic       string
	Authorities []peer.ID       // none unless the network is private
	Peers       []peer.AddrInfo // members that hold the topic
	Secrets     []gate.Secret   // none if the network is private, or if the Peers need none
}

// String returns the text that ParseLink reads, as 'p2pnode link' prints it.
func (l Link) String() string {
	var b body
	b.add(fieldNetwork, []byte(l.Network))
	b.addMembers(l.Authorities, l.Peers)
	b.add(fieldTopic, []byte(l.Topic))
	for _, s := range l.Secrets {
		b.add(fieldSecret, s[:])
	}
	return b.encode(linkPrefix)
}

// LinkTo returns a link to a topic of r that names only r's host. In a private network the topic must be published.
// A whole node has Node.Link, which also names other members and relays.
func LinkTo(ctx context.Context, r *replica.Replica, topic string) (Link, error) {
	held, err := r.Topic(topic)
	if err != nil {
		return Link{}, err
	}
	list, err := r.Access(ctx)
	if err != nil {
		return Link{}, err
	}
	link := Link{Network: r.Network(), Topic: held.Name(), Authorities: list.Authorities}
	link.Peers = []peer.AddrInfo{*host.InfoFromHost(r.Host())}
	if text := r.Secret(); text != "" && !r.HasAuthorities() {
		secret, err := gate.ParseSecret(text)
		if err != nil {
			return Link{}, err
		}
		link.Secrets = []gate.Secret{secret}
	}
	return link, nil
}

// ParseLink reads the link in a text of up to 256 KiB. The link may be wrapped over lines and surrounded by other text,
// but the text must not hold two different links. Errors wrap ErrBadLink and never quote the text, which may be an
// invite.
func ParseLink(text string) (Link, error) {
	link, err := parseLink(text)
	if err != nil {
		return Link{}, fmt.Errorf("%w: %v; copy the whole line that 'p2pnode link' printed", ErrBadLink, err)
	}
	return link, nil
}

func parseLink(text string) (Link, error) {
	f, err := decode(text, linkPrefix)
	if err != nil {
		return Link{}, err
	}
	link := Link{Network: f.Network, Topic: f.topic, Authorities: f.Authorities, Peers: f.Peers, Secrets: f.secrets}
	return link, errors.Join(wire.CheckName("network", link.Network), wire.CheckName("topic", link.Topic))
}
