// This file decides whether a node that has met no peer is a network of one.

package join

import "time"

// A node without seeds or state learns of its network only when a member dials it. Members redial a bootstrap peer
// every 4 s if they lack neighbours and every 15 to 32 s otherwise, and a recently lost neighbour every 8 s.
const (
	NewNodeWait   = 10 * time.Second // with a new identity, which probably starts a network
	LostStateWait = 20 * time.Second // with an identity that is older than the store
	dialledWait   = 40 * time.Second // after a connection that brought no sync, such as a dial of a former identity
)

// Expectation describes the peers that a starting node expects.
type Expectation struct {
	HasSeeds  func() bool   // reports whether there are bootstrap peers other than this node
	Dialled   func() bool   // reports whether there has been an attempt to connect to this node
	Discovery time.Duration // how long it may take to find peers without any seed
	Redial    time.Duration // how long a node with an empty store waits for members to dial it

	start time.Time // of the first call of ExpectsPeers
}

// ExpectsPeers implements replica.Config.ExpectsPeers.
func (e *Expectation) ExpectsPeers(empty bool) bool {
	if e.start.IsZero() {
		e.start = time.Now()
	}
	switch waited := time.Since(e.start); {
	case waited < e.Discovery || e.HasSeeds():
		return true
	case !empty || e.Redial == 0:
		return false
	case e.Dialled():
		return waited < dialledWait
	default:
		return waited < e.Redial
	}
}
