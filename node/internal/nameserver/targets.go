// This file selects the instances of an answer, in a time that does not depend on the size of the service.

package nameserver

import (
	"math/bits"
	"net/netip"

	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/node/internal/cache"
)

// Both limits are guesses.
const (
	cachedTargets = 256 // combinations of a service and a tag
	maxUncached   = 8   // instances; so few are cheap to read again, and would displace the large services
)

// targets are the distinct destinations of a service's healthy instances. They are not modified once they are built.
type targets struct {
	index      uint64 // of the service
	ipv4, ipv6 []netip.Addr
	endpoints  []*service.Instance // one for each host and port
}

func targetsOf(s *service.Service, tag string) targets {
	type endpoint struct {
		ip   netip.Addr
		host string
		port int
	}
	healthy := s.Healthy(tag)
	t := targets{index: s.Index, endpoints: make([]*service.Instance, 0, len(healthy))}
	ips, endpoints := map[netip.Addr]bool{}, map[endpoint]bool{}
	for _, in := range healthy {
		e := endpoint{host: in.Address, port: in.Port}
		if len(in.IPs) > 0 {
			e.ip, e.host = in.IPs[0], ""
		}
		if (e.ip.IsValid() || e.host != "") && !endpoints[e] {
			endpoints[e] = true
			t.endpoints = append(t.endpoints, in)
		}
		for _, ip := range in.IPs {
			switch {
			case ips[ip]:
			case ip.Is4():
				t.ipv4 = append(t.ipv4, ip)
			default:
				t.ipv6 = append(t.ipv6, ip)
			}
			ips[ip] = true
		}
	}
	return t
}

type selection struct{ service, tag string }

// targetCache keeps the targets of large services until they change. It is safe for concurrent use.
type targetCache struct {
	recent cache.LRU[selection, targets]
}

func newTargetCache() targetCache {
	return targetCache{cache.New[selection, targets](cachedTargets)}
}

func (c targetCache) of(s *service.Service, tag string) targets {
	if len(s.Healthy(tag)) <= maxUncached {
		return targetsOf(s, tag)
	}
	key := selection{s.Name, tag}
	t, ok := c.recent.Get(key)
	if !ok || t.index != s.Index {
		t = targetsOf(s, tag)
		c.recent.Add(key, t)
	}
	return t
}

// window returns up to n consecutive elements of all, which it treats as a ring. start is a fraction of 2^64, so the
// result changes little when an element comes or goes.
func window[T any](all []T, start uint64, n int) []T {
	first, _ := bits.Mul64(start, uint64(len(all)))
	chosen := make([]T, min(n, len(all)))
	copied := copy(chosen, all[first:])
	copy(chosen[copied:], all)
	return chosen
}
