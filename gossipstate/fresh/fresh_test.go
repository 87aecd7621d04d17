package fresh

import (
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRevertedGeneratorGivesOtherValues(t *testing.T) {
	after := func(d time.Duration) (value uint64) {
		cryptotest.SetGlobalRandom(t, 1)
		synctest.Test(t, func(*testing.T) {
			time.Sleep(d)
			value = Uint64()
		})
		return value
	}
	require.Equal(t, after(0), after(0), "the generator is reverted")
	require.NotEqual(t, after(0), after(time.Nanosecond))
}
