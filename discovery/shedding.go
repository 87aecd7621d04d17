package discovery

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
)

// relayTags begin the connection manager's tags of peers that have a place at libp2p's relay, or go through it.
const relayTags = "relay-"

// stayAgain is the part of Config.Stay for which a peer that was let go before may stay: enough to ask once more. A guess.
const stayAgain = 4

// excess is how many connected peers this host has above Config.Most.
func (c *connector) excess() int {
	if c.cfg.Most == 0 {
		return 0
	}
	return max(0, len(c.host.Network().Peers())-c.cfg.Most)
}

// makeRoom closes connections of peers that came by themselves and have been told of others, while this host is full. libp2p's
// connection manager would leave them for a minute, and for ever where it may not close most others: until then newcomers, who
// may know nobody else, are refused.
func (c *connector) makeRoom() {
	for _, id := range c.table.dispensable(c.excess(), time.Now(), c.link, c.needed) {
		c.count.letGo.Add(1)
		for _, conn := range c.host.Network().ConnsToPeer(id) {
			c.wg.Go(func() { conn.CloseWithError(network.ConnResourceLimitExceeded) })
		}
	}
}

// needed reports whether something on this host needs id, or id the relay on this host.
func (c *connector) needed(id peer.ID) bool {
	if c.host.ConnManager().IsProtected(id, "") {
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

// dispensable are up to n neighbours that opened the connection themselves, have asked for peers, and are not needed: first those who were
// let go before and are back, then those who are here for longest. Both may stay for a while, the former for a shorter one.
func (t *candidates) dispensable(n int, now time.Time, links links, needed func(peer.ID) bool) []peer.ID {
	if n == 0 {
		return nil
	}
	open := slices.DeleteFunc(t.sorted(), func(c *candidate) bool {
		stay := t.stay
		if c.letGo {
			stay /= stayAgain
		}
		return !c.ours || c.served.IsZero() || now.Sub(c.since) < stay || links(c.id) != inbound || needed(c.id)
	})
	slices.SortStableFunc(open, func(a, b *candidate) int {
		return cmp.Or(number(b.letGo)-number(a.letGo), a.since.Compare(b.since))
	})
	ids := make([]peer.ID, min(n, len(open)))
	for i := range ids {
		open[i].letGo = true
		ids[i] = open[i].id
	}
	return ids
}
