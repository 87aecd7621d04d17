// This file limits the inbound handshakes that a starved node works on at once.
//
// When many nodes start together on a busy machine, their bootstrap peer would interleave all handshakes. Each would then take longer
// than the dial timeout, and be repeated. A few at a time finish, while the others wait without using a CPU.

package p2phost

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
)

// All are guesses.
const (
	handshakesAtOnce = 4
	// A node is starved if a sleep of paceCheck ends starvedBy late. Otherwise slow peers could make it wait for them.
	paceCheck = time.Millisecond
	starvedBy = 20 * time.Millisecond
	// maxPaceWait is the longest that one connection waits for its turn, so that silent peers cannot keep all turns.
	maxPaceWait = time.Second
)

// pacer counts the inbound handshakes in progress. The zero value is ready to use.
type pacer struct{ running atomic.Int32 }

// await returns when the next handshake may begin. sleep is time.Sleep.
func (p *pacer) await(sleep func(time.Duration)) {
	for began := time.Now(); p.running.Load() >= handshakesAtOnce && time.Since(began) < maxPaceWait; {
		before := time.Now()
		if sleep(paceCheck); time.Since(before) < paceCheck+starvedBy {
			return
		}
	}
}

// track counts the handshake of c until it has succeeded or failed.
func (p *pacer) track(c network.ConnManagementScope) network.ConnManagementScope {
	p.running.Add(1)
	return handshake{c, sync.OnceFunc(func() { p.running.Add(-1) })}
}

type handshake struct {
	network.ConnManagementScope
	end func()
}

func (h handshake) SetPeer(id peer.ID) error {
	h.end()
	return h.ConnManagementScope.SetPeer(id)
}

func (h handshake) Done() {
	h.end()
	h.ConnManagementScope.Done()
}
