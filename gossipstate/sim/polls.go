// This file runs the polls that policy.Polls schedules.

package sim

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// observe passes a change of an owner to the topic's pacer. Members is never paced.
func (t *topic) observe(old, d *wire.Digest, pushed bool, now time.Time) {
	if t.index != members {
		t.pacer.Observe(old, d, pushed, now)
	}
}

// duePolls starts the next poll, if one is due.
func (p *process) duePolls(now time.Time) {
	t := p.topic[mainTopic]
	if t.pacer.Congested(now) { // a real node announces this on the members topic
		p.s.congestedUntil = now.Add(policy.MaintainEvery)
	}
	t.pacer.SetAnnounced(false, now.Before(p.s.congestedUntil))
	if !t.pacer.Polling(now) {
		return
	}
	peer := p.polls.Due(p.view(), func(*policy.Peer) bool { return true })
	if peer == nil {
		return
	}
	if t.pacer.Syncing(now) {
		p.polls.SyncInstead(peer, now)
		return
	}
	from := p.linkTo(peer.Owner)
	wants := []wire.Want{}
	for _, owner := range t.pacer.Active() {
		wants = append(wants, t.wantOf(owner, from))
	}
	done := func(r policy.SessionResult) { p.polls.Done(peer, r.OK, 0, p.s.now()) } // simulated writers never wait
	p.startSession(from, &session{poll: true, pull: wants, topic: t.index, done: done})
}
