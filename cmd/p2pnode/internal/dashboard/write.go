package dashboard

// This file sets and deletes keys. A write has a condition, so that it replaces only what the page has shown, until the user
// overrides that.

import (
	"context"
	"errors"
	"fmt"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

// conflict is the error of a write whose condition has failed. The page shows Current before it offers to replace that.
type conflict struct {
	failure
	Current *api.Value `json:"current,omitempty"` // nil if the key is absent
}

func (c *conflict) Error() string { return c.Detail }

// writeKey carries out the action set or delete, and returns the new entry.
func writeKey(ctx context.Context, c *api.Client, a action) (*api.Value, error) {
	o, err := writeOptions(ctx, c, a)
	if err != nil {
		return nil, err
	}
	var w api.Written
	if a.Name == "delete" {
		w, err = c.Delete(ctx, a.Key, api.WriteOptions{IfMatch: o.IfMatch, IfVersion: o.IfVersion})
	} else {
		w, err = c.Set(ctx, a.Key, a.Data, o)
	}
	if hasCode(err, node.CodeVersionConflict) {
		return nil, readConflict(ctx, c, a.Key)
	}
	return &w.Value, err
}

// writeOptions returns the condition, content type and expiry time of a write.
func writeOptions(ctx context.Context, c *api.Client, a action) (api.WriteOptions, error) {
	if !a.Anyway {
		o := api.WriteOptions{IfMatch: a.IfMatch, ContentType: a.ContentType, Expires: a.Expires.Time}
		if a.IfMatch == "" {
			o.IfVersion = new(uint64)
		}
		return o, nil
	}
	current, err := c.Get(ctx, a.Key, "")
	switch {
	case hasCode(err, node.CodeNotFound):
		return api.WriteOptions{ContentType: a.ContentType}, nil
	case err != nil: // not wrapped: it is known that nothing was written
		return api.WriteOptions{}, fmt.Errorf("nothing was written, because the key cannot be read: %s", failureOf(err).Detail)
	case a.Restore:
		return api.WriteOptions{ContentType: a.ContentType, Expires: current.Expires.Time}, nil
	}
	return api.WriteOptions{ContentType: current.ContentType, Expires: current.Expires.Time}, nil
}

// readConflict returns a *conflict with what the key holds now.
func readConflict(ctx context.Context, c *api.Client, key string) error {
	v, err := c.Get(ctx, key, "")
	switch {
	case hasCode(err, node.CodeNotFound):
		return &conflict{failure: failure{"The key has changed in the meantime: it no longer exists.", "Nothing was written."}}
	case err != nil: // not wrapped: the outcome of the write is known
		return fmt.Errorf("the key has changed in the meantime, and cannot be read: %s", failureOf(err).Detail)
	}
	return &conflict{failure{"The key has changed in the meantime.", "Nothing was written."}, &v}
}

func hasCode(err error, code string) bool {
	e, ok := errors.AsType[*api.Error](err)
	return ok && e.Code == code
}
