package addrrank

import (
	"context"
	"time"
)

// Both are guesses.
const (
	interfacesSettle = time.Second / 4 // after a notification, since a change comes as several of them
	interfacesPoll   = 5 * time.Second // where the system sends no notifications
)

// WatchInterfaces calls check at the start, and then whenever the machine's interfaces or addresses may have changed. It returns
// when ctx is done.
func WatchInterfaces(ctx context.Context, check func()) {
	notifyInterfaces(ctx, check)
	for ctx.Err() == nil {
		check()
		select {
		case <-ctx.Done():
		case <-time.After(interfacesPoll):
		}
	}
}
