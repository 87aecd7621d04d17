//go:build !linux

package discovery

import "context"

// notifyInterfaces returns at once, so that the caller polls.
func notifyInterfaces(context.Context, func()) {}
