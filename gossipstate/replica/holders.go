// This file lists the members that hold a topic.

package replica

import (
	"context"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/topiclist"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// MayHold reports whether m holds topic, or publishes no list that rules it out.
func (m *Member) MayHold(topic string) bool {
	return m.Topics == nil || topic == wire.Members || slices.Contains(m.Topics, topic)
}

// Holder is a member that replicates a topic.
type Holder struct {
	ID     peer.ID
	Name   string
	Self   bool
	Status string // as Member.Status
	// Assumed is set if the member may not hold the topic after all. It runs a release that does not publish its topics, and has neither
	// written to the topic nor synced with this node.
	Assumed bool
}

// Holders returns the members of any status that hold topic, in the order of Members. This node need not be one of them. Errors:
// ErrStopped and that of ctx.
func (r *Replica) Holders(ctx context.Context, topic string) (holders []Holder, err error) {
	err = r.read(ctx, func(t *loop) {
		v := t.view
		for _, m := range t.view.Live.Members(time.Now()) {
			if h := v.Lists.Holding(m.Owner, topic); h != topiclist.Lacks {
				holders = append(holders, Holder{
					ID: PeerOf(m.Owner), Name: t.view.NameOf(m.Owner), Self: m.Owner == r.self, Status: m.Status.String(), Assumed: h == topiclist.MayHold,
				})
			}
		}
	})
	return holders, err
}
