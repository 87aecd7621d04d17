package client

import (
	"cmp"
	"context"
	"encoding/json"
	"iter"
	"maps"
	"net/http"
	"slices"

	"github.com/p2pnode/p2pnode/node/internal/apiclient"
)

// Member is a node of the network.
type Member struct {
	ID     string            `json:"id"` // peer ID
	Name   string            `json:"name"`
	Self   bool              `json:"self"`   // it is the client's node
	Status string            `json:"status"` // alive, suspect, dead or left; from Members also absent
	Tags   map[string]string `json:"tags"`
}

// Members returns all members, sorted by ID.
func (c *Client) Members(ctx context.Context) ([]Member, error) {
	var p page[Member]
	err := c.call(ctx, request{method: http.MethodGet, path: "/v1/members"}, &p)
	return p.Items, err
}

// WatchMembers yields all members, sorted by ID, at the start and after each change. Do not modify their tags.
func (c *Client) WatchMembers(ctx context.Context) iter.Seq2[[]Member, error] {
	return func(yield func([]Member, error) bool) {
		var lastID string // it tells a restarted node that the caller has had a list
		follow(ctx, c, yield, func(conn *apiclient.Conn) error {
			events := conn.Stream(ctx, http.MethodGet, "/v1/watch/members", nil, nil, &lastID)
			return apiclient.Relay(events, memberReader(), yield)
		})
	}
}

// memberReader returns a function that applies an event of one connection, and returns the list once it is complete.
func memberReader() func(apiclient.Event) ([][]Member, error) {
	members, synced := map[string]Member{}, false
	byID := func(x, y Member) int { return cmp.Compare(x.ID, y.ID) }
	return func(e apiclient.Event) ([][]Member, error) {
		var m Member
		if err := json.Unmarshal(e.Data, &m); err != nil {
			return nil, err
		}
		switch Kind(e.Name) {
		case Put:
			members[m.ID] = m
		case Deleted:
			delete(members, m.ID)
		case Synced:
			synced = true
		}
		if !synced {
			return nil, nil
		}
		return [][]Member{slices.SortedFunc(maps.Values(members), byID)}, nil
	}
}
