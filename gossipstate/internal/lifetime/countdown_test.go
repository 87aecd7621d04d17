package lifetime

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnlyTheLatestCountdownOfAKeyEnds(t *testing.T) {
	var cs countdowns
	require.Empty(t, cs.ended(time.Hour))
	for _, key := range []string{"renewed", "stopped", "due", "also due"} {
		cs.start(key, countdown{began: time.Second, ttl: time.Minute})
	}
	cs.start("renewed", countdown{began: time.Minute, ttl: time.Minute})
	cs.start("longest", countdown{began: time.Second, ttl: math.MaxInt64})
	cs.stop("stopped")
	require.Empty(t, cs.ended(time.Minute))
	require.Equal(t, []string{"also due", "due"}, cs.ended(time.Minute+time.Second))
	require.Equal(t, []string{"also due", "due", "renewed"}, cs.ended(time.Hour))
}
