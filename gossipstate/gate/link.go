// This file holds both sides of a link to a network without authorities. The link has the key of one topic. Its bearer proves that
// key on the secret stream, and becomes a reader of the topic: see readers.go.
//
// Invariant: a reader is never sent a secret. It takes a peer for a member only if the peer knows the key, and the link or such a
// member has named it. The key alone would not do, since every other bearer of the link has it too.

package gate

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// errReadsByLink means that a running reader was given the secret of its network.
var errReadsByLink = errors.New("this node reads by a link; to make it a member, restart it with that address")

// Link lets a host read one topic of a network without authorities.
type Link struct {
	Topic string
	Key   Secret // see Secret.ForTopic
}

// isOf reports whether l was made from s.
func (l *Link) isOf(s Secret) bool { return s.ForTopic(l.Topic).equal(l.Key) }

// Linked reports whether this host reads by a link. That does not change after Attach.
func (g *Gate) Linked() bool { return g.linked.Load() }

// chooseRole makes this host a reader if it has a link, and no secret. The store of a reader must not become part of another
// network, so a new secret must be the one from which the link was made.
func (g *Gate) chooseRole() error {
	if g.link == nil {
		return nil
	}
	settled, _ := g.secrets.stored()
	given := g.secrets.toProve()
	if len(settled.shared) == 0 && len(given) > 0 && !g.link.isOf(given[0]) {
		return fmt.Errorf("%w: the secret is not that of its link", ErrOtherNetwork)
	}
	g.linked.Store(len(given) == 0)
	g.reading.Store(g.Linked())
	return nil
}

// topicItem returns the item of a request that names a topic. A member that does not hold the topic, such as a relay, needs it to
// check the key.
func topicItem(topic string) (item proof) {
	copy(item[:], topic)
	return item
}

// topicsIn returns the topics that the items of a request name.
func topicsIn(items []proof) (topics []string) {
	for _, item := range items {
		if name := string(bytes.TrimRight(item[:], "\x00")); wire.CheckName("topic", name) == nil {
			topics = append(topics, name)
		}
	}
	return topics
}

// admitBearer returns the keys of links that the peer on c has proved, and lets it read their topics.
func (g *Gate) admitBearer(a *attachment, c network.Conn, r request) (keys []Secret) {
	for _, topic := range withMissing(a.Replica.Topics(), topicsIn(r.items)...) {
		for _, s := range g.secrets.accepted() {
			if key := s.ForTopic(topic); r.proves(key) {
				keys = append(keys, key)
				g.noteRecord(r.peer, func(record *peerRecord) { record.topics = withMissing(record.topics, topic) })
			}
		}
	}
	if len(keys) > 0 && !g.Admits(r.peer) {
		g.AddReader(c, true) // without a slot it is still answered, so that the feed stream can refer it to other members
		g.topics.RefreshPeer(r.peer)
	}
	return keys
}

// MayRead reports whether p may read a topic of a network without authorities. A grant covers every topic but members.
func (g *Gate) MayRead(p peer.ID, topic string) bool {
	r := g.record(p)
	return topic != wire.Members && (g.Admits(p) || r.granted || slices.Contains(r.topics, topic))
}
