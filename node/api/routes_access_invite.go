package api

// This file holds the routes and the client methods of invites.

import (
	"context"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
)

const invitesPath = "/v1/access/invites"

// InviteRequest is a request to create an invite.
type InviteRequest struct {
	ExpiresSeconds float64  `json:"expires_seconds,omitempty" minimum:"1" maximum:"31536000" doc:"how long it can be used; default one hour"`
	Uses           int      `json:"uses,omitempty" minimum:"1" doc:"how many peers may join, up to 1,000; default 1"`
	Ephemeral      bool     `json:"ephemeral,omitempty" doc:"retire each of them after it has gone"`
	Addrs          []string `json:"addrs,omitempty" doc:"addresses to join through; default: those of this node and two other members"`
	Name           string   `json:"name,omitempty" maxLength:"64" doc:"the name that the member gets; it must be free, and uses must be 1"`
	ReadOnly       bool     `json:"read_only,omitempty" doc:"its members may only read"`
}

// CreatedInvite is a new invite. No node stores its token.
type CreatedInvite struct {
	ID      string `json:"id"`
	Token   string `json:"token"`
	Expires Time   `json:"expires"`
}

// RevokedInvite is the result of revoking an invite.
type RevokedInvite struct {
	ID      string `json:"id"`
	Changed bool   `json:"changed"` // false if it was revoked before
}

// Invite is an invite in an AccessList.
type Invite struct {
	ID        string `json:"id"`
	By        string `json:"by"` // the authority that made it
	Expires   Time   `json:"expires"`
	Uses      int    `json:"uses"`
	Used      int    `json:"used"`
	Ephemeral bool   `json:"ephemeral"`
	Status    string `json:"status" enum:"open,expired,spent,revoked"`
	Name      string `json:"name,omitempty"` // that its member gets
	ReadOnly  bool   `json:"read_only,omitempty"`
}

// RefusedPeer is a non-member that the node has refused in the last hour.
type RefusedPeer struct {
	Peer     string `json:"peer"`
	Address  string `json:"address"`
	Last     Time   `json:"last"`
	Attempts int    `json:"attempts"`

	Former *FormerMember `json:"former,omitempty" doc:"only if the peer was revoked or retired"`
}

// FormerMember describes a member that was removed.
type FormerMember struct {
	Name    string `json:"name" doc:"empty if it is no longer known"`
	Revoked bool   `json:"revoked" doc:"otherwise it was retired"`
	Removed Time   `json:"removed" doc:"according to the authority"`
}

func formerMemberOf(f *gossipstate.FormerMember) *FormerMember {
	if f == nil {
		return nil
	}
	return &FormerMember{Name: f.Name, Revoked: f.Revoked, Removed: claimedTime(f.Removed)}
}

func inviteOf(i gossipstate.Invite) Invite {
	return Invite{
		ID: invite.ID(i.Key), By: replica.PeerOf(i.Issuer).String(), Expires: claimedTime(i.Expires), Uses: i.Uses, Used: i.Used,
		Ephemeral: i.Ephemeral, Status: string(i.Status(uint64(time.Now().UnixMilli()))), Name: i.Name,
		ReadOnly: i.ReadOnly,
	}
}

// claimedTime converts a time in Unix ms that an authority has written.
func claimedTime(ms uint64) Time {
	const year9999 = 253_370_764_800_000 // later ones have no form in JSON
	return stamp(time.UnixMilli(int64(min(ms, year9999))))
}

func refusedPeerOf(p replica.RefusedPeer) RefusedPeer {
	return RefusedPeer{Peer: p.ID.String(), Address: p.Addr, Last: stamp(p.Last), Attempts: p.Attempts, Former: formerMemberOf(p.Former)}
}

func (s *Server) registerInvites(api huma.API) {
	route(api, operation(api, http.MethodPost, invitesPath, "invite-create", "Create an invite, on an authority"), s.createInvite)
	route(api, operation(api, http.MethodDelete, invitesPath+"/{id}", "invite-revoke", "Revoke an invite, on an authority"), s.revokeInvite)
}

type createInviteInput struct{ Body InviteRequest }

func (s *Server) createInvite(ctx context.Context, in *createInviteInput) (*output[CreatedInvite], error) {
	r := &in.Body
	t, err := s.node.CreateInvite(ctx, node.InviteOptions{
		Expires: time.Duration(r.ExpiresSeconds * float64(time.Second)), Uses: r.Uses, Ephemeral: r.Ephemeral, Addrs: r.Addrs,
		Name: r.Name, ReadOnly: r.ReadOnly,
	})
	if err != nil {
		return nil, s.failAccess(ctx, err, "")
	}
	return &output[CreatedInvite]{CreatedInvite{ID: invite.ID(t.Key()), Token: t.Encode(), Expires: stamp(t.Expires)}}, nil
}

type revokeInviteInput struct {
	ID string `path:"id" doc:"the invite's ID in the access list"`
}

func (s *Server) revokeInvite(ctx context.Context, in *revokeInviteInput) (*output[RevokedInvite], error) {
	changed, err := s.node.RevokeInvite(ctx, in.ID)
	if err != nil {
		return nil, s.failAccess(ctx, err, "")
	}
	return &output[RevokedInvite]{RevokedInvite{in.ID, changed}}, nil
}
