package api

// This file holds the route that retires or revokes a member, and its client.

import (
	"cmp"
	"context"
	"errors"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
)

const removePath = "/v1/access/remove"

// Removal is a request to end a membership. DropKeys excludes Retire and KeepKeys. Without any of them, the member is revoked:
// the shared keys that it wrote are removed, unless it is an authority, and those that it keeps for others stay.
type Removal struct {
	Peer     string `json:"peer" minLength:"1" maxLength:"128" doc:"peer ID, node name or unique ID suffix"`
	Retire   bool   `json:"retire,omitempty" doc:"keep all its shared keys, and take it out of its rings and the voters"`
	KeepKeys bool   `json:"keep_keys,omitempty" doc:"keep the shared keys that it wrote"`
	DropKeys bool   `json:"drop_keys,omitempty" doc:"also remove the keys that it keeps for others, and those of an authority or a retired member"`
	DryRun   bool   `json:"dry_run,omitempty" doc:"change nothing, and report what would happen"`
	Force    bool   `json:"force,omitempty" doc:"continue even if keys, a handoff or the voters' majority are lost"`
}

// RemovalReport is the result of a Removal.
type RemovalReport struct {
	AccessChanged
	Name        string         `json:"name"`
	DryRun      bool           `json:"dry_run"`
	KeysKept    int            `json:"keys_kept" doc:"shared keys that stay, on all topics"`
	KeysRemoved int            `json:"keys_removed" doc:"shared keys that are removed, on all topics"`
	Topics      []TopicRemoval `json:"topics"`
	Rings       []string       `json:"rings" doc:"the rings that it was in, as TOPIC/RING"`
	Voter       bool           `json:"voter" doc:"it was removed from the voters"`
	Warnings    []Problem      `json:"warnings"`

	KeysUncounted  bool     `json:"keys_uncounted,omitempty" doc:"more keys may be removed than keys_removed; the warnings say where"`
	RevokedInvites []string `json:"revoked_invites,omitempty" doc:"the invites that it had used, and that are revoked with it"`
	OpenInvites    []string `json:"open_invites,omitempty" doc:"after a revocation: the invites that still admit any machine that has their token"`
}

// TopicRemoval counts the keys of a removed member on one topic.
type TopicRemoval struct {
	Topic      string `json:"topic"`
	Kept       int    `json:"kept"`
	Removed    int    `json:"removed"`
	Unverified int    `json:"unverified" doc:"removed keys that it claimed to keep for others, but whose original no node has held"`
	Owned      int    `json:"owned" doc:"its keys under ~/, which are always removed"`
}

func (r *Removal) options() (node.RemoveOptions, error) {
	o := node.RemoveOptions{DryRun: r.DryRun, Force: r.Force}
	switch {
	case r.DropKeys && (r.Retire || r.KeepKeys):
		return o, invalid("body.drop_keys", "true", "cannot be combined with retire or keep_keys")
	case r.Retire:
		o.Mode = node.RemoveRetire
	case r.KeepKeys:
		o.Mode = node.RemoveKeepKeys
	case r.DropKeys:
		o.Mode = node.RemoveDropKeys
	}
	return o, nil
}

type removeMemberInput struct{ Body Removal }

func (s *Server) removeMember(ctx context.Context, in *removeMemberInput) (*output[RemovalReport], error) {
	o, err := in.Body.options()
	if err != nil {
		return nil, err
	}
	id, err := s.resolveListed(ctx, in.Body.Peer, true)
	if err != nil {
		return nil, err
	}
	name := s.memberName(ctx, id)
	done, err := s.node.RemoveMember(ctx, id, o)
	if err != nil {
		e := s.failAccess(ctx, err, id)
		if in.Body.Retire && errors.Is(err, replica.ErrOpenNetwork) {
			e.Hint = "there is no access to lose: stop the node, and the others adopt its keys; 'p2pnode access forget NODE --keep-keys' does so at once"
		}
		return nil, e
	}
	report := RemovalReport{
		Changed: done.Changed, Peer: text(id), Name: cmp.Or(done.Name, name), DryRun: o.DryRun, Voter: done.Voter,
		Rings:    append([]string{}, done.Rings...),
		Topics:   list(done.Topics, func(t node.TopicRemoval) TopicRemoval { return TopicRemoval(t) }),
		Warnings: list(done.Warnings, func(p node.Problem) Problem { return Problem(p) }),

		KeysUncounted: done.Uncounted, RevokedInvites: done.RevokedInvites, OpenInvites: done.OpenInvites,
	}
	for _, t := range done.Topics {
		report.KeysKept, report.KeysRemoved = report.KeysKept+t.Kept, report.KeysRemoved+t.Removed
	}
	return &output[RemovalReport]{report}, nil
}
