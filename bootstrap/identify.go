// This file finds out which peers listen at an address that has no peer ID.

package bootstrap

import (
	"context"
	"crypto/rand"
	"errors"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/libp2p/go-libp2p/core/sec"
	ma "github.com/multiformats/go-multiaddr"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/discovery/conns"
)

// maxIdentifying is how many endpoints of one name are dialled at a time (guess).
const maxIdentifying = 16

// Identify finds the peers at addrs, the addresses of an entry without ID from ParseSeeds. It resolves names, tries every resulting
// address, and calls found for each peer that answers, which may be h itself, with the address that answered in front. The calls
// are concurrent, and Identify returns after the last one. It does not connect: see DialFound. If no
// peer answers, the error is a *DialError.
func Identify(ctx context.Context, h host.Host, addrs []ma.Multiaddr, found func(peer.AddrInfo)) error {
	started := time.Now()
	resolved := resolve(ctx, systemResolver(), peer.AddrInfo{Addrs: addrs})
	met, causes := visit(ctx, h, slices.Values(resolved.endpoints()), func(e endpoint) error {
		found(e.AddrInfo)
		return nil
	})
	if met > 0 {
		return nil
	}
	return resolved.unanswered(causes, time.Since(started))
}

// endpoint is one IP address and port of a name, with an address for each transport. Its ID is "" until it is known.
type endpoint struct {
	peer.AddrInfo
	key      string // the same in every lookup
	answered bool   // the ID is from a handshake at the first address
}

// endpoints groups the resolved addresses by IP address and port. Those from a dnsaddr record may come with a peer ID.
func (rs resolutions) endpoints() []endpoint {
	var all []endpoint
	at := map[string]int{}
	for _, full := range rs.dialable() {
		addr, id := peer.SplitAddr(full)
		key := hostPort(addr) + string(id)
		i, known := at[key]
		if !known {
			i, at[key] = len(all), len(all)
			all = append(all, endpoint{ID: id, key: key})
		}
		all[i].Addrs = append(all[i].Addrs, addr)
	}
	return all
}

// unanswered explains why none of the resolved addresses led to a peer.
func (rs resolutions) unanswered(causes dialCauses, waited time.Duration) *DialError {
	worst, reasons := rs.explainEach(causes, context.DeadlineExceeded, waited) // an address without a cause was not reached in time
	var errs []error
	for _, r := range rs {
		errs = append(errs, r.err)
	}
	for _, err := range causes {
		errs = append(errs, err)
	}
	return &DialError{Failures: reasons, Err: errors.Join(errs...), worst: worst}
}

// visit identifies the peers at endpoints concurrently, and calls meet with each. It returns how many calls succeeded, and the errors of
// the other endpoints.
func visit(ctx context.Context, h host.Host, endpoints iter.Seq[endpoint], meet func(endpoint) error) (met int, causes dialCauses) {
	var mu sync.Mutex
	var visits errgroup.Group
	visits.SetLimit(maxIdentifying)
	causes = dialCauses{}
	for e := range endpoints {
		if ctx.Err() != nil {
			break
		}
		visits.Go(func() error {
			var errs []error
			if e.ID == "" {
				e.AddrInfo, errs = identify(ctx, h, e.Addrs)
				e.answered = true
			}
			if e.ID != "" {
				errs = slices.Repeat([]error{meet(e)}, len(e.Addrs))
			}
			mu.Lock()
			defer mu.Unlock()
			if errs[0] == nil {
				met++
				return nil
			}
			for i, addr := range e.Addrs {
				causes.add(addr, errs[i])
			}
			return nil
		})
	}
	_ = visits.Wait() // the errors are in causes
	return met, causes
}

// identify dials the addresses of one endpoint concurrently. It returns the first peer that answers, with the address at which it did
// in front. If none does, the ID is "" and errs has the error of each address.
func identify(ctx context.Context, h host.Host, addrs []ma.Multiaddr) (info peer.AddrInfo, errs []error) {
	racing, cancel := context.WithCancel(ctx)
	defer cancel()
	listening, _ := h.Network().InterfaceListenAddresses() // after an error, the handshake reveals an own address
	ids, errs := make([]peer.ID, len(addrs)), make([]error, len(addrs))
	own := -1
	var dials sync.WaitGroup
	for i, addr := range addrs {
		if ma.Contains(listening, addr) { // TCP would connect the socket to itself
			own = i
			continue
		}
		dials.Go(func() {
			if ids[i], errs[i] = presentedID(racing, h, addr); errs[i] == nil {
				cancel()
			}
		})
	}
	dials.Wait()
	answered := slices.IndexFunc(ids, func(id peer.ID) bool { return id != "" })
	if answered < 0 && own >= 0 {
		answered, ids[own] = own, h.ID()
	}
	if answered < 0 {
		return peer.AddrInfo{Addrs: addrs}, errs
	}
	addrs = slices.Clone(addrs)
	addrs[0], addrs[answered] = addrs[answered], addrs[0]
	if info = (peer.AddrInfo{ID: ids[answered], Addrs: addrs}); info.ID == h.ID() && own < 0 {
		info.ID = lookBeyondSelf(ctx, h, info)
	}
	return info, nil
}

// presentedID returns the peer ID that the listener at addr presents in the security handshake. libp2p dials only known peers, so it
// dials a random ID and reads the actual one from the error. The dial goes through the swarm, so that the host's gater applies.
func presentedID(ctx context.Context, h host.Host, addr ma.Multiaddr) (peer.ID, error) {
	_, key, err := crypto.GenerateEd25519Key(rand.Reader)
	if err != nil {
		return "", err
	}
	random, err := peer.IDFromPublicKey(key)
	if err != nil {
		return "", err
	}
	h.Peerstore().AddAddr(random, addr, peerstore.TempAddrTTL)
	defer h.Peerstore().ClearAddrs(random)
	err = conns.Probe(ctx, h, random) // always fails, because no peer has the key
	if mismatch := (sec.ErrPeerIDMismatch{}); errors.As(err, &mismatch) {
		return mismatch.Actual, nil
	}
	return "", err
}
