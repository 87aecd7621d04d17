package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestGrantAdmitsAPeerThatHasAPlainAddress(t *testing.T) {
	for _, private := range []bool{false, true} {
		t.Run(fmt.Sprint("private=", private), func(t *testing.T) {
			cfg := localConfig(t, "a")
			cfg.Network.Private = private
			a := start(t, cfg)
			a.set(t, "color", "teal")
			cfg = localConfig(t, "b")
			if private {
				cfg.Network.Authorities = []string{a.Info().ID.String()}
			}
			cfg.Network.Bootstrap = []string{a.plainAddress()}
			b, err := New(cfg, Options{})
			require.NoError(t, err)
			defer b.Close()

			for _, isFirst := range []bool{true, false} {
				changed, err := a.Grant(deadline(t), b.Info().ID)
				require.NoError(t, err)
				require.Equal(t, isFirst, changed)
			}
			list, err := a.Replica().Access(t.Context())
			require.NoError(t, err)
			require.Equal(t, !private, len(list.Grants) == 1)
			go b.Run(t.Context())
			(&running{Node: b}).awaitValue(t, "color", "teal")
		})
	}
}

func TestUnpublishEndsAFeed(t *testing.T) {
	n := startFeed(t, 1, func(*Config) {})[0]
	for _, isFirst := range []bool{true, false} {
		changed, err := n.Unpublish(deadline(t), "")
		require.NoError(t, err)
		require.Equal(t, isFirst, changed)
	}
	require.Eventually(t, func() bool { return !n.gate.List().Publishes("main") }, time.Minute, 10*time.Millisecond)
}
