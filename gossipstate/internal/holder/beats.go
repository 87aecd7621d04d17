// This file connects the failure detector to the state.

package holder

import (
	"errors"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/membership"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Transitions takes in changes of the status of members.
func (h *Holder) Transitions(all []liveness.Transition) {
	for i := range all {
		h.membership++
		h.noteGone(all[i].Owner)
		h.Disk.Transition(&all[i])
		h.driver.Transition(&all[i])
	}
}

// BeatFrame returns the next frame of a beat stream, or nil if the stream must end. It renews the beat chain if that is due.
func (h *Holder) BeatFrame(s *membership.Stream, now time.Time) *wire.BeatFrame {
	if h.Me.MustRenew(now) {
		h.RenewBeats(now)
	}
	return h.Engine.Frame(s, now)
}

// RenewBeats publishes a new beat chain.
func (h *Holder) RenewBeats(now time.Time) {
	old := h.Me
	h.renewChain(now)
	if err := h.resign(now); err != nil {
		h.Me.Chain, h.Me.T0 = old.Chain, old.T0
		h.driver.Log(Warn, "cannot renew the beat chain", "error", err)
	}
}

// ReceiveBeats processes one frame that the engine has accepted from the neighbour on l. announced is its verified digest,
// or nil. An error means that the neighbour has forged beats.
func (h *Holder) ReceiveBeats(l *Link, s *membership.Stream, f *wire.BeatFrame, announced *wire.Verified, now time.Time) error {
	if f.Hello != nil {
		l.setKey(h.Self, f.Hello.Salt)
	}
	if announced != nil {
		// A root mismatch means that entries changed along with the digest. They are then pulled.
		a := Arrival{From: l.Owner, Cause: CauseBeat, Heard: true, beat: beatUnder(announced, f.Beats)}
		_, _, _ = h.Receive(h.Members(), announced, a, now)
	}
	transitions, unknown, err := h.Engine.Receive(s, f, now)
	for _, topic := range s.EqualTopics {
		h.noteAgrees(l.Owner, topic)
	}
	h.Transitions(transitions)
	for _, beat := range unknown {
		if owner, ok := h.Life.ProvenAlive(beat, now); ok {
			h.wake(owner, 0, now) // the failure detector sees the owner's next beat
		}
	}
	return err
}

// beatUnder returns the first of beats that belongs to the announced chain, or nil.
func beatUnder(announced *wire.Verified, beats []wire.Beat) *wire.Beat {
	for i := range beats {
		if beats[i].Anchor == announced.Update().Digest.BeatAnchor.Name() {
			return &beats[i]
		}
	}
	return nil
}

// PublishAccusations signs a digest on members. Without changes, it refutes the accusations against this node.
func (h *Holder) PublishAccusations(changes []gossipstate.Mutation, now time.Time) {
	var err error
	label := "published"
	if changes != nil {
		_, err = h.Commit(h.Members(), changes, now)
	} else {
		label, err = "refuted", h.resign(now)
	}
	if err == nil {
		h.count(countAccusation, label)
		return
	}
	h.Engine.SignFailed(now)
	if !errors.Is(err, ErrIdentityConflict) {
		h.count(countAccusation, "failed")
		h.driver.Log(Warn, "cannot publish this node's accusations", "error", err)
	}
}

// Age returns the time since owner's last proof of life, which is 0 for this node.
func (v *View) Age(owner gossipstate.ID) time.Duration {
	if owner == v.Self {
		return 0
	}
	heard := v.Live.Heard(owner)
	if heard.IsZero() {
		return v.AssumedAge()
	}
	return max(0, v.env.Now().Sub(heard))
}

// AssumedAge is the age used for an owner whose last proof of life is unknown. Such an owner is not forgotten at once, but sooner
// than one that was just heard from.
func (v *View) AssumedAge() time.Duration { return v.cfg.Liveness.ForgetAfter / 2 }

// BeatPollEvery is how often a follower asks which members are still alive. The answer takes 600 bytes per member. Guess: it is short
// compared with ForgetAfter, and less than policy.EstablishedAfter.
const BeatPollEvery = 30 * time.Minute

// followerPoll decides when a follower asks for beats, and of which members. No peer relays beats to a follower, and a member that
// writes nothing signs no digest for many hours.
type followerPoll struct {
	next    time.Time
	awaited map[gossipstate.ID]bool // members whose beats the latest poll requested and has not received
}

// start begins a poll if one is due, and returns wants for the members that have not been heard recently.
func (f *followerPoll) start(live *liveness.Table, now time.Time) (wants []wire.Want) {
	if now.Before(f.next) {
		return nil
	}
	f.next, f.awaited = now.Add(BeatPollEvery), map[gossipstate.ID]bool{}
	for _, m := range live.Members(now) {
		if m.Status != liveness.Left && now.Sub(m.Heard) > BeatPollEvery/2 {
			wants = append(wants, wire.Want{Owner: m.Owner, Generation: m.Generation, Version: m.Version, Beat: m.BeatIndex + 1})
			f.awaited[m.Owner] = true
		}
	}
	return wants
}

// received records that a beat of owner has arrived, and reports whether the latest poll was waiting for it.
func (f *followerPoll) received(owner gossipstate.ID) bool {
	awaited := f.awaited[owner]
	delete(f.awaited, owner)
	return awaited
}

// PollBeats begins a follower's poll if one is due. It returns the member to ask, and the wants to pull from it.
func (h *Holder) PollBeats(now time.Time) (from wire.ID, wants []wire.Want) {
	if l := h.randomLink(func(l *Link) bool { return l.TakesBeats }); l != nil {
		return l.Owner, h.poll.start(h.Live, now)
	}
	return from, nil
}
