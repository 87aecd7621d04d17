package lifetime

import (
	"time"

	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file holds the quarantine, which keeps a peer with an old copy from bringing a forgotten owner back. For
// example:
//
//  1. Node A goes silent. B forgets it, and records A's last generation, version and beat in the quarantine.
//  2. C, which was offline, returns and offers its old copy of A. B refuses it.
//  3. A returns with a newer digest or beat. B lifts the quarantine, and accepts A's state again.
//
// If A never returns, its entry expires, or is evicted when the quarantine is full.

const (
	beatCheckRate  = 10 // beats of forgotten or dormant owners verified per second; each costs up to 4,096 hashes
	beatCheckBurst = 20
)

// forgotten holds the owners that this node has forgotten, or that all others may have.
type forgotten struct {
	quarantine gossipstate.Quarantine
	dormant    map[wire.ID]*dormantOwner
	anchors    map[uint32]wire.ID // dormant owners by the name of their beat anchor
	beatChecks *rate.Limiter
	nextExpiry time.Time
}

func newForgotten() forgotten {
	return forgotten{beatChecks: rate.NewLimiter(beatCheckRate, beatCheckBurst)}
}

// QuarantineChange is a change of the quarantine, to be stored.
type QuarantineChange struct {
	gossipstate.Forgotten        // only Owner is set if the quarantine has ended
	Ended                 string // why it has ended: evicted, returned or expired; "" if it begins
}

// Quarantine returns the quarantine. The driver adds the stored entries before Start, and otherwise only reads it.
func (e *Engine) Quarantine() *gossipstate.Quarantine { return &e.forgotten.quarantine }

// addToQuarantine quarantines an owner. If the quarantine is full, that evicts other entries.
func (e *Engine) addToQuarantine(f gossipstate.Forgotten) {
	e.ready.Quarantine = append(e.ready.Quarantine, QuarantineChange{Forgotten: f})
	e.quarantineEnded("evicted", e.Quarantine().Add(f)...)
}

func (e *Engine) quarantineEnded(why string, owners ...wire.ID) {
	for _, owner := range owners {
		e.ready.Quarantine = append(e.ready.Quarantine, QuarantineChange{gossipstate.Forgotten{Owner: owner}, why})
	}
}

// liftQuarantine ends the quarantine of an owner that has shown a newer proof of life.
func (e *Engine) liftQuarantine(owner wire.ID) {
	if e.Quarantine().Lift(owner) {
		e.quarantineEnded("returned", owner)
	}
}

func (e *Engine) expireForgotten() {
	if !e.due(&e.forgotten.nextExpiry, policy.MaintainEvery) {
		return
	}
	clock := e.clock()
	if !clock.Suspect() {
		e.quarantineEnded("expired", e.Quarantine().Expire(e.now)...)
	}
	if !clock.Skewed { // do not wait for a comparison of clocks: the first sync would reactivate the dormant owners
		e.expireDormant()
	}
}

// forgottenAt returns the owners that this node or another member has forgotten, and when.
func (e *Engine) forgottenAt() map[wire.ID]time.Time {
	all := map[wire.ID]time.Time{}
	for _, f := range e.Quarantine().All() {
		all[f.Owner] = earlier(f.Since, e.now)
	}
	for owner, releases := range e.notices().released {
		for _, n := range releases {
			all[owner] = later(all[owner], earlier(time.UnixMilli(n.At), e.now))
		}
	}
	return all
}

// Remembers reports whether owner is quarantined or dormant.
func (e *Engine) Remembers(owner wire.ID) bool {
	_, quarantined := e.Quarantine().Get(owner)
	return quarantined || e.IsDormant(owner)
}

// refusalOfForgotten returns the reason to ignore the update with digest d because its owner is forgotten, or "". If
// the update came with a beat from after the owner was forgotten, the quarantine is lifted.
func (e *Engine) refusalOfForgotten(t *topic, d *wire.Digest, a Arrival) string {
	heard, old := e.now.Add(-a.Age), a.Age > e.cfg.ForgetAfter
	readsNotices := e.cfg.KeepsKeys || e.cfg.Follower
	_, quarantined := e.Quarantine().Get(d.Owner)
	switch {
	case !old && !quarantined:
		return ""
	case t != e.members && quarantined:
		return "quarantined" // only a digest on members can show that the owner is alive
	case t != e.members:
	case readsNotices && len(e.claims(d.Owner, heard)) > 0:
		return "" // applying the update lifts the quarantine
	case e.Quarantine().Refuses(d):
		if !e.provesReturn(d, a.Beat) {
			return "quarantined"
		}
		e.liftQuarantine(d.Owner)
	}
	if _, held := t.state.Item(d.Owner); held || !old {
		return ""
	}
	if readsNotices && !a.Import && !e.isReleased(noticeOf(t.name, d), heard) {
		return "" // the sender may be keeping it for its shared keys, or after an outage
	}
	return "forgotten" // otherwise a replica that was offline for a long time would spread it again
}

// provesReturn reports whether b, which may be nil, is a beat of d's chain from after its owner was forgotten.
func (e *Engine) provesReturn(d *wire.Digest, b *wire.Beat) bool {
	if b == nil || e.Quarantine().RefusesBeat(d, b.Index) {
		return false
	}
	return e.forgotten.beatChecks.AllowN(e.now, 1) && liveness.Proves(d, *b)
}

// ForgottenNotice returns the point at which a peer was forgotten, for the hello of a sync. It returns nil if the peer
// is not quarantined, or may still return without giving up its keys.
func (e *Engine) ForgottenNotice(owner wire.ID, now time.Time) *wire.Forgotten {
	f, quarantined := e.Quarantine().Get(owner)
	noOutage := e.returned && f.Since.Equal(e.outageGraceEnd()) // some peers kept running, so no outage grace applies
	if !quarantined || (f.Since.After(now) && !noOutage) {
		return nil
	}
	return &wire.Forgotten{Generation: f.Generation, Version: f.Version}
}
