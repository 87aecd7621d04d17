package node

import (
	"crypto/rand"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func (n *running) isReady(t *testing.T) bool {
	return !slices.ContainsFunc(n.Readiness(t.Context()), func(c Check) bool { return c.Status == CheckFail })
}

func TestNodeWithoutBootstrapPeersIsNotReadyWhileItFetches(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startSimFeed(t, byInvite, 1)
		cfg := localConfig(t, "joiner")
		cfg.Network.Listen, cfg.Network.Invite = []string{quicAt(s.nextIP())}, s.invite(InviteOptions{}).Encode()
		joiner := &simMember{cfg: cfg}
		s.bitsPerSecond = 256_000
		for _, start := range []string{"invited", "restarted"} {
			for i := range 20 {
				value := make([]byte, 30_000)
				rand.Read(value)
				s.write(fmt.Sprint("large/", i), string(value))
			}
			s.write("setting", start)
			began := time.Now()
			s.startMembers(joiner)
			for !joiner.isReady(t) {
				require.True(t, s.entry().isReady(t), "the first node stays ready")
				require.Less(t, time.Since(began), 2*time.Minute)
				time.Sleep(100 * time.Millisecond)
			}
			require.Greater(t, time.Since(began), 2*firstSync, "the transfer is slow")
			value, err := joiner.topic(t).Get(t.Context(), "setting", "")
			require.NoError(t, err, start)
			require.Equal(t, start, string(value.Value))
			s.stopMembers(joiner)
			joiner.cfg.Network.Invite = ""
		}

		s.stopMembers(s.entry())
		s.startMembers(joiner)
		require.True(t, joiner.isReady(t), "a node that reaches nobody is ready")
	})
}
