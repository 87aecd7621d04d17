package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
)

// AccessList is who may take part in the network, and who may write what, as the node knows it.
type AccessList struct {
	Schema      string       `json:"schema"` // p2pnode.access/v1
	Open        bool         `json:"open"`   // anybody may take part, and all else here is empty
	Authorities []string     `json:"authorities"`
	Held        bool         `json:"held"` // false: no authority's list has come yet
	Role        string       `json:"role"` // of the node itself: authority, member or, when it may not take part, ""
	Rules       []AccessRule `json:"rules"`
}

// AccessRule is one line of it.
type AccessRule struct {
	Kind       string   `json:"kind"`       // member, write or forget
	Peer       string   `json:"peer"`       // of member and forget
	Role       string   `json:"role"`       // of member: member or authority
	Generation Uint64   `json:"generation"` // of forget: what the peer signed up to it is forgotten
	Prefix     string   `json:"prefix"`     // of write: of shared keys
	Writers    []string `json:"writers"`    // of write: they alone write such keys
	By         string   `json:"by"`         // an authority that says so; "": the configuration does
	Since      Time     `json:"since"`      // as that authority claims
}

// AccessChange is what an authority is asked to change.
type AccessChange struct {
	Do        string  `json:"do" enum:"grant,revoke,forget" doc:"what to do"`
	Peer      string  `json:"peer,omitempty" minLength:"1" maxLength:"128" doc:"peer id, or what names one member; left out, to revoke a rule for writing: everybody may write again"`
	Authority bool    `json:"authority,omitempty" doc:"grant: its access list counts too"`
	Write     *string `json:"write,omitempty" maxLength:"256" doc:"grant, revoke: only the right to write shared keys with this prefix"`
	KeepKeys  bool    `json:"keep_keys,omitempty" doc:"forget: this node first adopts the shared keys that the peer alone holds"`
}

// AccessChanged is what became of it.
type AccessChanged struct {
	Changed bool   `json:"changed"` // false: it was so already
	Peer    string `json:"peer"`
}

// AccessOutcome is the whole answer to an AccessChange. The fields beside AccessChanged are those of forget.
type AccessOutcome struct {
	AccessChanged
	Local       bool `json:"local,omitempty" doc:"the network is open, so only this node has forgotten the peer"`
	KeysRemoved int  `json:"keys_removed,omitempty" doc:"shared keys whose value went with the peer"`
	KeysKept    int  `json:"keys_kept,omitempty" doc:"shared keys that this node adopted first"`
}

func (s *Server) registerAccess(api huma.API) {
	huma.Register(api, operation(api, http.MethodGet, "/v1/access", "access", "Who may take part, and who may write what"),
		func(ctx context.Context, _ *struct{}) (*output[AccessList], error) {
			l, err := s.node.Access(ctx)
			if err != nil {
				return nil, s.fail(err, "")
			}
			return &output[AccessList]{accessListOf(l)}, nil
		})
	huma.Register(api, operation(api, http.MethodPost, "/v1/access", "access-change",
		"Change that, on an authority; in an open network forget alone works, and for this node alone"), s.changeAccess)
}

type changeAccessInput struct{ Body AccessChange }

func (s *Server) changeAccess(ctx context.Context, in *changeAccessInput) (*output[AccessOutcome], error) {
	c := &in.Body
	if c.KeepKeys && c.Do != "forget" {
		return nil, invalid("body.keep_keys", "true", "is for forget alone")
	}
	var id peer.ID
	if c.Peer != "" || c.Do != "revoke" || c.Write == nil {
		var err error
		if id, err = s.resolveListed(ctx, c.Peer); err != nil {
			return nil, err
		}
	}
	var done replica.ForgetResult
	var err error
	if c.Do == "forget" {
		done, err = s.forget(ctx, id, replica.ForgetOptions{KeepKeys: c.KeepKeys})
	} else {
		done.Changed, err = s.node.EditAccess(ctx, editOf(c, id))
	}
	if err != nil {
		return nil, s.failAccess(err, id)
	}
	return &output[AccessOutcome]{AccessOutcome{
		AccessChanged: AccessChanged{Changed: done.Changed, Peer: text(id)}, Local: done.Local, KeysRemoved: done.Removed, KeysKept: done.Kept,
	}}, nil
}

// memberForgetter is a Node that can keep and count the keys of a member that it forgets. The Node that Of returns is one.
type memberForgetter interface {
	ForgetMember(ctx context.Context, member peer.ID, o replica.ForgetOptions) (replica.ForgetResult, error)
}

func (n ofNode) ForgetMember(ctx context.Context, member peer.ID, o replica.ForgetOptions) (replica.ForgetResult, error) {
	return n.Replica().ForgetMember(ctx, member, o)
}

// errCannotKeep: the Node is no memberForgetter.
var errCannotKeep = errors.New("this node cannot adopt keys")

func (s *Server) forget(ctx context.Context, id peer.ID, o replica.ForgetOptions) (replica.ForgetResult, error) {
	if n, ok := s.node.(memberForgetter); ok {
		return n.ForgetMember(ctx, id, o)
	}
	if o.KeepKeys {
		return replica.ForgetResult{}, errCannotKeep
	}
	changed, err := s.node.Forget(ctx, id)
	return replica.ForgetResult{Changed: changed}, err
}

// errNotGranted: a rule that names a peer which takes no part would let nobody write.
var errNotGranted = errors.New("the peer takes no part in the network")

// editOf is the change of the list that grants or revokes.
func editOf(c *AccessChange, id peer.ID) replica.AccessEdit {
	return func(list *gossipstate.Access, by gossipstate.ID) ([]gossipstate.Mutation, error) {
		if id == "" {
			return list.OpenWrite(*c.Write)
		}
		owner, err := replica.OwnerOf(id)
		switch {
		case err != nil:
			return nil, err
		case c.Write != nil && c.Do == "grant" && !list.Member(owner):
			return nil, errNotGranted
		case c.Write != nil && c.Do == "grant":
			return list.AllowWrite(owner, *c.Write), nil
		case c.Write != nil:
			return list.DenyWrite(owner, *c.Write)
		case c.Do == "revoke":
			return list.Revoke(by, owner)
		case c.Authority:
			return list.Grant(owner, gossipstate.RoleAuthority), nil
		default:
			return list.Grant(owner, gossipstate.RoleMember), nil
		}
	}
}

// resolveListed is resolve that also finds a peer of the access list which is no member now by the end of its id.
func (s *Server) resolveListed(ctx context.Context, who string) (peer.ID, error) {
	return s.resolveAmong(ctx, who, func() ([]peer.ID, error) {
		list, err := s.node.Access(ctx)
		if err != nil {
			return nil, s.fail(err, "")
		}
		var listed []peer.ID
		for _, r := range list.Rules {
			if r.Kind != gossipstate.RuleWrite {
				listed = append(listed, replica.PeerOf(r.Owner))
			}
		}
		return listed, nil
	})
}

// failAccess makes an answer of why the list was not changed.
func (s *Server) failAccess(err error, id peer.ID) *Error {
	var unkept *replica.CannotKeepError
	switch {
	case errors.As(err, &unkept):
		return problem(node.CodeQuotaExceeded, unkept.Error()+"; the member is not forgotten",
			"wait until other nodes have adopted them (state.keep_after), or set them again on a node that may write them")
	case errors.Is(err, errCannotKeep):
		return invalid("body.keep_keys", "true", "is not supported by this node")
	case errors.Is(err, replica.ErrOpenNetwork):
		return problem(node.CodeOpenNetwork, fmt.Sprintf("network %q is open: anybody may take part", s.node.Info().Network),
			"network.authorities names who keeps an access list")
	case errors.Is(err, replica.ErrNoAuthority):
		var names []string
		for _, a := range s.node.Info().Authorities {
			names = append(names, a.String())
		}
		return problem(node.CodeNoAuthority, "this node is no authority of the network", "run it on "+strings.Join(names, " or "))
	case errors.Is(err, errNotGranted):
		return problem(node.CodeUnknownMember, fmt.Sprintf("%s may not take part in the network, so it can write nothing", id),
			fmt.Sprintf("first let it take part: p2pnode access grant %s", id))
	case errors.Is(err, gossipstate.ErrOutranked):
		return problem(node.CodeNotAllowed, fmt.Sprintf("%s is an authority, and this node may not decide about it", id),
			"run it on the one that named it; if that is the configuration, change network.authorities")
	case errors.Is(err, replica.ErrAlive):
		return problem(node.CodeMemberAlive, fmt.Sprintf("%s is alive", id), "stop it first; or 'p2pnode access revoke' it")
	case errors.Is(err, replica.ErrNotFound):
		return problem(node.CodeNotFound, "the access list has nothing of it", "p2pnode access ls")
	}
	return s.fail(err, "")
}

// notAllowed says who alone may write a key.
func (s *Server) notAllowed(e *replica.NotAllowedError) *Error {
	who := "nobody"
	if len(e.Writers) > 0 {
		who = "only " + e.Writers[0].String()
	}
	if len(e.Writers) > 1 {
		who += fmt.Sprintf(" and %d more", len(e.Writers)-1)
	}
	return problem(node.CodeNotAllowed, fmt.Sprintf("network %q lets %s write under %q", s.node.Info().Network, who, clip(e.Prefix)),
		"choose another key, or ask the authority: p2pnode access ls")
}

func accessListOf(l replica.AccessList) AccessList {
	return AccessList{
		Schema: "p2pnode.access/v1", Open: len(l.Authorities) == 0, Authorities: list(l.Authorities, text), Held: l.Held,
		Role: string(l.Role), Rules: list(l.Rules, accessRuleOf),
	}
}

func accessRuleOf(r gossipstate.Rule) AccessRule {
	out := AccessRule{
		Kind: string(r.Kind), Role: string(r.Role), Generation: Uint64(r.Generation), Prefix: r.Prefix,
		Writers: list(r.Writers, func(id gossipstate.ID) string { return replica.PeerOf(id).String() }),
	}
	if r.Kind != gossipstate.RuleWrite {
		out.Peer = replica.PeerOf(r.Owner).String()
	}
	if r.By != (gossipstate.ID{}) {
		const year9999 = 253_370_764_800_000 // later ones have no form in JSON
		out.By, out.Since = replica.PeerOf(r.By).String(), stamp(time.UnixMilli(int64(min(r.Written, year9999))))
	}
	return out
}

// Access is who may take part in the network, and who may write what.
func (c *Client) Access(ctx context.Context) (AccessList, error) {
	return get[AccessList](ctx, c, "/v1/access", nil)
}

// ChangeAccess has an authority change that. A node that is none answers with an *Error of the code no-authority.
func (c *Client) ChangeAccess(ctx context.Context, change AccessChange) (AccessChanged, error) {
	outcome, err := c.ChangeAccessOutcome(ctx, change)
	return outcome.AccessChanged, err
}

// ChangeAccessOutcome is ChangeAccess that also says where a forget acted, and what became of the peer's shared keys.
func (c *Client) ChangeAccessOutcome(ctx context.Context, change AccessChange) (AccessOutcome, error) {
	body, err := json.Marshal(change)
	if err != nil {
		return AccessOutcome{}, fmt.Errorf("encode change: %w", err)
	}
	req, err := c.request(ctx, http.MethodPost, "/v1/access", nil, body)
	if err != nil {
		return AccessOutcome{}, err
	}
	req.Header.Set("Content-Type", "application/json")
	return do[AccessOutcome](c, req)
}
