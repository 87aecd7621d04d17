package sim

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The member is frozen, so it cannot refute the accusation. Honest nodes tolerate that silence, and do not accuse it.
func TestOneAccuserCannotHaveASilentMemberDeclaredDead(t *testing.T) {
	cfg := small(1, 4)
	cfg.Liveness.PhiSuspect = 100 // 26 beat intervals
	w := settledNetwork(t, false, cfg)
	s := w.sighted()
	w.freezeNode(1, 10*time.Second)
	w.run(time.Second)
	w.accuseFalsely(0)
	s.watch(15 * time.Second)
	require.Positive(t, s.views, "the accusations have arrived")
	require.Empty(t, s.dead, w.seed())
}
