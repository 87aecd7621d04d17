// This file holds the export and restoration of the peer cache.

package discovery

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// maxRemembered is the maximum number of peers that Remembered returns. It is a guess: enough for a returning node to
// reach one of them, and few enough for a small file.
const maxRemembered = 128

// maxFailures caps the restored Remembered.Failures. Higher values make no difference.
const maxFailures = 100

// Remembered is an entry of the peer cache: a former neighbour, through which a node can rejoin its network after a
// restart even if the bootstrap peers are gone.
type Remembered struct {
	Info     peer.AddrInfo
	Alive    time.Time // when it was last seen connected
	Failed   time.Time // time of the last failed dial; zero if there was none since it was last connected
	Failures int       // failed dials since it was last connected
	Chosen   bool      // this node selected it as a neighbour, rather than only accepting it
}

// Remember restores the peer cache that Remembered returned in an earlier run. These peers are dialled immediately,
// most recently alive first. Call it before Run. Entries beyond maxRemembered are ignored.
func (d *Discovery) Remember(peers []Remembered) {
	d.remembered.Store(new(slices.Clone(peers[:min(len(peers), maxRemembered)])))
}

// Remembered returns the peer cache: chosen neighbours first, and then the most recently alive peers. Before Run it
// returns what was passed to Remember, and after Run the final state. While Run is active it blocks at most until ctx
// is done.
func (d *Discovery) Remembered(ctx context.Context) []Remembered {
	if c := d.connector.Load(); c != nil {
		var all []Remembered
		if c.do(ctx, func() { all = c.table.remembered(time.Now(), c.link) }) {
			return all
		}
	}
	if last := d.remembered.Load(); last != nil {
		return *last
	}
	return nil
}

// restore adds a peer from the peer cache to the candidates.
func (t *candidates) restore(r Remembered, now time.Time) {
	if r.Info.ID == t.self || len(r.Info.Addrs) == 0 {
		return
	}
	t.offer(peer.AddrInfo{ID: r.Info.ID, Addrs: boundAddrs(r.Info.Addrs)}, now)
	t.reached(r.Info.ID, boundAddrs(r.Info.Addrs[:min(len(r.Info.Addrs), maxWorkedAddrs)])) // the cache lists them first
	c := t.byPeer[r.Info.ID]
	c.lostAt, c.heard, c.failedAt = r.Alive, r.Alive, r.Failed
	c.Failures = max(0, min(r.Failures, maxFailures))
	c.proven, c.lostChosen = r.Chosen, true
	c.due = now.Add(t.random(yield)) // the peer does not know that this node is back, so its dial need not be awaited
}

// remembered returns the peers to store in the peer cache, for a later restore.
func (t *candidates) remembered(now time.Time, links links) []Remembered {
	var all []Remembered
	for _, c := range t.sorted() {
		r := Remembered{
			Info: peer.AddrInfo{ID: c.id, Addrs: c.addrs()}, Alive: c.lostAt, Failures: c.Failures, Chosen: c.chosen || c.proven,
		}
		switch {
		case c.ours && links(c.id) != disconnected:
			r.Alive = now
		case c.ours && c.lostAt.IsZero():
			r.Alive = c.heard // it disconnected just now
		}
		if c.Failures > 0 {
			r.Failed = c.failedAt
		}
		if !r.Alive.IsZero() && len(r.Info.Addrs) > 0 {
			all = append(all, r)
		}
	}
	slices.SortStableFunc(all, func(a, b Remembered) int {
		return cmp.Or(-cmp.Compare(number(a.Chosen), number(b.Chosen)), b.Alive.Compare(a.Alive))
	})
	return all[:min(len(all), maxRemembered)]
}
