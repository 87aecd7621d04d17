package api

import (
	"cmp"
	"context"
	"io"
)

// Snapshot returns the entries under prefix as they were at one moment, so it has all of an atomic write or none. They are sorted as
// by List.
func (c *Client) Snapshot(ctx context.Context, prefix string) ([]Value, error) {
	// Pages are faster to read than events, and are consistent if the topic has not changed meanwhile.
	if before, err := c.Digest(ctx); err == nil { // a token may be allowed to read only the prefix
		values, err := c.List(ctx, ListOptions{Prefix: prefix})
		if err != nil {
			return nil, err
		}
		if after, err := c.Digest(ctx); err == nil && after == before {
			return values, nil
		}
	}
	var values []Value
	once := *c
	once.reconnect = nil
	for e, err := range once.WatchState(ctx, WatchOptions{Prefix: prefix, Initial: true}) {
		if err != nil {
			return nil, err
		}
		if e.Kind == EventSynced {
			return values, nil
		}
		values = append(values, e.Value)
	}
	return nil, cmp.Or(ctx.Err(), io.ErrUnexpectedEOF)
}
