// This file connects the failure detector to the members topic. It loads the accusations of other members and publishes this node's.
// detector_probe.go carries out the failure detector's probes.

package replica

import (
	"errors"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

const (
	accuseRetry = time.Second // delay after a write that failed
)

// detector decides when to publish this node's accusations, and keeps track of the dials that probe members.
type detector struct {
	dirty      bool // the failure detector has had input since runDetector last acted on it
	nextAccuse time.Time

	dials   *liveness.Dials
	results []dialResult // not yet taken by the loop
}

func newDetector() *detector { return &detector{dials: liveness.NewDials()} }

// busy reports whether the loop must tick at its full rate, because a dial is running or accusations are being batched.
func (d *detector) busy(now time.Time) bool { return d.dials.Running() > 0 || now.Before(d.nextAccuse) }

// due reports whether this node must sign a new digest on the members topic now. If its accusations have changed, changes holds the
// new list. If changes is nil, the digest is needed to refute a quorum of accusers.
func (d *detector) due(live *liveness.Table, now time.Time) (changes []gossipstate.Mutation, due bool) {
	if now.Before(d.nextAccuse) {
		return nil, false
	}
	list, changed := live.Suspects()
	if !changed && !live.MustSign(now) {
		return nil, false
	}
	d.nextAccuse = now.Add(policy.AccuseEvery)
	if changed {
		changes = setAccusations(list)
	}
	return changes, true
}

// failed records that the digest that was due could not be signed.
func (d *detector) failed(now time.Time) { d.nextAccuse = now.Add(accuseRetry) }

func setAccusations(list []liveness.Accusation) []gossipstate.Mutation {
	return []gossipstate.Mutation{{Key: liveness.SuspectsKey, Value: liveness.MarshalAccusations(list)}}
}

// withdrawAccusations returns the change that withdraws this node's published accusations, or nil if there are none.
func (v ownerView) withdrawAccusations() []gossipstate.Mutation {
	if rec := v.members().GetOwned(v.self, liveness.SuspectsKey); !rec.Live() || len(rec.Entry.Value) == 0 {
		return nil
	}
	return setAccusations(nil)
}

// setDetector copies the failure detector's counts of accusations and of dropped work.
func (c *counters) setDetector(n liveness.Counters) {
	c.set(CountAccusation, "early", n.AccusationsEarly)
	c.set(CountAccusation, "false", n.AccusationsFalse)
	c.set(CountAccusation, "unlisted", n.AccusationsFull)
	c.set(CountAccusation, "accuser_ignored", n.AccusersIgnored)
	c.set(CountAccusation, "accuser_unknown", n.AccusersUnknown)
	c.set(CountProbe, "put_off", n.ProbesFull)
	c.set(CountBeat, "refutation_dropped", n.UrgentDropped)
}

// loadAccusations passes the accusations in owner's copy on the members topic to the failure detector. It does nothing until this node
// has published itself, because the accusations in its store may have been withdrawn long ago.
func (t *loop) loadAccusations(owner gossipstate.ID, now time.Time) {
	if t.r.follows || !t.me.Published {
		return
	}
	var list []liveness.Accusation
	if rec := t.members().state.GetOwned(owner, liveness.SuspectsKey); rec.Live() {
		var err error
		if list, err = liveness.UnmarshalAccusations(rec.Entry.Value); err != nil {
			t.r.counters.one(CountAccusation, "malformed")
			list = nil
		}
	}
	t.transitions(t.live.Accuses(owner, list, now))
}

// runDetector carries out what the failure detector has decided since the last call.
func (t *loop) runDetector(now time.Time) {
	if !t.detector.dirty || t.r.follows {
		return
	}
	t.detector.dirty = false
	t.publishAccusations(now)
	t.sendProbes(now)
	for _, l := range t.links {
		if l.beats != nil {
			l.beats.sendIfUrgent(t.live, l.owner, now)
		}
	}
}

// publishAccusations publishes this node's accusations if they have changed, or a new digest if it must refute a quorum.
func (t *loop) publishAccusations(now time.Time) {
	if !t.beats() {
		return
	}
	changes, due := t.detector.due(t.live, now)
	if !due {
		return
	}
	var err error
	label := "published"
	if changes != nil {
		_, err = t.commit(t.members(), changes, now)
	} else {
		label, err = "refuted", t.resign(now)
	}
	if err == nil {
		t.r.counters.one(CountAccusation, label)
		return
	}
	t.detector.failed(now)
	if !errors.Is(err, ErrIdentityConflict) {
		t.r.counters.one(CountAccusation, "failed")
		t.r.log.Warn("cannot publish this node's accusations", "error", err)
	}
}
