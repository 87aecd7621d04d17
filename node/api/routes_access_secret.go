package api

// This file holds the route that changes the network's secret, and its client.

import (
	"context"
	"net/http"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
)

const secretPath = "/v1/access/secret"

// SecretChange is a request to end all addresses, links and grants of a network without authorities.
type SecretChange struct {
	Secret  string   `json:"secret,omitempty" maxLength:"65536" doc:"the new passphrase; a random secret if it is omitted"`
	Private bool     `json:"private,omitempty" doc:"instead of a secret, the network gets this node as its authority"`
	Without []string `json:"without,omitempty" maxItems:"4096" doc:"the members to leave out: peer IDs, node names or unique ID suffixes"`
	Only    []string `json:"only,omitempty" maxItems:"4096" doc:"leave out any member whose peer ID is not among these"`
	DryRun  bool     `json:"dry_run,omitempty" doc:"change nothing, and report what would happen"`
}

// SecretReport is the result of a SecretChange.
type SecretReport struct {
	Changed  bool           `json:"changed" doc:"false if the network has that secret already, or is private already"`
	DryRun   bool           `json:"dry_run"`
	Stay     []SecretMember `json:"stay"`
	LeftOut  []SecretMember `json:"left_out"`
	CutOff   []Visitor      `json:"cut_off" doc:"the connected readers, followers and subscribers, and the peers with an unused grant"`
	Warnings []Problem      `json:"warnings"`
}

// SecretMember is a member in a SecretReport.
type SecretMember struct {
	Peer     string `json:"peer"`
	Name     string `json:"name"`
	Status   string `json:"status" doc:"alive, suspect, dead, left or forgotten"`
	Followed bool   `json:"followed" doc:"it has confirmed the change"`
}

// Visitor is a peer that gets state without being a member.
type Visitor struct {
	Peer string `json:"peer"`
	Addr string `json:"addr" doc:"of its connection; empty if it only has a grant"`
}

type changeSecretInput struct{ Body SecretChange }

func (s *Server) changeSecret(ctx context.Context, in *changeSecretInput) (*output[SecretReport], error) {
	c := &in.Body
	if c.Private && c.Secret != "" {
		return nil, invalid("body.secret", "…", "cannot be combined with private")
	}
	o := replica.ChangeOptions{Secret: c.Secret, Private: c.Private, DryRun: c.DryRun}
	for _, who := range c.Without {
		id, err := s.resolveListed(ctx, who, false)
		if err != nil {
			return nil, err
		}
		o.Without = append(o.Without, id)
	}
	for _, who := range c.Only {
		id, err := peer.Decode(who)
		if err != nil {
			return nil, invalid("body.only", clip(who), "is not a peer ID")
		}
		o.Only = append(o.Only, id)
	}
	done, err := s.node.ChangeSecret(ctx, o)
	if err != nil {
		return nil, s.fail(err, "")
	}
	member := func(m replica.ChangeMember) SecretMember {
		return SecretMember{text(m.ID), m.Name, m.Status, m.Followed}
	}
	return &output[SecretReport]{SecretReport{
		Changed: done.Changed, DryRun: c.DryRun, Stay: list(done.Stay, member), LeftOut: list(done.LeftOut, member),
		CutOff:   list(done.CutOff, func(v node.Visitor) Visitor { return Visitor{text(v.ID), v.Addr} }),
		Warnings: list(done.Warnings, func(p node.Problem) Problem { return Problem(p) }),
	}}, nil
}

// ChangeSecret changes the network's secret, or makes the network private. If that is not possible now, the error is an *Error with
// the code cannot-change.
func (c *Client) ChangeSecret(ctx context.Context, change SecretChange) (SecretReport, error) {
	return callJSON[SecretReport](ctx, c, http.MethodPost, secretPath, nil, change)
}
