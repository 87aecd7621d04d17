package liveness

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSweepsSuspectAnUndialableMemberOnlyOnce(t *testing.T) {
	w, _ := largeTestbed(t, 100)
	w.table.cfg.Trusting, w.deaf = true, false
	successor := newActor('n', 1)
	successor.digest.BeatT0 = uint64(w.now.UnixMilli())
	w.digest(successor)
	w.changes()

	w.table.scheduleSweep(w.now)
	w.run(2 * time.Second)
	w.beat(id('a'), successor.chain.Beat(3))
	require.Equal(t, []string{"n alive->suspect", "n suspect->alive"}, w.changes())

	w.table.scheduleSweep(w.now)
	w.run(2 * sweepPeriod)
	require.Empty(t, w.changes())
}
