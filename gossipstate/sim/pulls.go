// This file runs the pulls that policy.Pulls schedules.

package sim

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// key names owner's copy on this topic for package policy.
func (t *topic) key(owner wire.ID) policy.Key {
	return policy.Key{Topic: topicNames[t.index], Owner: owner}
}

// requestPull schedules a pull of owner's copy at due. It reports whether the pull is pending.
func (p *process) requestPull(t *topic, owner wire.ID, from *link, due time.Time) bool {
	return p.pulls.Request(p.view(), t.key(owner), from.Owner, due)
}

// duePulls starts the pulls that are due. A pull from a peer that is not connected fails at once.
func (p *process) duePulls() {
	for _, a := range p.pulls.Due(p.view()) {
		p.node.Pulls++
		t := p.topic[topicOf(a.Topic)]
		done := func(result policy.SessionResult) {
			var held *wire.Digest
			if d, _, ok := t.state.Digest(a.Owner); ok {
				held = &d
			}
			p.pulls.Done(a, result, held, p.s.now())
		}
		from := p.linkTo(a.From)
		if from == nil {
			done(policy.SessionResult{})
			continue
		}
		want := t.wantOf(a.Owner, from)
		if a.Snapshot {
			want.Generation, want.Version = 0, 0
		}
		p.startSession(from, &session{pull: []wire.Want{want}, topic: t.index, done: done})
	}
}
