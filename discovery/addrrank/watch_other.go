//go:build !linux

package addrrank

import "context"

// notifyInterfaces returns at once, so that the caller polls.
func notifyInterfaces(context.Context, func()) {}
