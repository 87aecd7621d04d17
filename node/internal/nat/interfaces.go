// This file holds the tracking of the machine's IP addresses.

package nat

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
)

const (
	// interfacesTTL is how long the list of interface addresses is cached. The host asks for its addresses every 5 s and on
	// demand.
	interfacesTTL = 2 * time.Second
	// addedTTL is how long an address counts as new. After that the host either knows it or omits it deliberately, because
	// the host's own list of interfaces is at most a minute old.
	addedTTL = 2 * time.Minute
	// removedTTL is how long the host may still report a removed address. Peers have observed it on connections that
	// used it (guess).
	removedTTL = time.Hour
)

// Interfaces tracks the machine's IP addresses. libp2p reads them only once a minute, which is too slow to advertise a new
// address promptly. It is safe for concurrent use.
type Interfaces struct {
	list func() ([]multiaddr.Multiaddr, error)

	mu       sync.Mutex
	listedAt time.Time             // zero before the first refresh
	current  []multiaddr.Multiaddr // without ports; excludes IPv6 link-local addresses, as libp2p does
	added    map[string]time.Time  // recently added addresses
	removed  map[string]time.Time  // recently removed addresses
}

// NewInterfaces returns a tracker that reads the addresses with list, which is normally manet.InterfaceMultiaddrs.
func NewInterfaces(list func() ([]multiaddr.Multiaddr, error)) *Interfaces {
	return &Interfaces{list: list, added: map[string]time.Time{}, removed: map[string]time.Time{}}
}

// Amend corrects the addresses that the host found as of time at. It removes those that the machine no longer has, and adds
// new ones that the host listens on.
func (f *Interfaces) Amend(found, listening []multiaddr.Multiaddr, at time.Time) []multiaddr.Multiaddr {
	f.mu.Lock()
	defer f.mu.Unlock()
	if at.Sub(f.listedAt) >= interfacesTTL {
		f.refresh(at)
	}
	amended := slices.DeleteFunc(slices.Clone(found), func(addr multiaddr.Multiaddr) bool { return has(f.removed, addr) })
	if len(f.added) == 0 {
		return amended
	}
	present, err := manet.ResolveUnspecifiedAddresses(listening, f.current)
	if err != nil {
		return amended // the host listens on none of the new addresses
	}
	for _, addr := range present {
		if has(f.added, addr) && !slices.ContainsFunc(amended, addr.Equal) {
			amended = append(amended, addr)
		}
	}
	return amended
}

// Own reports whether addr starts with an IP address of this machine.
func (f *Interfaces) Own(addr multiaddr.Multiaddr, at time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if at.Sub(f.listedAt) >= interfacesTTL {
		f.refresh(at)
	}
	return len(addr) > 0 && slices.ContainsFunc(f.current, addr[:1].Equal)
}

// Changes reads the interfaces now, and returns the IP addresses that the machine has recently gained and lost.
func (f *Interfaces) Changes(at time.Time) (added, removed map[string]time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.refresh(at)
	return maps.Clone(f.added), maps.Clone(f.removed)
}

// has reports whether the IP address of addr is in ips.
func has(ips map[string]time.Time, addr multiaddr.Multiaddr) bool {
	if len(addr) == 0 {
		return false
	}
	_, found := ips[addr[:1].String()]
	return found
}

// refresh rereads the interfaces. If that fails, the previous addresses are kept.
func (f *Interfaces) refresh(at time.Time) {
	first := f.listedAt.IsZero()
	f.listedAt = at
	now, err := f.list()
	if err != nil {
		return
	}
	now = slices.DeleteFunc(now, manet.IsIP6LinkLocal)
	if !first {
		for _, addr := range missing(f.current, now) {
			f.removed[addr.String()] = at
			delete(f.added, addr.String())
		}
		for _, addr := range missing(now, f.current) {
			f.added[addr.String()] = at
			delete(f.removed, addr.String())
		}
	}
	f.current = now
	maps.DeleteFunc(f.added, func(_ string, since time.Time) bool { return at.Sub(since) >= addedTTL })
	maps.DeleteFunc(f.removed, func(_ string, since time.Time) bool { return at.Sub(since) >= removedTTL })
}

// missing returns the elements of these that are not in those.
func missing(these, those []multiaddr.Multiaddr) (only []multiaddr.Multiaddr) {
	for _, addr := range these {
		if !slices.ContainsFunc(those, addr.Equal) {
			only = append(only, addr)
		}
	}
	return only
}
