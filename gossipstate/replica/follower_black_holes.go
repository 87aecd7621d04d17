// This file keeps a follower's redials from tripping the black hole detection of an application's host. After a hundred failed
// dials of public UDP or IPv6 addresses, such a host refuses most further ones, including the application's.

package replica

import (
	"reflect"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
)

// On such a host, public addresses are dialled only every slowRedial once an outage has lasted for fastRedialFor. Guesses.
const fastRedialFor, slowRedial = time.Minute, 30 * time.Second

// detectsBlackHoles reads the swarm's options by reflection, because it has no accessor for them. A version of libp2p that
// lacks the fields counts as detecting.
func detectsBlackHoles(h host.Host) bool {
	s, ok := h.Network().(*swarm.Swarm)
	if !ok {
		return false
	}
	detector := reflect.Indirect(reflect.ValueOf(s).Elem().FieldByName("bhd"))
	if detector.Kind() != reflect.Struct {
		return true
	}
	return slices.ContainsFunc([]string{"udp", "ipv6"}, func(name string) bool {
		counter := detector.FieldByName(name)
		return counter.Kind() != reflect.Pointer || !counter.IsNil()
	})
}

func mayBePublic(p peer.AddrInfo) bool {
	return slices.ContainsFunc(p.Addrs, func(a multiaddr.Multiaddr) bool { return !manet.IsPrivateAddr(a) })
}
