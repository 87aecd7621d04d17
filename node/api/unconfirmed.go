package api

// This file names the members that have not confirmed a write.

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// missingMembers describes the live holders that have not confirmed a write, followed by the holders that are not alive and so were
// not asked. It returns "" if there are none.
func (c *confirmation) missingMembers(ctx context.Context, unconfirmed []peer.ID) string {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second) // the time for waiting is over
	defer cancel()
	members, _ := c.s.node.Members(ctx) // a node that is stopping knows only the IDs
	var live, gone []string
	for _, m := range members {
		if slices.Contains(unconfirmed, m.ID) {
			live = append(live, describeMissing(m))
		} else if c.isGoneHolder(m) {
			gone = append(gone, describeMissing(m))
		}
	}
	if len(members) == 0 {
		live = list(unconfirmed, feature.ShortID)
	}
	slices.Sort(live)
	slices.Sort(gone)
	return feature.JoinLimited(append(live, gone...), func(text string) string { return text })
}

// isGoneHolder reports whether m could confirm the write if it were alive.
func (c *confirmation) isGoneHolder(m node.Member) bool {
	switch {
	case m.Self, m.ReadOnly, m.Status == "alive", c.topic == nil:
		return false
	case m.Topics == nil: // as for an absent member
		return true
	}
	return slices.Contains(m.Topics, c.topic.Name())
}

func describeMissing(m node.Member) string {
	reasons := m.Failing
	if m.Status != "alive" {
		reasons = append([]string{m.Status}, reasons...)
	}
	if len(reasons) == 0 {
		return feature.Label(m.Member)
	}
	return feature.Label(m.Member) + " (" + strings.Join(reasons, ", ") + ")"
}
