package holder

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/load"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
)

func TestLackOfCPUIsNotASlowLink(t *testing.T) {
	for _, wait := range []time.Duration{0, load.SaturatedLag} {
		h := new(Holder)
		s, flow := &Sync{h: h, link: new(Link)}, policy.Flow{Start: time.Unix(1e9, 0)}
		for now := flow.Start; flow.Duration() < policy.TransferTurn; now = now.Add(time.Second) {
			if flow.Duration() < policy.TransferTurn/2 {
				h.Meter.Queued(wait, now)
			}
			flow.Add(slowLinkRate/2, now)
			require.NoError(t, s.Flowed("main", true, flow))
		}
		require.Equal(t, wait == 0, s.link.slow.Bytes > 0, "waiting %v for a CPU", wait)
	}
}
