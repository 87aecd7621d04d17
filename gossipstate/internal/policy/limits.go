// This file holds the remaining limits and delays that a replica and the simulator must agree on.

package policy

import "time"

const (
	// MaintainEvery is the interval of maintenance: expiry, forgetting and writing to the store.
	MaintainEvery = time.Second

	// AccuseEvery is the minimum time between two writes of a node's accusations. Changes within it are batched.
	AccuseEvery = PublishEvery

	// ProbeRate is how many probes per second from one neighbour may cause a dial (guess).
	ProbeRate = 4
	// ProbeBurst is half of the members that a neighbour may ask about at once.
	ProbeBurst = 32
	// ProbeSettle is the delay before a node checks why a beat stream ended. A stream may break a moment before its connection does.
	ProbeSettle = 250 * time.Millisecond
	// RefusedGrace is how long other dial attempts may still succeed after a refusal, in addition to twice the time that the refusal
	// took (guess).
	RefusedGrace = 20 * time.Millisecond

	// ExtraRate is how many urgent frames per second a beat stream carries between beats, with bursts of ExtraBurst. Together with the
	// fastest beats this is just within FrameRate.
	ExtraRate  = 4
	ExtraBurst = 4

	// LeavePeers is how many peers must confirm a departure, and LeaveTimeout how long the node waits for them.
	LeavePeers   = 3
	LeaveTimeout = 5 * time.Second

	// FollowerLag is how long after its expiry a follower hides an entry that its owner has not removed. A follower has no failure
	// detector, so it allows for the largest clock skew that a node tolerates without a warning.
	FollowerLag = time.Minute
)
