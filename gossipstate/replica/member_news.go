// This file passes changes of status to the watchers of members, and marks those that only describe what the node found at its start.

package replica

import (
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

// firstSyncHold bounds how long transitions wait for the end of the first sync. Guess.
const firstSyncHold = 2 * time.Second

// memberNews passes transitions to the watchers of members.
//
// A node that became ready alone learns the members during its first sync, and the verdicts on them at its end. Transitions are held
// back in between, so that watchers never see a dead member as alive.
type memberNews struct {
	feeds   map[*feed[Transition]]bool
	started bool // this node has published itself
	synced  bool // the first sync has ended, or has taken too long
	held    []Transition
}

// publish passes on or holds back one transition. connected is whether a sync can be in progress.
func (n *memberNews) publish(tr Transition, connected bool) {
	hadLeft := !n.synced && tr.From == "" && tr.To == liveness.Left.String()
	tr.Initial = tr.Initial || !n.started || hadLeft
	if n.started && !n.synced && (connected || len(n.held) > 0) {
		n.held = append(n.held, tr)
		return
	}
	for f := range n.feeds {
		f.put(tr, len(tr.Accusers)*accuserBytes)
	}
}

// release ends the first sync. A held verdict from before the start replaces the transitions that led to it.
func (n *memberNews) release() {
	held := n.held
	n.synced, n.held = true, nil
	verdicts := map[peer.ID]*Transition{}
	for i, tr := range slices.Backward(held) {
		if verdict := verdicts[tr.ID]; verdict != nil {
			verdict.From, held[i] = tr.From, Transition{}
		} else if tr.Initial {
			verdicts[tr.ID] = &held[i]
		}
	}
	for _, tr := range held {
		if tr.ID != "" {
			n.publish(tr, false)
		}
	}
}

// releaseOverdue stops waiting for a first sync that takes too long.
func (n *memberNews) releaseOverdue(now time.Time) {
	if len(n.held) > 0 && now.Sub(n.held[0].At) >= firstSyncHold {
		n.release()
	}
}
