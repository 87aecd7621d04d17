package api

import (
	"context"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"
)

// ListAfter is like ListFirst, but begins after the entry with the given key and owner, which need not exist. To get the next page,
// pass the Key and Owner of a page's last entry. To skip all keys with a prefix, pass prefix+"\xff" and no owner. The key ""
// selects the first page.
func (c *Client) ListAfter(ctx context.Context, o ListOptions, key, owner string, limit int) (Page[Value], error) {
	query, after := c.listQuery(o, limit), cursor{key: key}
	if owner != "" {
		var err error
		if after.owner, err = peer.Decode(owner); err != nil {
			return Page[Value]{}, fmt.Errorf("the owner %q is not a peer ID: %w", clip(owner), err)
		}
	}
	if key != "" {
		query.Set("cursor", after.String())
	}
	return get[Page[Value]](ctx, c, listPath, query)
}
