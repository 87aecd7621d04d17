// This file gives access to the change of the network's secret.

package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/query"
)

// visitorsQuery asks a member for the result of replica.Replica.Visitors.
const visitorsQuery = query.BuiltinPrefix + "visitors"

// Both are guesses.
const (
	visitorsTimeout = 3 * time.Second
	maxVisitors     = 128 // that one member names
)

// SecretChange is the result of ChangeSecret.
type SecretChange struct {
	replica.ChangeResult
	// CutOff are the readers, followers and subscribers that are connected to a running member, and the peers with an unused grant,
	// sorted by ID. Each member names at most 128.
	CutOff   []Visitor
	Warnings []Problem
}

// Visitor is a peer that gets state without being a member.
type Visitor struct {
	ID   peer.ID `json:"id"`
	Addr string  `json:"addr"` // of its connection; "" if it only has a grant
}

// ChangeSecret is replica.Replica.ChangeSecret, as 'p2pnode access new-secret' and 'make-private' call it. Errors that a user can
// fix are *Error.
func (n *Node) ChangeSecret(ctx context.Context, o replica.ChangeOptions) (c SecretChange, err error) {
	trial := o
	trial.DryRun = true
	if c.ChangeResult, err = n.replica.ChangeSecret(ctx, trial); err == nil && c.Changed {
		c.CutOff, err = n.findVisitors(ctx, &c.ChangeResult)
	}
	if err == nil && c.Changed && !o.DryRun {
		c.ChangeResult, err = n.replica.ChangeSecret(ctx, o)
	}
	if refusal, ok := errors.AsType[*replica.ChangeError](err); ok {
		return c, NewError(codeCannotChange, err, refusal.Detail, refusal.Hint)
	}
	if errors.Is(err, gate.ErrBadSecret) {
		return c, NewError(CodeValidation, err, err.Error(), "")
	}
	c.Warnings = n.changeWarnings(&c.ChangeResult, o.DryRun)
	return c, err
}

func (n *Node) changeWarnings(c *replica.ChangeResult, dryRun bool) (warnings []Problem) {
	for _, voter := range n.consensus.Status().Voters {
		if slices.ContainsFunc(c.LeftOut, func(m replica.ChangeMember) bool { return m.ID == voter.ID }) {
			warnings = append(warnings, feature.Warn(CodeNoQuorum, fmt.Sprintf("the voter %s is left out, and counts as down", voter.ID),
				"remove it with 'p2pnode consensus remove', while the other voters have a majority"))
		}
	}
	isAnother := func(m replica.ChangeMember) bool { return m.Followed && m.ID != n.info.ID }
	if c.Changed && !dryRun && len(c.Stay) > 1 && !slices.ContainsFunc(c.Stay, isAnother) {
		warnings = append(warnings, feature.Warn(codeChangeUnheard, "no other member has heard of the change yet", "keep this node running"))
	}
	return warnings
}

// findVisitors returns SecretChange.CutOff. A member that does not answer in time is skipped.
func (n *Node) findVisitors(ctx context.Context, c *replica.ChangeResult) ([]Visitor, error) {
	list, err := n.replica.Access(ctx)
	if err != nil {
		return nil, err
	}
	found := map[peer.ID]Visitor{}
	for _, g := range list.Grants {
		found[g.Peer] = Visitor{ID: g.Peer}
	}
	targets := []peer.ID{n.info.ID}
	for _, m := range c.Stay {
		if m.Status == "alive" && m.ID != n.info.ID {
			targets = append(targets, m.ID)
		}
	}
	for answer, err := range n.queries.Query(ctx, visitorsQuery, nil, query.Options{Peers: targets, Timeout: visitorsTimeout}) {
		var visitors []Visitor
		if err != nil {
			return nil, err
		}
		_ = json.Unmarshal(answer.Payload, &visitors) // a failed answer names none
		for _, v := range visitors[:min(len(visitors), maxVisitors)] {
			found[v.ID] = v
		}
	}
	for _, m := range slices.Concat(c.Stay, c.LeftOut) {
		delete(found, m.ID)
	}
	return convert(slices.Sorted(maps.Keys(found)), func(p peer.ID) Visitor { return found[p] }), nil
}

// answerVisitors is the responder of visitorsQuery.
func (n *Node) answerVisitors(ctx context.Context, _ query.Request) ([]byte, error) {
	all, err := n.replica.Visitors(ctx)
	if err != nil {
		return nil, err
	}
	return json.Marshal(convert(all[:min(len(all), maxVisitors)], func(p peer.AddrInfo) Visitor { return Visitor{p.ID, p.Addrs[0].String()} }))
}
