// This file holds the change of a write rule, and the prediction of what it does to a topic's keys.

package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/limits"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/internal/progress"
)

// ErrNotMember is returned when write access is granted to a peer that is not a member.
var ErrNotMember = errors.New("the peer is not a member of the network")

// ErrReadOnly is returned when write access is granted to a read-only member.
var ErrReadOnly = errors.New("the member is read-only")

// RuleChange is a change of the write rule for a prefix, or for a whole topic.
type RuleChange struct {
	Prefix   string  `json:"prefix"`             // of keys, or a gossipstate.TopicRule
	Writer   peer.ID `json:"writer,omitzero"`    // with Revoke, "" removes the whole rule
	Revoke   bool    `json:"revoke,omitzero"`    // otherwise Writer is added to the rule
	DropKeys bool    `json:"drop_keys,omitzero"` // remove the values of members that may no longer write them
}

// Edit is the AccessEdit that makes the change. Errors: ErrNotMember, ErrReadOnly, and ErrNotFound if there is nothing to revoke.
func (c RuleChange) Edit(list *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
	edit, err := c.editRule(list)
	if len(edit) > 0 && c.narrows(list, list.With(edit)) {
		edit = append(edit, list.KeepValues(c.Prefix, !c.DropKeys)...)
	}
	return edit, err
}

func (c RuleChange) editRule(list *gossipstate.Access) ([]gossipstate.Mutation, error) {
	if c.Revoke && c.Writer == "" {
		return list.OpenWrite(c.Prefix)
	}
	switch writer, err := OwnerOf(c.Writer); {
	case err != nil:
		return nil, err
	case c.Revoke:
		return list.DenyWrite(writer, c.Prefix)
	case !list.Member(writer):
		return nil, ErrNotMember
	case list.ReadOnly(writer):
		return nil, ErrReadOnly
	default:
		return list.AllowWrite(writer, c.Prefix), nil
	}
}

// RuleScope describes for a message what the write rule with that prefix restricts: `under "app/"` or `on topic prices`.
func RuleScope(prefix string) string {
	if topic, ok := gossipstate.RuledTopic(prefix); ok {
		return "on topic " + topic
	}
	return fmt.Sprintf("under %.80q", prefix)
}

// CoversKeys reports whether the rule restricts keys of users. Any other is read only by a layer, such as that of services.
func (c RuleChange) CoversKeys() bool {
	_, ofTopic := gossipstate.RuledTopic(c.Prefix)
	return ofTopic || gossipstate.Shared("", c.Prefix)
}

// narrows reports whether some member may lose the right to write shared keys.
func (c RuleChange) narrows(before, after *gossipstate.Access) bool {
	if _, _, ruled := after.Writers().Rule(c.Prefix); !ruled || !c.CoversKeys() {
		return false
	}
	prefix, _, ruled := before.Writers().Rule(c.Prefix)
	addsWriter := ruled && prefix == c.Prefix && !c.Revoke
	return !addsWriter
}

// LacksTopicRules returns the members, running or not, whose release ignores a gossipstate.TopicRule. They are sorted by owner.
// Errors: ErrStopped and that of ctx.
func (r *Replica) LacksTopicRules(ctx context.Context) (members []peer.ID, err error) {
	err = r.read(ctx, func(t *loop) {
		for _, m := range t.view.Live.Members(time.Now()) {
			if m.Owner != r.self && !limits.HasFeature(t.view.Described(m.Owner, limits.Key), limits.Current) {
				members = append(members, PeerOf(m.Owner))
			}
		}
	})
	return members, err
}

// RuleImpact counts the keys of one topic that a RuleChange affects.
type RuleImpact struct {
	Kept     int `json:"kept,omitzero"`     // values that stay if a permitted writer adopts them
	Removed  int `json:"removed,omitzero"`  // values that readers no longer see
	Revealed int `json:"revealed,omitzero"` // hidden values that readers see again
	Pending  int `json:"pending,omitzero"`  // entries to adopt: Kept, and the deletions that hide an older value
	Room     int `json:"room,omitzero"`     // how many of Pending this node may write and has the quota for
}

// RuleImpact predicts the effect of c. If this node will have to adopt values, it first syncs with the other holders,
// until 5 s pass without progress. Once c is in force, the result counts what still waits for adoption. Error: ErrOpenNetwork.
func (t *Topic) RuleImpact(ctx context.Context, c RuleChange) (impact RuleImpact, err error) {
	if !t.r.gate.Private() {
		return impact, ErrOpenNetwork
	}
	before := t.r.gate.List()
	edit, _ := c.Edit(before, t.r.self) // a revocation that is in force fails, and needs no edit
	after := before.With(edit)
	if len(edit) > 0 && c.narrows(before, after) && after.On(t.name).Writers().Allow(t.r.self, c.Prefix) {
		ctx, cancel := progress.WithTimeout(ctx, holderTimeout)
		defer cancel()
		t.r.catchUp(ctx, t.name)
	}
	err = t.do(ctx, func(tb *loop, tt *topicState) {
		_, v := tb.holder.Life.Keeper(tt.Name, time.Now())
		impact = RuleImpact(lifetime.RuleImpact(v, t.name, t.r.self, after, c.Prefix))
	})
	return impact, err
}

// GrantImpact predicts the effect of making a read-only member an ordinary one: its ignored values are Revealed, including
// its owned keys, and those that it has deleted are Removed. The result is zero for any other peer.
func (t *Topic) GrantImpact(ctx context.Context, member peer.ID) (impact RuleImpact, err error) {
	owner, err := OwnerOf(member)
	if err != nil {
		return impact, err
	}
	err = t.do(ctx, func(tb *loop, tt *topicState) {
		impact = RuleImpact(lifetime.GrantImpact(tt.State, t.name, tb.view.Access(), owner, uint64(time.Now().UnixMilli())))
	})
	return impact, err
}

// DryRun returns an edit that changes nothing, fails like e, and sets *changes to whether e would change the list.
func (e AccessEdit) DryRun(changes *bool) AccessEdit {
	return func(list *gossipstate.Access, by gossipstate.ID) ([]gossipstate.Mutation, error) {
		edit, err := e(list, by)
		*changes = len(edit) > 0
		return nil, err
	}
}
