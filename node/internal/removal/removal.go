// Package removal removes a member on an authority: it surveys the members, has the holders of each topic adopt the keys that are to
// stay, and changes the access list last. Every step can be repeated.
package removal

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/consensus"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/topics"
	"github.com/p2pnode/p2pnode/node/query"
)

// Mode says what happens to the shared keys of a member that loses access.
type Mode string

// Options are the options of Remove.
type Options struct {
	Mode          Mode
	DryRun, Force bool
	ReadOnly      bool // with Retire: the peer ends as a read-only member
}

// Result is the result of Remove.
type Result struct {
	Name     string   // of the member; "" if it is not known
	Changed  bool     // false if it was already removed
	Topics   []Topic  // those on which it has keys, sorted
	Rings    []string // that it was in, as TOPIC/RING, sorted
	Voter    bool     // it was removed from the voters
	Warnings []feature.Problem

	Uncounted      bool     // it may have keys on topics that Topics lacks, which go too; the warnings name those
	RevokedInvites []string // the IDs of the invites that it had used, and that are revoked with it
	OpenInvites    []string // after a revocation: the IDs of the invites that still admit any machine that has their token
}

// Topic counts the keys of a removed member on one topic.
type Topic struct {
	Topic      string
	Kept       int // shared keys that stay
	Removed    int // shared keys that go
	Unverified int // those of Removed that the member claimed to keep for others, but whose original no node has held
	Owned      int // keys under "~/", which always go
}

// The values of Mode.
const Revoke, KeepKeys, DropKeys, Retire Mode = "", "keep-keys", "drop-keys", "retire"

// Service removes members, and takes part in the removals of other authorities. It is safe for concurrent use.
type Service struct {
	Replica   *replica.Replica
	Topics    *topics.Set
	Queries   *query.Service
	Consensus *consensus.Client
	Keeps     bool // state.keep
	Log       *slog.Logger
	removing  sync.Mutex
}

func (sv *Service) self() peer.ID { return sv.Replica.Host().ID() }

// Time limits of a removal. All are guesses.
const (
	surveyTimeout  = 20 * time.Second
	handoffTimeout = time.Minute
	voterTimeout   = 30 * time.Second
	moveTimeout    = 4 * time.Minute           // from the last write of the member until it loses access
	refuseFor      = moveTimeout + time.Minute // after which the member accepts writes again, should the authority fail
)

// Remove ends the membership of a peer.
func (sv *Service) Remove(ctx context.Context, member peer.ID, o Options) (Result, error) {
	if !slices.Contains([]Mode{Revoke, KeepKeys, DropKeys, Retire}, o.Mode) {
		return Result{}, fmt.Errorf("unknown mode of removal %q", o.Mode)
	}
	owner, err := replica.OwnerOf(member)
	if err != nil {
		return Result{}, err
	}
	sv.removing.Lock() // otherwise two members could each rely on the other's copy
	defer sv.removing.Unlock()
	r := remover{Service: sv, owner: owner, member: replica.Member{ID: member}, Options: o}
	if err := r.run(ctx); err != nil {
		return Result{}, err
	}
	return r.result, nil
}

// remover carries out one removal.
type remover struct {
	plan
	*Service
	owner    gossipstate.ID
	mayWrite bool // with ReadOnly: it is an ordinary member so far
	abandons bool // some keys were not adopted, which Force accepts
}

func (r *remover) run(ctx context.Context) error {
	if err := r.checkAccess(ctx); err != nil || !r.result.Changed {
		return err
	}
	if r.ReadOnly && !r.mayWrite { // it has nothing to hand over
		return r.changeList(ctx)
	}
	if err := r.survey(ctx); err != nil {
		return err
	}
	if r.predict(); r.DryRun || len(r.obstacles) > 0 {
		return r.refusal()
	}
	running := r.Mode == Retire && r.own != nil
	if running && len(r.result.Rings) > 0 {
		if err := r.ask(ctx, r.member.ID, request{Step: stepLeaveRings}, handoffTimeout, nil); err != nil {
			r.object("it has not finished leaving its rings: "+err.Error(), "repeat the command once 'p2pnode ring status' shows that the handoff is over")
		}
		if err := r.refusal(); err != nil {
			return err
		}
	}
	err := r.complete(ctx, running)
	if err != nil && running { // if this fails too, the refusal ends by itself
		_ = r.ask(context.WithoutCancel(ctx), r.member.ID, request{Step: stepAcceptWrites}, surveyTimeout, nil)
	}
	return err
}

// checkAccess finds out whether this node may remove the member, and whether there is anything to do.
func (r *remover) checkAccess(ctx context.Context) error {
	_, err := r.Replica.EditAccess(ctx, func(list *gossipstate.Access, by gossipstate.ID) ([]gossipstate.Mutation, error) {
		if r.ReadOnly {
			r.mayWrite = list.Role(r.owner) == gossipstate.RoleMember
			r.result.Changed = len(list.Grant(r.owner, gossipstate.RoleReadOnly)) > 0
			return nil, checkNoAuthority(list, r.owner)
		}
		if r.Mode == Revoke && list.Authority(r.owner) {
			r.Mode = KeepKeys
		}
		onlyRetired := !list.Member(r.owner) && !list.Distrusted(r.owner)
		if r.Mode == Revoke && onlyRetired { // its keys belong to their keepers by now
			r.Mode = KeepKeys
		}
		r.result.Changed = list.Member(r.owner) || r.Mode == DropKeys || r.Mode == KeepKeys && onlyRetired
		if r.Mode != Retire {
			r.noteInvites(list)
		}
		_, err := list.Revoke(by, r.owner)
		return nil, err
	})
	return err
}

// noteInvites records what the revocation does to the invites that are open.
func (r *remover) noteInvites(list *gossipstate.Access) {
	var revoked []gossipstate.Invite
	if r.result.Changed {
		revoked = list.InvitesUsedBy(r.owner)
	}
	for _, i := range list.Invites() {
		switch {
		case slices.Contains(revoked, i):
			r.result.RevokedInvites = append(r.result.RevokedInvites, invite.ID(i.Key))
		case i.Issuer == r.owner, i.Root == r.owner: // it ends with that authority
		case i.Status(uint64(time.Now().UnixMilli())) == gossipstate.InviteOpen:
			r.result.OpenInvites = append(r.result.OpenInvites, invite.ID(i.Key))
		}
	}
}

func checkNoAuthority(list *gossipstate.Access, owner gossipstate.ID) error {
	if list.Authority(owner) {
		return feature.NewError("not-allowed", nil, "an authority cannot be read-only", "retire it first, on another authority")
	}
	return nil
}

// complete moves the keys and the vote, and then ends the membership. running is whether the member takes part.
func (r *remover) complete(ctx context.Context, running bool) error {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	if running {
		var final surveyAnswer
		if err := r.ask(ctx, r.member.ID, request{Step: stepRefuseWrites, Own: true, Unverified: true}, surveyTimeout, &final); err != nil {
			r.object("it has stopped answering: "+err.Error(), "repeat the command")
		} else {
			r.own.Topics = final.Topics
			r.checkHolders()
		}
	}
	if r.result.Voter && len(r.obstacles) == 0 {
		r.removeVoter(ctx)
	}
	if r.Mode != DropKeys && len(r.obstacles) == 0 { // last, because a member that cannot refuse writes may still be making them
		r.result.Topics = nil
		for _, topic := range r.topics() {
			r.adopt(ctx, topic)
		}
	}
	if err := errors.Join(r.refusal(), ctx.Err()); err != nil {
		return err
	}
	return r.changeList(ctx)
}

// changeList makes the last step, unless this is a dry run.
func (r *remover) changeList(ctx context.Context) (err error) {
	switch {
	case r.DryRun:
	case r.ReadOnly:
		_, err = r.Replica.EditAccess(ctx, func(list *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
			return list.Grant(r.owner, gossipstate.RoleReadOnly), checkNoAuthority(list, r.owner)
		})
	default:
		_, err = r.Replica.EditAccess(ctx, r.endMembership)
	}
	return err
}

// endMembership is the change of the access list. The holders adopt what the survey has missed, unless the operator has
// accepted its loss.
func (r *remover) endMembership(list *gossipstate.Access, by gossipstate.ID) (edit []gossipstate.Mutation, err error) {
	if r.keepsOwn() {
		edit, err = list.Retire(by, r.owner, r.member.Name)
	} else {
		edit, err = list.Revoke(by, r.owner)
	}
	if r.Mode == KeepKeys {
		edit = append(edit, list.Distrust(r.owner)...)
	}
	if r.Mode != Retire {
		edit = append(edit, list.RevokeInvitesOf(r.owner)...)
	}
	if r.Mode == DropKeys || r.abandons {
		edit = append(edit, list.DropKeys(r.owner)...)
	}
	return edit, err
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
			failure = fmt.Errorf("%s: %w", feature.LabelOf(h.from, r.members), err)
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
	r.abandons = r.abandons || total.Left > 0
	r.account(topic, total)
}

// removeVoter has a voter remove the member from the group.
func (r *remover) removeVoter(ctx context.Context) {
	err := errors.New("no voter has answered")
	if voters := r.voters(); len(voters) > 0 {
		err = r.ask(ctx, voters[0].from, request{Step: stepRemoveVoter}, voterTimeout, nil)
	}
	if err != nil {
		r.result.Voter = false
		r.object("it was not removed from the voters: "+err.Error(), "see 'p2pnode consensus status', and repeat the command")
	}
}
