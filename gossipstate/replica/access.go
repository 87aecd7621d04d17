package replica

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
)

// maxNewMemberDials is how many peers that were granted membership at one time are dialled: those that asked before and were turned away
// come back sooner so. Guess.
const maxNewMemberDials = 8

// heedList reads the access list anew when an authority has changed its own, in whatever way.
func (t *loop) heedList(owner gossipstate.ID, result *gossipstate.Result, now time.Time) {
	if t.access == nil || !t.access.Authority(owner) {
		return
	}
	listed := func(key string) bool { return strings.HasPrefix(key, gossipstate.AccessPrefix) }
	if result.Old.Version == 0 || slices.ContainsFunc(result.Removed, listed) ||
		slices.ContainsFunc(result.Changed, func(e *gossipstate.Entry) bool { return listed(e.Key) }) {
		t.reloadAccess(now)
	}
}

// reloadAccess has the access list count as the state says it now: who is no member any more is dropped and cut off.
func (t *loop) reloadAccess(now time.Time) {
	if t.r.gate == nil {
		return
	}
	old := t.access
	t.access = t.members().state.Access(t.r.gate.roots)
	for t.wakeAuthorities(now) {
		t.access = t.members().state.Access(t.r.gate.roots)
	}
	t.listTurned = true
	t.r.gate.set(t.access)
	for _, name := range t.r.topics {
		tt := t.topics[name]
		tt.keeper.Hurry()
		tt.notify(tt.state.SetWriters(t.access.Writers()), CauseAccess, t.access)
		for _, item := range tt.state.Items() {
			if item.Owner != t.r.self && t.unwanted(tt, item.Owner, item.Generation) != "" {
				t.expel(item.Owner)
			}
		}
	}
	if old == nil || t.tasks == nil {
		return // at the start
	}
	for _, p := range t.r.host.Network().Peers() {
		if id, err := OwnerOf(p); err == nil && old.Member(id) && !t.access.Member(id) {
			t.tasks.spawn(func(context.Context) {
				t.r.disconnect(p, "revoked", func() error { return t.r.bare.Network().ClosePeer(p) })
			})
		} else if !old.Member(id) && t.access.Member(id) {
			t.connected(p)
		}
	}
	t.welcome(old)
}

// expel drops an owner from every topic. It is not in quarantine: the list says whether it may come back.
func (t *loop) expel(owner gossipstate.ID) {
	t.transitions(t.live.Forget(owner, time.Now())) // while its name is known
	for _, tt := range t.topics {
		t.drop(tt, owner, CauseAccess)
		t.pulls.Drop(tt.key(owner))
	}
	for _, copy := range t.sleepers.take(owner) {
		t.disk.dirty(copy.topic, owner).all()
	}
	t.r.counters.one(CountAccess, "dropped")
}

// welcome dials those who have become members, where this node knows an address.
func (t *loop) welcome(old *gossipstate.Access) {
	if !old.Held() {
		return // all are new
	}
	dialled := 0
	for _, rule := range t.access.Rules() {
		if rule.Kind != gossipstate.RuleTakesPart || old.Member(rule.Owner) || rule.Owner == t.r.self || dialled >= maxNewMemberDials {
			continue
		}
		p := PeerOf(rule.Owner)
		if t.r.host.Network().Connectedness(p) != network.NotConnected || len(t.r.host.Peerstore().Addrs(p)) == 0 {
			continue
		}
		dialled++
		t.tasks.spawn(func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, openTimeout)
			defer cancel()
			_ = t.r.host.Connect(ctx, peer.AddrInfo{ID: p}) // it comes by itself otherwise
		})
	}
}

// copyAccessLists has this node, if it is an authority, copy what the others have on their lists.
func (t *loop) copyAccessLists(now time.Time) {
	if !t.listTurned || !t.access.Authority(t.r.self) || !t.me.Writable() {
		return
	}
	t.listTurned = false
	edit := t.access.Agree(t.members().state, t.r.self)
	if len(edit) == 0 {
		return
	}
	if _, err := t.commit(t.members(), edit, now); err != nil {
		t.listTurned = true
		t.r.counters.one(CountAccess, "not_copied")
		t.r.log.Debug("cannot copy the access lists of other authorities", "error", err)
	}
}

// isAuthority says whether owner is one of the network now. Such a one is remembered however long it is silent, since its list counts.
func (t *loop) isAuthority(owner gossipstate.ID) bool {
	return t.access != nil && t.access.Authority(owner)
}

// checkRight refuses to write shared keys that this node may not write. What it has there it may take back.
func (t *loop) checkRight(tt *topicState, mutations []gossipstate.Mutation) error {
	if t.access == nil {
		return nil
	}
	for i := range mutations {
		key := mutations[i].Key
		if mutations[i].Withdraw || !gossipstate.Shared(tt.name, key) || t.access.Writers().Allow(t.r.self, key) {
			continue
		}
		prefix, writers, _ := t.access.Writers().Rule(key)
		return &NotAllowedError{Key: key, Prefix: prefix, Writers: peersOf(writers)}
	}
	return nil
}

// awaitList waits until an authority that has lost its own list has it back: what it published without it would revoke everybody.
func (r *Replica) awaitList(ctx context.Context) {
	if r.gate == nil || !r.cfg.AwaitList || !slices.Contains(r.gate.roots, r.self) {
		return
	}
	for said := false; ; said = true {
		held := false
		if r.do(ctx, func(t *loop) { _, _, held = t.members().state.Digest(r.self) }) != nil || held {
			return
		}
		if !said {
			close(r.awaitingList)
			r.log.Warn("this authority has lost its access list: it publishes nothing until a peer or an import gives it back")
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(policy.SyncBackoffMin):
		}
	}
}

// AccessList is who takes part in a network with authorities, as this node knows it.
type AccessList struct {
	Authorities []peer.ID // that the configuration names; nil: the network is open
	Held        bool      // the list of an authority is here
	Role        gossipstate.Role
	Rules       []gossipstate.Rule
	Forgotten   bool // what this node says is forgotten, until it starts anew or is granted membership again
}

// Access is the access list. In an open network it is zero.
func (r *Replica) Access(ctx context.Context) (list AccessList, err error) {
	err = r.do(ctx, func(t *loop) {
		if t.access == nil {
			return
		}
		list = AccessList{
			Authorities: peersOf(t.r.gate.roots), Held: t.access.Held(), Role: t.access.Role(r.self), Rules: t.access.Rules(),
			Forgotten: t.access.Forgotten(r.self, t.me.Generation),
		}
	})
	return list, err
}

// Errors of those who change the access list.
var (
	// ErrOpenNetwork: there is no access list.
	ErrOpenNetwork = errors.New("the network is open: it has no access list")
	// ErrNoAuthority: this node's list counts for nobody.
	ErrNoAuthority = errors.New("this node is no authority of the network")
	// ErrAlive: a member that is alive would be back at once.
	ErrAlive = errors.New("the member is alive")
)

// AccessEdit says what by, an authority, has to write to change the list: see the methods of gossipstate.Access.
type AccessEdit func(list *gossipstate.Access, by gossipstate.ID) ([]gossipstate.Mutation, error)

// EditAccess changes the access list as this node, an authority, has it, once it has published itself. changed is false when it says
// so already. Errors: ErrOpenNetwork, ErrNoAuthority, those of edit, and those of a write.
func (r *Replica) EditAccess(ctx context.Context, edit AccessEdit) (changed bool, err error) {
	if r.gate == nil {
		return false, ErrOpenNetwork
	}
	if err := r.awaitReady(ctx); err != nil {
		return false, err
	}
	stopped := r.do(ctx, func(t *loop) {
		if !t.access.Authority(r.self) {
			err = ErrNoAuthority
			return
		}
		var mutations []gossipstate.Mutation
		if mutations, err = edit(t.access, r.self); err != nil || len(mutations) == 0 {
			return
		}
		_, err = t.commit(t.members(), mutations, time.Now())
		changed = err == nil
	})
	return changed, errors.Join(stopped, err)
}
