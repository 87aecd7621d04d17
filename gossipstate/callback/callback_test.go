package callback

import (
	"context"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAbandonedCallsAreBoundedUntilTheyReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, release := NewRunner(nil), make(chan struct{})
		call := func(name string, f func() (int, error)) (int, error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return Call(ctx, r, name, f)
		}
		stuck := func() (int, error) { <-release; return 1, nil }
		for range MaxAbandoned {
			began := time.Now()
			_, err := call("stuck", stuck)
			require.ErrorIs(t, err, ErrAbandoned)
			require.Equal(t, time.Second+Grace, time.Since(began))
		}
		_, err := call("stuck", stuck)
		require.ErrorIs(t, err, ErrTooMany)

		n, err := call("late", func() (int, error) { time.Sleep(Grace); return 2, nil })
		require.NoError(t, err)
		require.Equal(t, 2, n)
		require.Equal(t, map[string]int{"stuck": MaxAbandoned}, r.Abandoned())

		close(release)
		synctest.Wait()
		require.Empty(t, r.Abandoned())
		_, err = call("stuck", stuck)
		require.NoError(t, err)
	})
}

func writeToNilMap() (int, error) {
	counts := map[bool]map[int]int{}[true]
	counts[0]++
	return 0, nil
}

func TestPanicKeepsItsStack(t *testing.T) {
	_, err := Call(t.Context(), NewRunner(nil), "f", writeToNilMap)
	var e *PanicError
	require.ErrorAs(t, err, &e)
	require.Regexp(t, `panicked at callback_test.go:\d+: assignment to entry in nil map`, err.Error())
	require.Regexp(t, `^\S+\.writeToNilMap\n`, e.Stack)
}

func TestGoexitIsAnError(t *testing.T) {
	_, err := Call(t.Context(), NewRunner(nil), "f", func() (int, error) { runtime.Goexit(); return 0, nil })
	require.ErrorIs(t, err, errExited)
}
