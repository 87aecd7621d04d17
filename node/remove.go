// This file removes a member on an authority: it surveys the members, has the holders of each topic adopt the keys that are to stay, and
// changes the access list last. Every step can be repeated.

package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// RemoveMode says what happens to the shared keys of a member that loses access.
type RemoveMode string

const (
	// RemoveRevoke removes the keys that the member wrote, unless it is an authority. Those that it keeps for others stay, if another
	// node has verified them against their originals.
	RemoveRevoke RemoveMode = ""
	// RemoveKeepKeys is like RemoveRevoke, but the member's own keys stay too.
	RemoveKeepKeys RemoveMode = "keep-keys"
	// RemoveDropKeys removes the keys that the member wrote and those that only it keeps. It also applies to a retired member.
	RemoveDropKeys RemoveMode = "drop-keys"
	// RemoveRetire keeps all shared keys, and takes the member out of its rings and the voters. It trusts the member.
	RemoveRetire RemoveMode = "retire"
)

// RemoveOptions are the options of RemoveMember.
type RemoveOptions struct {
	Mode   RemoveMode
	DryRun bool // change nothing, and report what would happen
	Force  bool // turn the reasons for CodeCannotRetire into warnings
}

// Removal is the result of RemoveMember.
type Removal struct {
	Name     string         // of the member; "" if it is not known
	Changed  bool           // false if it was already removed
	Topics   []TopicRemoval // those on which it has keys, sorted
	Rings    []string       // that it was in, as TOPIC/RING, sorted
	Voter    bool           // it was removed from the voters
	Warnings []Problem
}

// TopicRemoval counts the keys of a removed member on one topic.
type TopicRemoval struct {
	Topic      string
	Kept       int // shared keys that stay
	Removed    int // shared keys that go
	Unverified int // those of Removed that the member claimed to keep for others, but whose original no node has held
	Owned      int // keys under "~/", which always go
}

// Time limits of a removal. All are guesses.
const (
	surveyTimeout  = 20 * time.Second
	handoffTimeout = time.Minute
	voterTimeout   = 30 * time.Second
	moveTimeout    = 4 * time.Minute           // from the last write of the member until it loses access
	refuseFor      = moveTimeout + time.Minute // after which the member accepts writes again, should the authority fail
)

// RemoveMember ends the membership of a peer, running or not. This node must be an authority. If keys that are to stay cannot be adopted,
// or a retirement would harm a ring or the voters, the error has the code CodeCannotRetire and the peer stays a member. Other errors are
// those of replica.Replica.EditAccess and gossipstate.Access.Revoke.
func (n *Node) RemoveMember(ctx context.Context, member peer.ID, o RemoveOptions) (Removal, error) {
	if !slices.Contains([]RemoveMode{RemoveRevoke, RemoveKeepKeys, RemoveDropKeys, RemoveRetire}, o.Mode) {
		return Removal{}, fmt.Errorf("unknown mode of removal %q", o.Mode)
	}
	owner, err := replica.OwnerOf(member)
	if err != nil {
		return Removal{}, err
	}
	n.removing.Lock() // otherwise two members could each rely on the other's copy
	defer n.removing.Unlock()
	r := remover{n: n, owner: owner, removalPlan: removalPlan{member: replica.Member{ID: member}, RemoveOptions: o}}
	if err := r.run(ctx); err != nil {
		return Removal{}, err
	}
	return r.result, nil
}

// remover carries out one removal.
type remover struct {
	removalPlan
	n     *Node
	owner gossipstate.ID
}

func (r *remover) run(ctx context.Context) error {
	if err := r.checkAccess(ctx); err != nil || !r.result.Changed {
		return err
	}
	if err := r.survey(ctx); err != nil {
		return err
	}
	if r.predict(); r.DryRun || len(r.obstacles) > 0 {
		return r.refusal()
	}
	running := r.Mode == RemoveRetire && r.own != nil
	if running && len(r.result.Rings) > 0 {
		if err := r.ask(ctx, r.member.ID, removalRequest{Step: stepLeaveRings}, handoffTimeout, nil); err != nil {
			r.object("it has not finished leaving its rings: "+err.Error(), "repeat the command once 'p2pnode ring status' shows that the handoff is over")
		}
		if err := r.refusal(); err != nil {
			return err
		}
	}
	err := r.complete(ctx, running)
	if err != nil && running { // if this fails too, the refusal ends by itself
		_ = r.ask(context.WithoutCancel(ctx), r.member.ID, removalRequest{Step: stepAcceptWrites}, surveyTimeout, nil)
	}
	return err
}

// checkAccess finds out whether this node may remove the member, and whether there is anything to do.
func (r *remover) checkAccess(ctx context.Context) error {
	_, err := r.n.replica.EditAccess(ctx, func(list *gossipstate.Access, by gossipstate.ID) ([]gossipstate.Mutation, error) {
		if r.Mode == RemoveRevoke && list.Authority(r.owner) {
			r.Mode = RemoveKeepKeys
		}
		r.result.Changed = list.Member(r.owner) || r.Mode == RemoveDropKeys
		_, err := list.Revoke(by, r.owner)
		return nil, err
	})
	return err
}

// complete moves the keys and the vote, and then ends the membership. running is whether the member takes part.
func (r *remover) complete(ctx context.Context, running bool) error {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	if running {
		var final surveyAnswer
		if err := r.ask(ctx, r.member.ID, removalRequest{Step: stepRefuseWrites, Own: true, Unverified: true}, surveyTimeout, &final); err != nil {
			r.object("it has stopped answering: "+err.Error(), "repeat the command")
		} else {
			r.own.Topics = final.Topics
			r.checkHolders()
		}
	}
	if r.result.Voter && len(r.obstacles) == 0 {
		r.removeVoter(ctx)
	}
	if r.Mode != RemoveDropKeys && len(r.obstacles) == 0 { // last, because a member that cannot refuse writes may still be making them
		r.result.Topics = nil
		for _, topic := range r.topics() {
			r.adopt(ctx, topic)
		}
	}
	if err := errors.Join(r.refusal(), ctx.Err()); err != nil {
		return err
	}
	_, err := r.n.replica.EditAccess(ctx, func(list *gossipstate.Access, by gossipstate.ID) ([]gossipstate.Mutation, error) {
		if r.keepsOwn() {
			return list.Retire(by, r.owner, r.member.Name)
		}
		return list.Revoke(by, r.owner)
	})
	return err
}

// adopt asks one holder of topic after the other, until no key is left that another could take.
func (r *remover) adopt(ctx context.Context, topic string) {
	holders := r.holders(topic)
	req := r.request(stepAdopt)
	req.Topic = topic
	req.Source, req.Generation, req.Version = r.newest(topic)
	total, answered, remaining := estimate(holders, topic), false, 0
	var failure error
	for _, h := range holders {
		var c keyCount
		if err := r.ask(ctx, h.from, req, moveTimeout, &c); err != nil {
			failure = fmt.Errorf("%s: %w", labelOf(h.from, r.members), err)
			continue
		}
		if !answered {
			total.Written, total.Kept, total.Owned = c.Written, c.Kept, c.Owned
		}
		answered, remaining, total.Forbidden = true, c.Left+c.Unverified, c.Forbidden
		if h.Topics[topic].Unverified <= total.Unverified { // no holder could verify more
			total.Unverified = c.Unverified
		}
		if remaining <= total.Unverified {
			break
		}
	}
	if !answered {
		remaining = total.Adopted + total.Left + total.Unverified
	}
	total.Left = max(0, remaining-total.Unverified)
	if failure != nil && (total.Left > 0 || !answered && r.keepsOwn()) {
		r.object(fmt.Sprintf("its keys on topic %s were not adopted: %v", topic, failure), "repeat the command")
	}
	r.account(topic, total)
}

// removeVoter has a voter remove the member from the group.
func (r *remover) removeVoter(ctx context.Context) {
	err := errors.New("no voter has answered")
	if voters := r.voters(); len(voters) > 0 {
		err = r.ask(ctx, voters[0].from, removalRequest{Step: stepRemoveVoter}, voterTimeout, nil)
	}
	if err != nil {
		r.result.Voter = false
		r.object("it was not removed from the voters: "+err.Error(), "see 'p2pnode consensus status', and repeat the command")
	}
}
