// This file holds netcheck's test for paths that silently drop large packets.

package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/p2phost"
)

// recentStall is how long netcheck reports a stall without a new test, which the peer refuses while it changes to QUIC (guess).
const recentStall = 15 * time.Second

// mtuCauses tests the paths of the successful TCP dials. With anyPeer, it also tests the path on which TCP has stalled last.
func (n *Node) mtuCauses(ctx context.Context, dials []Dial, anyPeer bool) []Cause {
	var paths []p2phost.BlackHole
	if hole, ok := n.paths.Latest(); ok && anyPeer {
		paths = append(paths, hole)
	}
	for _, d := range dials {
		if addr, err := multiaddr.NewMultiaddr(d.Addr); err == nil && d.Why == "" && addrs.IsTCP(addr) && !manet.IsIPLoopback(addr) {
			paths = append(paths, p2phost.BlackHole{Addr: addr})
		}
	}
	var tests sync.WaitGroup
	for i, path := range paths {
		if time.Since(path.At) > recentStall {
			tests.Go(func() { paths[i].MTU = p2phost.BlackHoleMTU(ctx, path.Addr) })
		}
	}
	tests.Wait()
	if paths = slices.DeleteFunc(paths, func(p p2phost.BlackHole) bool { return p.MTU == 0 }); len(paths) == 0 {
		return nil
	}
	worst := slices.MinFunc(paths, func(a, b p2phost.BlackHole) int { return a.MTU - b.MTU })
	return cause(CodePathMTU, fmt.Sprintf("set the MTU of the nodes' interfaces or container networks to %d; until then, keep UDP open for QUIC", worst.MTU),
		"the path to %s has an MTU of about %d bytes and silently drops larger packets, so TCP stalls", worst.Addr[0].Value(), worst.MTU)
}
