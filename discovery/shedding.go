// This file holds the shedding of inbound connections while the host is full.

package discovery

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/discovery/conns"
)

// relayTags is the prefix of the connection manager's tags for peers that have a reservation or a circuit on libp2p's
// relay.
const relayTags = "relay-"

// stayAgain divides Config.Stay for a peer that was shed before, leaving it enough time for one more request (guess).
const stayAgain = 4

// excess is how many connected peers this host has above Config.Most. An application's host has no limit.
func (c *connector) excess() int {
	if c.cfg.Most == 0 || !c.cfg.OwnsHost {
		return 0
	}
	return max(0, len(c.peers())-c.cfg.Most)
}

// shed closes the connections of inbound peers that have already asked for other peers, while this host is full.
// libp2p's connection manager would keep them for a minute, or forever if most other peers are protected. Meanwhile new
// nodes, which may know no other peer, would be refused.
func (c *connector) shed() {
	for _, id := range c.table.dispensable(c.excess(), time.Now(), c.link, c.needed) {
		c.count.shed.Add(1)
		c.wg.Go(func() { conns.Disconnect(c.host, id, network.ConnResourceLimitExceeded) })
	}
}

// needed reports whether a component on this host needs id, or id uses this host's relay.
func (c *connector) needed(id peer.ID) bool {
	if conns.IsProtected(c.host, id) {
		return true
	}
	if info := c.host.ConnManager().GetTagInfo(id); info != nil {
		for tag := range info.Tags {
			if strings.HasPrefix(tag, relayTags) {
				return true
			}
		}
	}
	return false
}

// dispensable returns up to n inbound neighbours that have asked for peers and are not needed: first those that were
// shed before and have returned, then the longest connected. Both kinds may stay for a minimum time, which is shorter
// for the former.
func (t *candidates) dispensable(n int, now time.Time, links links, needed func(peer.ID) bool) []peer.ID {
	if n == 0 {
		return nil
	}
	open := slices.DeleteFunc(t.sorted(), func(c *candidate) bool {
		stay := t.stay
		if c.shed {
			stay /= stayAgain
		}
		awaitsAnswer := c.informedAt.Before(c.Since) && now.Sub(c.Since) < 2*exchangeTimeout // it would only return
		return awaitsAnswer || !c.ours || c.served.IsZero() || now.Sub(c.Since) < stay || links(c.id) != inbound || needed(c.id)
	})
	slices.SortStableFunc(open, func(a, b *candidate) int {
		return cmp.Or(number(b.shed)-number(a.shed), a.Since.Compare(b.Since))
	})
	ids := make([]peer.ID, min(n, len(open)))
	for i := range ids {
		open[i].shed = true
		ids[i] = open[i].id
	}
	return ids
}
