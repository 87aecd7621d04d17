package testnet

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/gofrs/flock"

	"github.com/p2pnode/p2pnode/node"
)

const (
	lockWait = 10 * time.Second // limit for another command on the same testnet to finish
	lockPoll = 20 * time.Millisecond
)

// lock takes an exclusive lock on file, creating its directory if needed. release removes the file, unless it has content and so
// is another program's. what describes the holder's activity, for the error after a timeout.
func lock(ctx context.Context, file, what string) (release func(), err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, lockWait, errBusy)
	defer cancel()
	for {
		err := os.MkdirAll(filepath.Dir(file), 0o700)
		if err != nil && !errors.Is(err, os.ErrExist) { // ErrExist means that the directory was removed concurrently
			return nil, placeError(err)
		}
		f := flock.New(file, flock.SetPermissions(0o600))
		_, err = f.TryLockContext(ctx, lockPoll)
		switch {
		case err != nil && errors.Is(context.Cause(ctx), errBusy):
			return nil, node.NewError(node.CodeTestnetRuns, errBusy, "another p2pnode command "+what,
				"wait until it has ended, or stop that command")
		case errors.Is(err, os.ErrNotExist):
			continue // the previous holder removed the directory; see layout.change
		case errors.As(err, new(*os.PathError)):
			return nil, placeError(err)
		case err != nil:
			return nil, fmt.Errorf("lock %s: %w", file, err)
		}
		// The previous holder may have removed the file in the meantime, in which case this lock is void.
		if sameFile(f, file) {
			return func() {
				if info, err := f.Stat(); err == nil && info.Size() == 0 {
					_ = os.Remove(file)
				}
				_ = f.Unlock()
			}, nil
		}
		_ = f.Unlock()
	}
}

var errBusy = errors.New("the lock is taken")

func sameFile(f *flock.Flock, file string) bool {
	held, err := f.Stat()
	if err != nil {
		return false
	}
	named, err := os.Stat(file)
	return err == nil && os.SameFile(held, named)
}
