// Package borrow lets this module's layers list values without copying them. They read all of an owner's keys after each change,
// and keep the bytes. Applications cannot import the package, so they always get copies.
package borrow

import "context"

type key struct{}

// Values returns a context under which replica.Reader.List returns the state's own bytes. The caller must not modify them.
func Values(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// Allowed reports whether ctx comes from Values.
func Allowed(ctx context.Context) bool { return ctx.Value(key{}) != nil }
