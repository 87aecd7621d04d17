package dashboard

// This file sets and deletes keys. Every write has a condition, so that it replaces only what the page has shown.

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
	o := api.WriteOptions{IfMatch: a.IfMatch}
	if a.IfMatch == "" {
		o.IfVersion = new(uint64)
	}
	var w api.Written
	var err error
	if a.Name == "delete" {
		w, err = c.Delete(ctx, a.Key, o)
	} else {
		o.ContentType, o.Expires = a.ContentType, a.Expires.Time
		w, err = c.Set(ctx, a.Key, a.Data, o)
	}
	if hasCode(err, node.CodeVersionConflict) {
		return nil, readConflict(ctx, c, a.Key)
	}
	return &w.Value, err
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
	return &conflict{failure{fmt.Sprintf("The key has changed in the meantime, and is now at version %s.", v.Version), "Nothing was written."}, &v}
}

func hasCode(err error, code string) bool {
	e, ok := errors.AsType[*api.Error](err)
	return ok && e.Code == code
}
