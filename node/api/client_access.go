package api

import (
	"context"
	"net/http"
	"net/url"
)

// Access returns the access list.
func (c *Client) Access(ctx context.Context) (AccessList, error) {
	return get[AccessList](ctx, c, "/v1/access", nil)
}

// ChangeAccess changes the access list. If the node is not an authority, the error is an *Error with the code no-authority.
func (c *Client) ChangeAccess(ctx context.Context, change AccessChange) (AccessChanged, error) {
	outcome, err := c.ChangeAccessOutcome(ctx, change)
	return outcome.AccessChanged, err
}

// ChangeAccessOutcome is like ChangeAccess, but also reports whether a forget was local and what happened to the peer's shared
// keys.
func (c *Client) ChangeAccessOutcome(ctx context.Context, change AccessChange) (AccessOutcome, error) {
	return callJSON[AccessOutcome](ctx, c, http.MethodPost, "/v1/access", nil, change)
}

// CreateInvite creates an invite. If the node is not an authority, the error is an *Error with the code no-authority.
func (c *Client) CreateInvite(ctx context.Context, r InviteRequest) (CreatedInvite, error) {
	return callJSON[CreatedInvite](ctx, c, http.MethodPost, invitesPath, nil, r)
}

// RevokeInvite makes an invite admit no more peers. Its members stay.
func (c *Client) RevokeInvite(ctx context.Context, id string) (RevokedInvite, error) {
	return call[RevokedInvite](ctx, c, http.MethodDelete, invitesPath+"/"+url.PathEscape(id), nil)
}

// AccessLog returns the most recent changes of the access list. In a non-private network the error is an *Error with the code
// open-network.
func (c *Client) AccessLog(ctx context.Context) (AccessLog, error) {
	return get[AccessLog](ctx, c, accessLogPath, nil)
}

// RemoveMember retires or revokes a member, on an authority. It can take minutes. If something would be lost, the error is an *Error
// with the code cannot-retire.
func (c *Client) RemoveMember(ctx context.Context, r Removal) (RemovalReport, error) {
	return callJSON[RemovalReport](ctx, c, http.MethodPost, removePath, nil, r)
}

// Link returns the link to a topic; "" selects that of the client. If the topic is not published, the error is an *Error with
// the code not-allowed.
func (c *Client) Link(ctx context.Context, topic string) (Link, error) {
	query := c.params()
	if topic != "" {
		query.Set("topic", topic)
	}
	return get[Link](ctx, c, linkPath, query)
}

// Tokens lists the tokens that the node accepts, sorted by name and without their secrets.
func (c *Client) Tokens(ctx context.Context) ([]Token, error) {
	page, err := get[Page[Token]](ctx, c, tokensPath, nil)
	return page.Items, err
}

// CreateToken creates a token that is valid on this node only. Pass its Secret, which cannot be read again, to WithToken.
func (c *Client) CreateToken(ctx context.Context, spec TokenSpec) (Token, error) {
	return callJSON[Token](ctx, c, http.MethodPost, tokensPath, nil, spec)
}

// RevokeToken revokes a token that CreateToken made, and returns it. Its open streams end with the code no-token.
func (c *Client) RevokeToken(ctx context.Context, name string) (Token, error) {
	return call[Token](ctx, c, http.MethodDelete, tokensPath+"/"+url.PathEscape(name), nil)
}
