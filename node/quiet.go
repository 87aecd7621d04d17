package node

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// The settings applied by MembershipConfig.Quiet. Each heartbeat on each stream costs one packet and half an
// acknowledgement, 130 bytes on the wire (measured).
const (
	// quietBeats is the heartbeat interval. A heartbeat is late after 5/4 intervals, and a refused connection then counts
	// immediately. Detecting a crash thus takes 3.75 s plus the time to reach a quorum, under 5 s in total.
	quietBeats = 3 * time.Second
	// quietNeighbours is enough for a quorum, and is the smallest degree that keeps a random graph connected.
	quietNeighbours = 3
	// quietBudget is the minimum budget for relaying heartbeats, in bytes per second.
	quietBudget = 32
	// quietAntiEntropy can be long because rumors and the fingerprints in heartbeats miss almost nothing.
	quietAntiEntropy = time.Minute
	// quietHeartbeat is the gossipsub heartbeat, which delays mesh changes. It sends nothing while the mesh is complete.
	quietHeartbeat = 5 * time.Second
	// quietExchange is the peer exchange interval, which tracks churn. Exchanges run sooner while the node is short of
	// neighbours.
	quietExchange = 5 * time.Minute
	// quietLowPeers and quietMaxPeers limit inbound connections, each of which costs keep-alives. The overlay needs 8.
	quietLowPeers = 10
	quietMaxPeers = 16
)

// applyQuiet lengthens the periodic intervals, but keeps any that are already longer.
func applyQuiet(cfg *replica.Config) {
	cfg.Liveness.BeatInterval = max(cfg.Liveness.BeatInterval, quietBeats)
	cfg.Liveness.BeatBudget = quietBudget
	cfg.Neighbours = quietNeighbours
	cfg.AntiEntropy = max(cfg.AntiEntropy, quietAntiEntropy)
}
