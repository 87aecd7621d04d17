package api

import (
	"context"
	"iter"
	"net/http"
)

// Coordinates returns the members that have measured a network coordinate, sorted by ID.
func (c *Client) Coordinates(ctx context.Context) ([]Coordinate, error) {
	page, err := get[Page[Coordinate]](ctx, c, "/v1/coordinates", nil)
	return page.Items, err
}

// RTT estimates the round-trip time between two members; "" means the node itself. If either has no coordinate, the error is an
// *Error with the code no-coordinate.
func (c *Client) RTT(ctx context.Context, from, to string) (RTT, error) {
	return get[RTT](ctx, c, "/v1/rtt", params("from", from, "to", to))
}

// FollowMembers yields EventPut for each member, then EventSynced, and then an event whenever a member appears, changes or is
// forgotten. A slow reader misses only intermediate states. An error ends the sequence. The end of ctx yields no error.
func (c *Client) FollowMembers(ctx context.Context) iter.Seq2[MemberChange, error] {
	return watchStream(ctx, c, func() streamReader[MemberChange] { return &memberReader{known: map[string]MemberState{}} })
}

// Tags returns the node's tags.
func (c *Client) Tags(ctx context.Context) (NodeTags, error) {
	return get[NodeTags](ctx, c, tagsPath, nil)
}

// SetTags changes the node's tags and returns the result. An invalid change has no effect and returns an *Error with the code
// validation.
func (c *Client) SetTags(ctx context.Context, change TagChange) (NodeTags, error) {
	return callJSON[NodeTags](ctx, c, http.MethodPatch, tagsPath, nil, change)
}
