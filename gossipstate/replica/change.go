// This file holds the command that changes the secret of a network without authorities, or makes that network private.

package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/limits"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

// ChangeOptions are the options of ChangeSecret. The zero value keeps all members, and chooses a random secret.
type ChangeOptions struct {
	Secret  string // as Config.Secret, but a passphrase may have any form
	Private bool   // instead of a secret, the network gets this node as its authority
	Without []peer.ID
	Only    []peer.ID // unless it is nil, any other member is left out too; use the members of a dry run that the user has seen
	DryRun  bool
}

// ChangeResult is the result of ChangeSecret. Its lists are sorted by name.
type ChangeResult struct {
	Changed       bool // false if the network has that secret already, or is private already
	Stay, LeftOut []ChangeMember
}

// ChangeMember is a member before a change of the secret.
type ChangeMember struct {
	ID       peer.ID
	Name     string // "" if it is forgotten
	Status   string // as in Member, or "forgotten"
	Followed bool   // it has confirmed the change
}

// ChangeError means that ChangeSecret has changed nothing.
type ChangeError struct{ Detail, Hint string }

func (e *ChangeError) Error() string { return e.Detail + "; " + e.Hint }

// ChangeSecret ends all addresses, links and grants of a network without authorities. The members that stay follow by themselves,
// also those that are away. The shared keys of the others are adopted. It returns once the running members have followed, or after
// 10 s. Errors: *ChangeError, *CannotKeepError with Config.TimeLimits,
// gate.ErrBadSecret, and those of a write, after which the change may be in force.
func (r *Replica) ChangeSecret(ctx context.Context, o ChangeOptions) (result ChangeResult, err error) {
	var secret gate.Secret
	if o.Secret != "" && !o.Private {
		if secret, err = gate.ReadSecret(o.Secret); err != nil {
			return result, err
		}
	}
	if err := r.awaitReady(ctx); err != nil {
		return result, err
	}
	r.changingSecret.Lock()
	defer r.changingSecret.Unlock()
	if !r.keepsKeys() && !o.DryRun { // no pin would keep their keys
		for _, p := range o.Without {
			owner, _ := OwnerOf(p) // the zero ID has no keys
			if _, err := r.adoptAll(ctx, owner, false, true); err != nil {
				return result, err
			}
		}
	}
	var change *gate.Change
	stopped := r.do(ctx, func(t *loop) {
		if result, change, err = t.planChange(secret, &o); err == nil && change != nil && o.Private && !o.DryRun {
			err = t.listMembers(change, result.LeftOut, actorOf(ctx))
		}
	})
	if err := errors.Join(stopped, err); err != nil || change == nil || o.DryRun {
		return result, err
	}
	giveUp := time.Now().Add(holder.ChangeGrace)
	if err := r.gate.Make(context.WithoutCancel(ctx), change); err != nil {
		return result, fmt.Errorf("%w: %w", ErrNotStored, err)
	}
	r.log.Info("changed the network's secret", "private", o.Private, "members", len(result.Stay), "left_out", len(result.LeftOut),
		"actor", actorOf(ctx))
	for {
		var complete bool
		err := r.do(ctx, func(t *loop) { complete = t.noteFollowers(result.Stay) })
		if err != nil || complete || time.Now().After(giveUp) || !wait.Sleep(ctx, holder.ChangeGrace/200) {
			return result, err
		}
	}
}

// planChange returns a nil change if there is nothing to do.
func (t *loop) planChange(secret gate.Secret, o *ChangeOptions) (result ChangeResult, _ *gate.Change, err error) {
	g := t.r.gate
	if err := t.checkChanger(o); err != nil {
		return result, nil, err
	}
	stay := t.changeCandidates()
	for p := range stay {
		m := t.changeMember(p)
		if leavesOut(g, o, p) && p != t.r.host.ID() {
			result.LeftOut = append(result.LeftOut, m)
			delete(stay, p)
		} else {
			result.Stay = append(result.Stay, m)
		}
	}
	for _, list := range [][]ChangeMember{result.Stay, result.LeftOut} {
		slices.SortFunc(list, func(a, b ChangeMember) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	}
	if isDone := g.IsSecret(secret) && g.Change() != nil || g.Private(); isDone && len(result.LeftOut)+len(g.Rivals()) == 0 {
		t.noteFollowers(result.Stay)
		return result, nil, nil
	}
	if err := t.checkStaying(result.Stay); err != nil {
		return result, nil, err
	}
	var authority peer.ID
	if o.Private {
		authority = t.r.host.ID()
	}
	change, err := g.Propose(secret, authority, stay)
	if err != nil {
		return result, nil, &ChangeError{err.Error(), "choose a passphrase that it has never had"}
	}
	result.Changed = true
	return result, change, nil
}

// leavesOut reports whether the user or a rival change excludes p.
func leavesOut(g *gate.Gate, o *ChangeOptions, p peer.ID) bool {
	rivalOmits := func(rival *gate.Change) bool { return g.Change().Stays(p) && !rival.Stays(p) }
	return slices.Contains(o.Without, p) || o.Only != nil && !slices.Contains(o.Only, p) || slices.ContainsFunc(g.Rivals(), rivalOmits)
}

// checkChanger returns an error unless this node can make the change.
func (t *loop) checkChanger(o *ChangeOptions) error {
	g, contact := t.r.gate, t.r.Contacts()[0]
	mayRepeat := o.Private && slices.Contains(g.Authorities(), t.r.self) && (len(g.Rivals()) > 0 || len(o.Without) == 0)
	switch {
	case t.r.follows || t.view.Reads():
		return &ChangeError{"this node only reads", "run the command on a member"}
	case rivalAuthority(g) != "":
		return &ChangeError{"another member has made the network private at the same time", RivalHint(g)}
	case g.Private() && !mayRepeat:
		return &ChangeError{"the network is private already, and has no secret", "remove a member with 'p2pnode access revoke' on the authority"}
	case slices.Contains(o.Without, t.r.host.ID()):
		return &ChangeError{"a node cannot leave itself out", "run the command on a member that stays"}
	case contact.State != ContactCurrent && !t.hasSynced && (contact.Empty || t.view.IsRefused() || t.hasRunningMember()):
		return &ChangeError{"this node may not know all members: " + contact.String(), "wait for it to sync, or use another member"}
	}
	return nil
}

func (t *loop) hasRunningMember() bool {
	for m := range t.view.Live.All() {
		if m.Owner != t.r.self && !holder.IsGone(m.Status) {
			return true
		}
	}
	return false
}

// rivalAuthority returns the member that has made a rival change to a private network, or "".
func rivalAuthority(g *gate.Gate) (p peer.ID) {
	for _, c := range g.Rivals() {
		p = cmp.Or(p, c.Authority)
	}
	return p
}

// RivalHint tells the user how to unite a network whose gate has Rivals.
func RivalHint(g *gate.Gate) string {
	switch authority := rivalAuthority(g); {
	case authority != "" && g.Private():
		return "there are two networks now; on each node of one of them, run 'p2pnode access leave', and invite it to the other"
	case authority != "":
		return "run 'p2pnode access make-private' again on " + authority.String()
	case g.Private():
		return "run 'p2pnode access make-private' again on the authority"
	}
	return "run 'p2pnode access new-secret' once more on this node; it leaves out every member that either change has left out"
}

// changeCandidates returns the members, also those that are forgotten or that only the latest change lists, as in gate.Change.Stay.
func (t *loop) changeCandidates() map[peer.ID]time.Time {
	all := map[peer.ID]time.Time{}
	if c := t.r.gate.Change(); c != nil {
		maps.Copy(all, c.Stay)
	}
	for id, at := range t.view.LastSeen(time.Now()) {
		all[PeerOf(id)] = at
	}
	if t.r.gate.Private() {
		maps.DeleteFunc(all, func(p peer.ID, _ time.Time) bool { return !t.r.gate.Admits(p) })
	}
	latestFirst := slices.SortedFunc(maps.Keys(all), func(a, b peer.ID) int { return all[b].Compare(all[a]) })
	for _, p := range latestFirst[min(len(all), gate.MaxStaying):] {
		if owner, _ := OwnerOf(p); !t.view.IsMember(owner) {
			delete(all, p)
		}
	}
	return all
}

func (t *loop) changeMember(p peer.ID) ChangeMember {
	owner, _ := OwnerOf(p) // any other peer counts as forgotten
	if !t.view.IsMember(owner) {
		return ChangeMember{ID: p, Status: "forgotten"}
	}
	return ChangeMember{ID: p, Name: t.view.NameOf(owner), Status: t.view.Live.Status(owner).String()}
}

// checkStaying returns an error if one of the members would give the new secret away, or cannot follow.
func (t *loop) checkStaying(members []ChangeMember) error {
	if len(members) > gate.MaxStaying {
		return &ChangeError{fmt.Sprintf("a change can keep at most %d members", gate.MaxStaying), "forget those that are gone"}
	}
	for _, m := range members {
		owner, _ := OwnerOf(m.ID)
		features, who := t.view.Described(owner, limits.Key), fmt.Sprintf("%q (%s)", m.Name, m.ID)
		switch {
		case !t.view.IsMember(owner):
		case !limits.HasFeature(features, limits.Current):
			return &ChangeError{"the member " + who + " runs a release before 0.10, and could not follow", "upgrade it, or add --without"}
		case limits.HasFeature(features, limits.Open), owner == t.r.self && t.r.cfg.Open:
			return &ChangeError{"the member " + who + " is open, and would admit anyone", "restart it without --open, or add --without"}
		}
	}
	return nil
}

// maxListedLeftOut bounds the members that the first access list records as revoked. Guess.
const maxListedLeftOut = 64

// listMembers writes the first access list. That precedes the change, so that a crash cannot leave an authority without a list.
func (t *loop) listMembers(c *gate.Change, leftOut []ChangeMember, actor string) error {
	members := t.view.Members().State
	list := members.Access([]gossipstate.ID{t.r.self})
	edit := append(list.Agree(members, t.r.self), list.KeepOpenKeys())
	for _, rule := range list.Rules() { // of a rival change, or of an earlier private network
		if rule.Kind == gossipstate.RuleTakesPart && !c.Stays(PeerOf(rule.Owner)) {
			retirement, _ := list.Retire(t.r.self, rule.Owner, rule.Name) // no authority outranks this node
			edit = overlay(edit, retirement)
		}
	}
	for _, m := range leftOut[max(0, len(leftOut)-maxListedLeftOut):] {
		owner, _ := OwnerOf(m.ID) // it was a member
		edit = overlay(edit, list.LeaveOut(owner, m.Name))
	}
	for p := range c.Stay {
		if owner, err := OwnerOf(p); err == nil && !list.Member(owner) {
			edit = append(edit, list.Grant(owner, gossipstate.RoleMember)...)
		}
	}
	return t.commitAccess(list, edit, list.Events(edit), actor)
}

// noteFollowers sets ChangeMember.Followed, and reports whether it is true for all that are alive.
func (t *loop) noteFollowers(members []ChangeMember) (complete bool) {
	complete = true
	for i := range members {
		owner, _ := OwnerOf(members[i].ID)
		name, _ := t.announcedSecret(owner)
		members[i].Followed = owner == t.r.self || slices.Contains(t.r.gate.SecretNames(), name)
		complete = complete && (members[i].Followed || t.view.Live.Status(owner) != liveness.Alive)
	}
	return complete
}

// Visitors returns the connected peers that get state without being members: readers, followers and subscribers, sorted by ID.
func (r *Replica) Visitors(ctx context.Context) (all []peer.AddrInfo, err error) {
	err = r.read(ctx, func(t *loop) {
		for _, p := range slices.Sorted(slices.Values(r.bare.Network().Peers())) {
			owner, _ := OwnerOf(p)
			if conns := r.bare.Network().ConnsToPeer(p); len(conns) > 0 && r.gate.Listens(p) && !t.view.IsMember(owner) {
				all = append(all, peer.AddrInfo{ID: p, Addrs: []multiaddr.Multiaddr{conns[0].RemoteMultiaddr()}})
			}
		}
	})
	return all, err
}
