package node

import (
	"strings"
	"testing"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/p2phost"
)

func TestEveryDropIsCountedWithAReason(t *testing.T) {
	tracer := p2phost.NewMeshTracer()
	tracer.RejectMessage(nil, pubsub.RejectValidationThrottled)
	tracer.RejectMessage(nil, pubsub.RejectValidationIgnored)
	tracer.RejectMessage(nil, pubsub.RejectValidationIgnored)
	tracer.UndeliverableMessage(nil)
	tracer.DropRPC(nil, "")
	var m metrics
	m.gossip(tracer.Counts())
	m.replica([]replica.Count{
		{Name: replica.CountLagged, Label: "state", N: 5},
		{Name: replica.CountLagged, Label: "members", N: 6},
		{Name: replica.CountDropped, Label: "queue_full", N: 7},
	})
	dropped := map[string]float64{}
	for _, one := range m {
		for _, what := range []string{"dropped", "rejected", "undeliverable"} {
			if strings.Contains(one.Name, what) {
				require.Equal(t, Counter, one.Kind)
				dropped[strings.Join([]string{one.Name, one.Labels["stream"], one.Labels["reason"]}, " ")] = one.Value
			}
		}
	}
	require.Equal(t, map[string]float64{
		"gossipsub_messages_rejected_total  validation_throttled": 1,
		"gossipsub_messages_rejected_total  validation_ignored":   2,
		"gossipsub_messages_undeliverable_total  queue_full":      1,
		"gossipsub_rpc_dropped_total  queue_full":                 1,
		"p2pnode_events_dropped_total state slow_reader":          5,
		"p2pnode_events_dropped_total members slow_reader":        6,
		"p2pnode_state_dropped_total  queue_full":                 7,
	}, dropped)
}

func TestReachabilityIsOneOfThree(t *testing.T) {
	for status, want := range map[string]string{ReachPublic: "public", ReachPrivate: "private", "": "unknown"} {
		var m metrics
		m.reachability(Reachability{Status: status})
		set := map[string]float64{}
		for _, one := range m {
			if one.Name == "p2pnode_reachability" {
				set[one.Labels["status"]] = one.Value
			}
		}
		require.Len(t, set, 3)
		require.Equal(t, 1.0, set[want])
		require.Equal(t, 1.0, set["public"]+set["private"]+set["unknown"])
	}
}

func TestRefusedConnectionsAreCountedUnderTheirReason(t *testing.T) {
	var refused p2phost.Refusals
	refused.Connections.Add(1)
	var counted metrics
	counted.refused(&refused)
	for _, one := range counted {
		want := 0.0
		if one.Labels["reason"] == "connections" {
			want = 1
		}
		require.Equal(t, want, one.Value, one.Labels)
	}
}
