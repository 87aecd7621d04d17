// This file decides whose instances stay listed while this node is cut off. Their silence is then more likely a fault
// of this node's network than of theirs.

package live

import (
	"cmp"
	"context"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// Both are guesses.
const (
	outageLinger = 10 * time.Second // after the first sync, for the other lost members to prove that they are alive
	recentLoss   = time.Minute      // see isOutnumbered
)

// outage is a period in which the topic is cut off, or is about to be. The zero value means none.
type outage struct {
	began  time.Time // the last proof of life of any member that was lost with it
	cutOff time.Time // when the topic was last seen cut off; zero if it has not been
}

func (u outage) active() bool { return !u.began.IsZero() }

func isSilent(m replica.Member) bool {
	return (m.Status == "suspect" || m.Status == "dead") && !m.Refuses
}

func lastHeardOfSilent(members []replica.Member) (last time.Time) {
	for _, m := range members {
		if isSilent(m) && m.Heard.After(last) {
			last = m.Heard
		}
	}
	return last
}

// hides reports whether the outage may be the only reason why o is not known to be alive.
func (u outage) hides(o *owner) bool {
	switch m := o.member; {
	case !u.active():
		return false
	case m.Status == "left":
		return m.Generation == o.announced.Generation && o.announced.inRestart(u.began)
	case m.Status == "dead" && m.Since.Before(u.began):
		return false
	default:
		return isSilent(m)
	}
}

// noteOutage records whether and since when u hides o.
func (o *owner) noteOutage(u outage, now time.Time) {
	switch {
	case !u.active():
		o.lostAt, o.lostIn = time.Time{}, 0
	case !u.hides(o):
		o.lostAt = time.Time{}
	case o.lostAt.IsZero():
		o.lostAt, o.lostIn = now, o.member.Generation
	}
}

// isOutnumbered reports whether more members have just fallen silent than are known to be on this node's side. A few
// nodes that are cut off together declare their neighbours dead long before they suspect most of a large network.
func isOutnumbered(members []replica.Member, now time.Time) bool {
	silent, near := 0, map[peer.ID]bool{}
	for _, m := range members {
		switch {
		case m.Self, m.Neighbour && m.Status == "alive":
			near[m.ID] = true
		case isSilent(m) && len(m.Accusers) > 0 && now.Sub(m.Since) < recentLoss:
			silent++
			for _, id := range m.Accusers {
				near[id] = true
			}
		}
	}
	return silent > len(near)
}

// next returns the outage that follows u.
func (u outage) next(cutOff bool, members []replica.Member, now time.Time) outage {
	if cutOff {
		u.cutOff = now
	}
	if now.Sub(u.cutOff) > outageLinger && !isOutnumbered(members, now) {
		return outage{}
	}
	if !u.active() {
		u.began = cmp.Or(lastHeardOfSilent(members), now)
	}
	return u
}

// watchContact wakes the reader whenever the topic's state changes.
func (r *reader) watchContact(ctx context.Context) (err error) {
	for _, err = range r.s.topic.WatchContact(ctx) {
		r.note(func(*changes) {})
	}
	return err
}
