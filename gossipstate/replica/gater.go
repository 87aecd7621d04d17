package replica

import (
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/connmgr"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/net/conngater"
	"github.com/multiformats/go-multiaddr"
)

// TwinGater is a connection gater by which a node learns that its key was copied. A node that does not start because its identity
// runs elsewhere connects to that process: only who has the key gets through a handshake under it. The gater notes that and
// refuses the connection, since libp2p would go on to treat the host as a peer of its own, and in the end forget its key.
//
// Make it with NewTwinGater, and give it to the host and to Config.Gater: without it a replica neither calls nor is told. Its
// methods may be called concurrently.
type TwinGater struct {
	connmgr.ConnectionGater
	self  peer.ID
	calls chan multiaddr.Multiaddr // from where; one waits, further ones say nothing new

	mu          sync.Mutex
	expectUntil time.Time // until then, a connection under this identity is taken for a dial of this process itself
	arrived     int       // how many such connections came
}

// NewTwinGater makes the gater of the host self. All else it leaves to next; nil allows everything.
func NewTwinGater(self peer.ID, next connmgr.ConnectionGater) *TwinGater {
	if next == nil {
		next, _ = conngater.NewBasicConnectionGater(nil) // its errors are those of a datastore
	}
	return &TwinGater{ConnectionGater: next, self: self, calls: make(chan multiaddr.Multiaddr, 1)}
}

// InterceptSecured implements connmgr.ConnectionGater.
func (g *TwinGater) InterceptSecured(dir network.Direction, p peer.ID, addrs network.ConnMultiaddrs) bool {
	if dir != network.DirInbound || p != g.self {
		return g.ConnectionGater.InterceptSecured(dir, p, addrs)
	}
	if g.takeOwnDial() {
		return false
	}
	select {
	case g.calls <- addrs.RemoteMultiaddr():
	default:
	}
	return false
}

// expectOwnDial announces a dial of this process to its own identity, which must not be reported as a copy of its key. The returned
// function is called after the dial, and reports whether it has arrived here.
func (g *TwinGater) expectOwnDial() (arrived func() bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.expectUntil = time.Now().Add(2 * ownDialTimeout) // a dial that timed out may still arrive
	before := g.arrived
	return func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.arrived == before {
			return false
		}
		g.expectUntil = time.Time{}
		return true
	}
}

// takeOwnDial reports whether a connection under this identity is expected, and counts it if so.
func (g *TwinGater) takeOwnDial() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !time.Now().Before(g.expectUntil) {
		return false
	}
	g.arrived++
	return true
}
