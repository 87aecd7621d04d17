package testnet

import (
	"context"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLockIsExclusiveAndLeavesNoFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new")
	file := filepath.Join(dir, "x.lock")
	var inside, most int
	var mu sync.Mutex
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for range 5 {
				release, err := lock(t.Context(), file, "tests")
				if !assertNoError(t, err) {
					return
				}
				mu.Lock()
				inside++
				most = max(most, inside)
				mu.Unlock()
				// The file is removed and recreated while others wait. That must not let a second
				// holder in.
				mu.Lock()
				inside--
				mu.Unlock()
				release()
			}
		})
	}
	all.Wait()
	require.Equal(t, 1, most)
	require.NoFileExists(t, file)
}

func assertNoError(t *testing.T, err error) bool {
	if err != nil {
		t.Error(err)
	}
	return err == nil
}

func TestLockWaitEndsWithTheContext(t *testing.T) {
	file := filepath.Join(t.TempDir(), "x.lock")
	release, err := lock(t.Context(), file, "tests")
	require.NoError(t, err)
	defer release()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = lock(ctx, file, "tests")
	require.ErrorIs(t, err, context.Canceled)
}
