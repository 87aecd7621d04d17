// This file checks that a node which lacks an update that it has rejected is not current.

package sim

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/contact"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// rejection is an update that a process has rejected. The list of them is independent of the holder's own.
type rejection struct {
	topic  string
	digest wire.Digest
	at     time.Duration // when it was first rejected
}

func (d driver) Rejected(tt *holder.Topic, digest *wire.Digest) {
	if !slices.ContainsFunc(d.p.rejections, func(r rejection) bool { return r.topic == tt.Name && r.digest == *digest }) {
		d.p.rejections = append(d.p.rejections, rejection{tt.Name, *digest, d.p.s.Now()})
	}
}

// covers reports whether p has the rejected update, or a later one.
func (p *process) covers(r rejection) bool {
	tt := p.Topic(r.topic)
	if tt == nil {
		return false
	}
	held, _, ok := tt.State.Digest(r.digest.Owner)
	return ok && held.Compare(&r.digest) >= 0
}

// hasForgotten reports whether p has forgotten the owner of r, and would refuse r even if it had room. The eviction of a
// running owner does not count on members.
func (p *process) hasForgotten(r rejection) bool {
	if r.topic != wire.Members {
		return !p.IsMember(r.digest.Owner)
	}
	isRunning := p.s.byID[r.digest.Owner].proc != nil
	if isRunning && p.Life.ForgottenNotice(r.digest.Owner, p.s.now()) == nil {
		return false
	}
	return p.Refusal(p.Members(), &wire.Update{Digest: r.digest}, holder.Arrival{}, p.s.now()) != ""
}

// ownerIsAway reports whether the owner of r has been unable to send it for ForgetAfter. The owner's silence does not show
// that if p does not monitor it, or if it has lost a disk.
func (p *process) ownerIsAway(r rejection) bool {
	owner := p.s.byID[r.digest.Owner]
	if slices.Contains(p.Live.ForgetCandidates(p.s.now()), owner.id) {
		return true
	}
	isOld := p.s.Now()-r.at > p.s.cfg.Liveness.ForgetAfter
	return isOld && (owner.lost || !p.IsMember(owner.id))
}

// reachesHolder reports whether a running node that p can reach has r.
func (p *process) reachesHolder(r rejection) bool {
	return slices.ContainsFunc(p.links, func(l *link) bool {
		return l != nil && l.peer.proc != nil && !p.s.separated(p.node, l.peer) && l.peer.proc.covers(r)
	})
}

func (s *Sim) runsHolder(r rejection) bool {
	return slices.ContainsFunc(s.nodes, func(n *node) bool { return n.proc != nil && n.proc.covers(r) })
}

// exceedsBudget reports whether p could never take the newest copy of r's owner that it has rejected.
func (p *process) exceedsBudget(r rejection) bool {
	for _, later := range p.rejections {
		if later.topic == r.topic && later.digest.Owner == r.digest.Owner && later.digest.Compare(&r.digest) > 0 {
			r = later
		}
	}
	return gossipstate.Footprint(&r.digest) > p.Memory.Limit
}

// holdersAreAway reports whether p need not wait for r, because no node that it can reach has r.
func (p *process) holdersAreAway(r rejection) bool {
	switch owner := r.digest.Owner; {
	case p.reachesHolder(r):
		return false
	case p.ownerIsAway(r): // the documented exception "Only holder away"
		return true
	case p.exceedsBudget(r):
		return holder.IsGone(p.Live.Status(owner))
	case p.Live.Status(owner) == liveness.Left, p.Live.Refuses(owner):
		return !p.s.runsHolder(r)
	}
	return false
}

// checkComplete fails the run if p is current without a rejected update that a running node has. An update no longer counts
// once its owner has been removed, or the holders have dropped it and adopted its values.
func (p *process) checkComplete() {
	p.rejections = slices.DeleteFunc(slices.Clone(p.rejections), func(r rejection) bool {
		owner := p.s.byID[r.digest.Owner]
		if p.covers(r) || p.Life.IsDropped(r.topic, &r.digest) {
			return true
		}
		return p.hasForgotten(r) || p.holdersAreAway(r) || !p.admits(owner)
	})
	for _, r := range p.rejections {
		if p.Contact.Results[r.topic].State != contact.Current {
			continue
		}
		if p.s.runsHolder(r) {
			p.s.fail("node %d is current on %s without version %d of node %d, which it has rejected",
				p.node.index, r.topic, r.digest.Version, p.s.byID[r.digest.Owner].index)
		}
	}
}
