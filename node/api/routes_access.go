package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
)

// AccessList is the node's view of which peers may join the network and which may write restricted keys.
type AccessList struct {
	Schema      string       `json:"schema"` // p2pnode.access/v1
	Mode        string       `json:"mode" enum:"unlisted,private,open" doc:"who can join: any peer with the secret, those on the access list, or anyone"`
	Open        bool         `json:"open"` // the mode is open
	OpenMembers []string     `json:"open_members,omitempty" doc:"the running members through which anyone can join"`
	Authorities []string     `json:"authorities"`
	Held        bool         `json:"held"`  // whether an authority's list has been received
	Role        string       `json:"role"`  // this node's role: authority, member, read-only, reader, or "" if it is not admitted
	Rules       []AccessRule `json:"rules"` // without authorities, only the members' grants

	Invites []Invite      `json:"invites,omitempty"`
	Refused []RefusedPeer `json:"refused,omitempty"` // by this node, the latest first
}

// AccessRule is one rule of an AccessList.
type AccessRule struct {
	Kind       string   `json:"kind"`       // member, write, forget, retired or publish
	Peer       string   `json:"peer"`       // for all but write and publish rules
	Role       string   `json:"role"`       // for member rules: member, authority or read-only
	Generation Uint64   `json:"generation"` // for forget rules: the peer's state up to this generation is forgotten
	Prefix     string   `json:"prefix"`     // for write rules: the prefix of the restricted shared keys
	Writers    []string `json:"writers"`    // for write rules: the only peers that may write those keys
	By         string   `json:"by"`         // the authority that made the rule; "" if it comes from the configuration
	Since      Time     `json:"since"`      // when the rule was made, according to that authority

	Name      string `json:"name,omitempty"`      // for member rules: the name that belongs to the peer; for retired rules: the one that it had
	Ephemeral bool   `json:"ephemeral,omitempty"` // for member rules: the peer is retired after it has gone
	Revoked   bool   `json:"revoked,omitempty"`   // for retired rules: the peer was revoked, and only its keys were kept
	Topic     string `json:"topic,omitempty"`     // for publish rules: the topic that any peer may read; for write rules: the topic, if the rule restricts a whole one
}

// AccessChange is a request to change the access list.
type AccessChange struct {
	Do        string  `json:"do" enum:"grant,revoke,forget,publish,unpublish" doc:"the operation"`
	Peer      string  `json:"peer,omitempty" minLength:"1" maxLength:"128" doc:"peer ID, node name or unique ID suffix; omit it with revoke and write to let every member write the prefix again"`
	Authority bool    `json:"authority,omitempty" doc:"with grant: make the peer an authority, so that its own access list also applies"`
	Write     *string `json:"write,omitempty" maxLength:"256" doc:"with grant or revoke: change only write access to the shared keys with this prefix; a final * stands for the rest of the key"`
	KeepKeys  bool    `json:"keep_keys,omitempty" doc:"with forget or revoke: first adopt the shared keys that only this peer holds"`
	DropKeys  bool    `json:"drop_keys,omitempty" doc:"with write or revoke: remove the values of those who lose access"`
	Force     bool    `json:"force,omitempty" doc:"with write, revoke or read_only: continue even if values cannot be adopted"`
	DryRun    bool    `json:"dry_run,omitempty" doc:"change nothing, and report what would happen"`
	ReadOnly  bool    `json:"read_only,omitempty" doc:"with grant: let the peer only read; a member first hands over its shared keys"`
	Topic     string  `json:"topic,omitempty" maxLength:"128" doc:"with publish or unpublish: the topic; with write set to *: the topic whose keys and events the rule restricts"`
}

// AccessChanged is the result of an AccessChange.
type AccessChanged struct {
	Changed bool   `json:"changed"` // false if the list was already in the requested state
	Peer    string `json:"peer"`
}

// AccessOutcome is the full response to an AccessChange.
type AccessOutcome struct {
	AccessChanged
	Name string `json:"name,omitempty" doc:"of the peer, if it is known"`

	Local       bool `json:"local,omitempty" doc:"the network has no authorities, so only this node has forgotten the peer"`
	KeysRemoved int  `json:"keys_removed,omitempty" doc:"number of shared keys that are removed"`
	KeysKept    int  `json:"keys_kept,omitempty" doc:"number of shared keys that are adopted"`

	KeysUncounted bool `json:"keys_uncounted,omitempty" doc:"more keys may be removed than keys_removed"`

	Former *FormerMember `json:"former,omitempty" doc:"with grant: only if the peer had been revoked or retired"`

	ListPending bool `json:"list_pending,omitempty" doc:"the new authority has not copied the access list yet"`
	WasReadOnly bool `json:"was_read_only,omitempty" doc:"the grant has ended the peer's role read-only"`

	Link    string   `json:"link,omitempty" doc:"after publish: the link to the topic, unless no live member holds it"`
	Warning *Problem `json:"warning,omitempty" doc:"after publish: why there is no link, or why it will not work"`

	DryRun       bool        `json:"dry_run,omitempty"`
	KeysRevealed int         `json:"keys_revealed,omitempty" doc:"number of hidden values that readers see again"`
	Rule         *RuleReport `json:"rule,omitempty" doc:"only for the change of a write rule, and for a grant that begins or ends the role read-only"`
}

func (s *Server) registerAccess(api huma.API) {
	route(api, operation(api, http.MethodGet, "/v1/access", "access", "Get the access list"),
		func(ctx context.Context, _ *struct{}) (*output[AccessList], error) {
			l, err := s.node.Replica().Access(ctx)
			if err != nil {
				return nil, s.fail(err, "")
			}
			return &output[AccessList]{accessListOf(l)}, nil
		})
	route(api, operation(api, http.MethodPost, "/v1/access", "access-change",
		"Change the access list on an authority; without authorities, any member can grant, and can forget for itself"), s.changeAccess)
	route(api, operation(api, http.MethodPost, removePath, "access-remove", "Retire or revoke a member, on an authority"), s.removeMember)
	route(api, operation(api, http.MethodGet, accessLogPath, "access-log", "List the recent changes of the access list"), s.accessLog)
	route(api, operation(api, http.MethodPost, secretPath, "access-secret",
		"Change the network's secret, or make the network private, on any member"), s.changeSecret)
	s.registerInvites(api)
	s.registerLink(api)
}

type changeAccessInput struct{ Body AccessChange }

func (s *Server) changeAccess(ctx context.Context, in *changeAccessInput) (*output[AccessOutcome], error) {
	c := &in.Body
	if c.Do == "publish" || c.Do == "unpublish" {
		return s.changePublished(ctx, c)
	}
	if err := c.checkTopic(); err != nil {
		return nil, err
	}
	if err := c.checkReadOnly(); err != nil {
		return nil, err
	}
	if c.Do == "revoke" && c.Write == nil {
		out, err := s.removeMember(ctx, &removeMemberInput{Removal{
			Peer: c.Peer, KeepKeys: c.KeepKeys, DropKeys: c.DropKeys, DryRun: c.DryRun, Force: c.Force,
		}})
		if err != nil {
			return nil, err
		}
		done := &out.Body
		return &output[AccessOutcome]{AccessOutcome{
			AccessChanged: done.AccessChanged, Name: done.Name, KeysRemoved: done.KeysRemoved, KeysKept: done.KeysKept, DryRun: c.DryRun,
			KeysUncounted: done.KeysUncounted,
		}}, nil
	}
	if c.KeepKeys && c.Do != "forget" {
		return nil, invalid("body.keep_keys", "true", "is valid only with forget, and with revoke of a membership")
	}
	changesRule := c.Write != nil && c.Do != "forget"
	if (c.DropKeys || c.Force) && !changesRule && !c.ReadOnly {
		return nil, invalid("body.do", c.Do, "takes drop_keys and force only to change a write rule")
	}
	var id peer.ID
	if c.Peer != "" || c.Do != "revoke" || c.Write == nil {
		var err error
		if id, err = s.resolveListed(ctx, c.Peer, false); err != nil {
			return nil, err
		}
	}
	out := AccessOutcome{Peer: text(id), Name: s.memberName(ctx, id), DryRun: c.DryRun}
	if former, was := s.node.Replica().Former(id); was && c.Do == "grant" {
		out.Former, out.Name = formerMemberOf(&former), cmp.Or(out.Name, former.Name)
	}
	var err error
	switch {
	case c.ReadOnly:
		err = s.grantReadOnly(ctx, c, id, &out)
	case changesRule:
		err = s.changeRule(ctx, c, id, &out)
	case c.Do == "forget":
		err = s.forget(ctx, c, id, &out)
	default:
		err = s.grant(ctx, c, id, &out)
	}
	if err != nil {
		return nil, s.failAccess(ctx, err, id)
	}
	return &output[AccessOutcome]{out}, nil
}

// forget drops the state of id. This node counts and adopts keys only on its own topics, but an authority's rule applies on all.
func (s *Server) forget(ctx context.Context, c *AccessChange, id peer.ID, out *AccessOutcome) error {
	r := s.node.Replica()
	members, err := r.Members(ctx)
	if err != nil {
		return err
	}
	done, err := r.ForgetMember(ctx, id, replica.ForgetOptions{KeepKeys: c.KeepKeys, DryRun: c.DryRun})
	out.Changed, out.Local, out.KeysRemoved, out.KeysKept = done.Changed, done.Local, done.Removed, done.Kept
	lacks := func(topic string) bool { return !slices.Contains(r.Topics(), topic) }
	for _, m := range members {
		if m.ID == id && !done.Local {
			out.KeysUncounted = slices.ContainsFunc(m.Topics, lacks)
		}
	}
	return err
}

// grant makes id an ordinary member or an authority.
func (s *Server) grant(ctx context.Context, c *AccessChange, id peer.ID, out *AccessOutcome) error {
	if needsNoList := len(s.node.Info().Authorities) == 0 && !c.Authority; needsNoList {
		var err error
		out.Changed, err = s.node.Replica().Grant(ctx, id, c.DryRun)
		return err
	}
	if out.WasReadOnly = s.node.Replica().ReadOnly(id); out.WasReadOnly {
		impact, err := s.node.GrantImpact(ctx, id)
		if err != nil {
			return err
		}
		out.addCounts(impact)
	}
	var err error
	if edit := grantEdit(id, c.Authority); c.DryRun {
		_, err = s.node.Replica().EditAccess(ctx, edit.DryRun(&out.Changed))
	} else {
		out.Changed, err = s.node.Replica().EditAccess(ctx, edit)
	}
	if err == nil && c.Authority && !c.DryRun {
		out.ListPending = !s.awaitListCopy(ctx, id)
	}
	return err
}

// listCopyTimeout is how long the appointment of a running authority waits for its copy of the list. Guess.
const listCopyTimeout = 4 * time.Second

// awaitListCopy reports whether this node holds a new authority's own copy of the access list, which is written in one commit.
func (s *Server) awaitListCopy(ctx context.Context, authority peer.ID) bool {
	members, err := s.node.Topic(gossipstate.Members)
	if err != nil {
		return false
	}
	if _, err := s.node.Replica().Story(ctx, authority); err != nil {
		return false // it has not joined
	}
	ctx, cancel := context.WithTimeout(ctx, listCopyTimeout)
	defer cancel()
	for e, err := range members.Watch(ctx, gossipstate.AccessPrefix) {
		if err != nil || e.Kind == replica.Put && e.New.Owner == authority {
			return err == nil
		}
	}
	return false
}

// grantEdit is the change of the list that makes id an ordinary member or an authority.
func grantEdit(id peer.ID, authority bool) replica.AccessEdit {
	return func(list *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
		owner, err := replica.OwnerOf(id)
		switch {
		case err != nil:
			return nil, err
		case authority:
			return list.Grant(owner, gossipstate.RoleAuthority), nil
		default:
			return list.Grant(owner, gossipstate.RoleMember), nil
		}
	}
}

// resolveListed is like resolve, but refuses a name that several members have, and also finds a peer of the access list by its name or
// the end of its ID. With byOldName it finds a retired one by its name; a grant must not, because the name may be meant for its replacement.
func (s *Server) resolveListed(ctx context.Context, who string, byOldName bool) (peer.ID, error) {
	if err := s.checkUnambiguous(ctx, who); err != nil {
		return "", err
	}
	list, err := s.node.Replica().Access(ctx)
	if err != nil {
		return "", s.fail(err, "")
	}
	var listed, retired []peer.ID
	for _, r := range list.Rules {
		if r.Owner != (gossipstate.ID{}) {
			listed = append(listed, replica.PeerOf(r.Owner))
		}
		if r.Name == "" || r.Name != who {
			continue
		}
		if r.Kind == gossipstate.RuleTakesPart {
			return replica.PeerOf(r.Owner), nil
		}
		retired = append(retired, replica.PeerOf(r.Owner))
	}
	id, err := s.resolveAmong(ctx, who, func() ([]peer.ID, error) { return listed, nil })
	if e, ok := errors.AsType[*Error](err); ok && e.Code == node.CodeUnknownMember && len(retired) == 1 && byOldName {
		return retired[0], nil
	}
	return id, err
}

// failAccess converts the error of a failed change of the access list to an API error.
func (s *Server) failAccess(ctx context.Context, err error, id peer.ID) *Error {
	var unkept *replica.CannotKeepError
	switch {
	case errors.As(err, &unkept):
		return problem(node.CodeQuotaExceeded, unkept.Error()+"; the member is not forgotten",
			"wait until other nodes have adopted the keys (state.keep_after), or set them again on a node that may write them")
	case errors.Is(err, replica.ErrOpenNetwork):
		return problem(node.CodeOpenNetwork, fmt.Sprintf("network %q is not private, so it has no access list", s.node.Info().Network),
			"to add a node, give it an address from 'p2pnode id --addrs'; to remove one, run 'p2pnode access new-secret --without NODE'; "+
				"to limit members, run 'p2pnode access make-private'")
	case errors.Is(err, replica.ErrTooManyGrants):
		return problem(node.CodeQuotaExceeded, err.Error(), "")
	case errors.Is(err, replica.ErrNoAuthority):
		var names []string
		for _, a := range s.node.Info().Authorities {
			names = append(names, a.String())
		}
		return problem(node.CodeNoAuthority, "this node is not an authority of the network", "run the command on "+strings.Join(names, " or "))
	case errors.Is(err, replica.ErrNotMember):
		return problem(node.CodeUnknownMember, fmt.Sprintf("%s is not a member of the network, so it cannot be granted write access", s.nameAndID(ctx, id)),
			fmt.Sprintf("grant it membership first: p2pnode access grant %s", id))
	case errors.Is(err, replica.ErrReadOnly):
		return problem(node.CodeNotAllowed, s.nameAndID(ctx, id)+" is a read-only member, so it cannot be granted write access",
			fmt.Sprintf("make it an ordinary member first: p2pnode access grant %s", id))
	case errors.Is(err, gossipstate.ErrOutranked):
		return problem(node.CodeNotAllowed, fmt.Sprintf("%s is an authority whose access this node may not change", s.nameAndID(ctx, id)),
			"run the command on the authority that appointed it; if it is listed in network.authorities, change that setting")
	case errors.Is(err, replica.ErrCannotPublish):
		return problem(node.CodeCannotPublish, err.Error(), "publish a topic of its own: p2pnode topics join NAME")
	case errors.Is(err, replica.ErrAlive):
		return problem(node.CodeMemberAlive, s.nameAndID(ctx, id)+" is alive", "stop it first, or revoke it with 'p2pnode access revoke'")
	case errors.Is(err, replica.ErrNotFound):
		return problem(node.CodeNotFound, "the access list has no matching rule", "p2pnode access ls")
	}
	return s.fail(err, "")
}

// notAllowed returns the API error for a forbidden write. It names the peers that may write the key.
func (s *Server) notAllowed(e *replica.NotAllowedError) *Error {
	if e.ReadOnly {
		return problem(node.CodeNotAllowed, e.Error(), "") // explainReadOnly adds the hint
	}
	if e.Published {
		return problem(node.CodeNotAllowed, e.Error(), "use another topic")
	}
	who := "no peer"
	if len(e.Writers) > 0 {
		who = "only " + e.Writers[0].String()
	}
	if len(e.Writers) > 1 {
		who += fmt.Sprintf(" and %d more", len(e.Writers)-1)
	}
	return problem(node.CodeNotAllowed, fmt.Sprintf("network %q lets %s write %s", s.node.Info().Network, who, replica.RuleScope(e.Prefix)),
		"choose another key or topic, or ask the authority: p2pnode access ls")
}

func accessListOf(l replica.AccessList) AccessList {
	status := node.Status{Info: node.Info{Authorities: l.Authorities}, OpenMembers: l.OpenMembers, WasOpen: l.WasOpen}
	mode := status.Mode()
	return AccessList{
		Schema: "p2pnode.access/v1", Mode: string(mode), Open: mode == node.ModeOpen, OpenMembers: list(l.OpenMembers, text),
		Authorities: list(l.Authorities, text), Held: l.Held,
		Role: string(l.Role), Rules: append(list(l.Rules, accessRuleOf), list(l.Grants, grantRuleOf)...),
		Invites: list(l.Invites, inviteOf), Refused: list(l.RefusedPeers, refusedPeerOf),
	}
}

func grantRuleOf(g replica.Grant) AccessRule {
	return AccessRule{
		Kind: string(gossipstate.RuleTakesPart), Peer: text(g.Peer), Role: string(gossipstate.RoleMember), Writers: []string{},
		By: text(g.By), Since: claimedTime(uint64(g.Written.UnixMilli())),
	}
}

func accessRuleOf(r gossipstate.Rule) AccessRule {
	out := AccessRule{
		Kind: string(r.Kind), Role: string(r.Role), Generation: Uint64(r.Generation), Prefix: r.Prefix, Name: r.Name, Ephemeral: r.Ephemeral,
		Topic: r.Topic, Revoked: r.Revoked,
		Writers: list(r.Writers, func(id gossipstate.ID) string { return replica.PeerOf(id).String() }),
	}
	if r.Kind != gossipstate.RuleWrite && r.Kind != gossipstate.RulePublish {
		out.Peer = replica.PeerOf(r.Owner).String()
	}
	if r.By != (gossipstate.ID{}) {
		out.By, out.Since = replica.PeerOf(r.By).String(), claimedTime(r.Written)
	}
	return out
}
