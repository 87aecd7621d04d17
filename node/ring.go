// This file wires consistent-hash rings into the node.

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/ring"
	"github.com/p2pnode/p2pnode/gossipstate/ring/live"
	"github.com/p2pnode/p2pnode/node/query"
)

const (
	// ringQuery is the built-in query for a node's fingerprint of a ring. Its payload is TOPIC/RING.
	ringQuery = query.BuiltinPrefix + "ring"
	// ringQueryTimeout is shorter than the default timeout of a command, so that a silent member does not fail the command (guess).
	ringQueryTimeout = 5 * time.Second
)

// Rings returns the rings of a state topic, or of the first configured topic for "". The error is a *replica.UnknownTopicError.
func (n *Node) Rings(topic string) (*live.Rings, error) {
	s, err := n.topics.Get(topic)
	return s.Rings, err
}

// Ring returns a handle on one ring of a topic. It waits until the node is ready. Its errors are those of Rings and live.Rings.Ring.
func (n *Node) Ring(ctx context.Context, topic, name string) (*live.Ring, error) {
	rings, err := n.Rings(topic)
	if err != nil {
		return nil, err
	}
	return rings.Ring(ctx, name)
}

// RingView is the fingerprint that one node has of a ring.
type RingView struct {
	ID          peer.ID
	Name        string           // of the node
	Fingerprint ring.Fingerprint // zero if Err is set
	Err         error            // why there is no answer; its text may come from the node, so escape it for a terminal
}

// AskRing asks the topic's live holders, including this node, for their fingerprint of a ring. It waits up to 5 s, and sorts the result by
// node name. Its errors are those of Ring.
func (n *Node) AskRing(ctx context.Context, topic, name string) (views []RingView, _ error) {
	if _, err := n.Ring(ctx, topic, name); err != nil {
		return nil, err
	}
	topic = cmp.Or(topic, n.cfg.Network.Topics[0])
	holders, err := n.replica.Holders(ctx, topic)
	if err != nil {
		return nil, err
	}
	peers := []peer.ID{n.host.ID()}
	for _, h := range holders {
		if h.Status == "alive" || h.Status == "suspect" {
			peers = append(peers, h.ID)
		}
	}
	for a, err := range n.queries.Query(ctx, ringQuery, []byte(topic+"/"+name), query.Options{Peers: peers, Timeout: ringQueryTimeout}) {
		if err != nil {
			return nil, err
		}
		view := RingView{ID: a.From, Name: a.Name}
		if a.Reason != "" {
			view.Err = fmt.Errorf("%s: %s", a.Reason, a.Detail)
		} else if view.Fingerprint, err = ring.ParseFingerprint(string(a.Payload)); err != nil {
			view.Err = fmt.Errorf("%s: the answer is not a fingerprint", query.Malformed)
		}
		views = append(views, view)
	}
	slices.SortFunc(views, func(a, b RingView) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return views, nil
}

// answerRing is the responder of ringQuery.
func (n *Node) answerRing(ctx context.Context, q query.Request) ([]byte, error) {
	topic, name, ok := strings.Cut(string(q.Payload), "/")
	if !ok {
		return nil, errors.New("the payload must be TOPIC/RING")
	}
	r, err := n.Ring(ctx, topic, name)
	if err != nil {
		return nil, err
	}
	return []byte(r.Table().Fingerprint().String()), nil
}
