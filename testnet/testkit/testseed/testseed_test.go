package testseed

import (
	"crypto/rand"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// renamed lets several runs have the same name.
type renamed struct {
	testing.TB
	name string
}

func (r renamed) Name() string { return r.name }

func TestValuesDependOnlyOnSeedNameAndPosition(t *testing.T) {
	draw := func(seed, name string) (values []any) {
		t.Setenv(env, seed)
		synctest.Test(t, func(t *testing.T) {
			test := renamed{t, name}
			SetGlobal(test)
			values = []any{Key(test), Key(test), rand.Text()}
		})
		return values
	}
	first := draw("", "a")
	require.NotEqual(t, first[0], first[1])
	for _, other := range [][]any{draw("", "b"), draw("2", "a"), draw("fresh", "a")} {
		for _, value := range other {
			require.NotContains(t, first, value)
		}
	}
	require.Equal(t, first, draw("1", "a"))
	require.Equal(t, draw("fresh", "a"), draw(fmt.Sprint(fresh), "a"))
}

func TestSetGlobalRefusesAParallelTest(t *testing.T) {
	t.Parallel()
	require.Panics(t, func() { SetGlobal(t) })
}
