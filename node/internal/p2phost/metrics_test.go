package p2phost

import (
	"testing"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/internal/feature"
)

func TestRefusedConnectionsAreCountedUnderTheirReason(t *testing.T) {
	var refused Refusals
	refused.Connections.Add(1)
	var counted feature.Metrics
	refused.Metrics(t.Context(), &counted)
	for _, one := range counted {
		want := 0.0
		if one.Labels["reason"] == "connections" {
			want = 1
		}
		require.Equal(t, want, one.Value, one.Labels)
	}
}

func TestPubsubDropsAreCountedWithAReason(t *testing.T) {
	tracer := NewMeshTracer()
	tracer.RejectMessage(nil, pubsub.RejectValidationThrottled)
	tracer.RejectMessage(nil, pubsub.RejectValidationIgnored)
	tracer.RejectMessage(nil, pubsub.RejectValidationIgnored)
	tracer.UndeliverableMessage(nil)
	tracer.DropRPC(nil, "")
	var metrics feature.Metrics
	tracer.Metrics(&metrics)
	dropped := map[string]float64{}
	for _, m := range metrics {
		if reason := m.Labels["reason"]; reason != "" {
			require.EqualValues(t, feature.Counter, m.Kind)
			dropped[m.Name+" "+reason] = m.Value
		}
	}
	require.Equal(t, map[string]float64{
		"gossipsub_messages_rejected_total validation_throttled": 1,
		"gossipsub_messages_rejected_total validation_ignored":   2,
		"gossipsub_messages_undeliverable_total queue_full":      1,
		"gossipsub_rpc_dropped_total queue_full":                 1,
	}, dropped)
}
