// This file holds the bounded peerstore and the workarounds for libp2p's address leaks.

package hostopts

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/core/record"
	"github.com/libp2p/go-libp2p/p2p/host/peerstore/pstoremem"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/discovery/addrrank"
)

// Peerstore limits. Guesses, sized for a DHT of 1,000 nodes with about ten addresses each.
const (
	maxProtocols = 128 // per peer; a node has about 20, and up to one more for each topic
	maxPeerAddrs = 16
	maxAddrs     = 16 << 10 // in total; also the limit on signed records
)

// boundedPeerstore wraps libp2p's in-memory peerstore to bound it and to work around a leak. Up to at least go-libp2p v0.54,
// the addresses of a disconnected peer never expire, because pstoremem's peerAddrs.Update skips addresses that had the
// connected TTL.
//
// It evicts peers before the store fills up, because a full store rejects new addresses and the host could not dial them.
type boundedPeerstore struct {
	peerstore.Peerstore
	certified peerstore.CertifiedAddrBook    // the same store
	mu        *sync.Mutex                    // makes touch and the following update atomic
	expiring  *lru.Cache[peer.ID, time.Time] // last use of each peer with expiring addresses; the oldest is evicted
}

func newPeerstore() (peerstore.Peerstore, error) {
	ps, err := pstoremem.NewPeerstore(
		pstoremem.WithMaxProtocols(maxProtocols), pstoremem.WithMaxAddressesPerPeer(maxPeerAddrs),
		pstoremem.WithMaxAddresses(maxAddrs), pstoremem.WithMaxSignedPeerRecords(maxAddrs))
	if err != nil {
		return nil, fmt.Errorf("peer store: %w", err)
	}
	certified, ok := peerstore.GetCertifiedAddrBook(ps)
	if !ok {
		return nil, errors.Join(errors.New("peer store: signed peer records are not supported"), ps.Close())
	}
	const most = maxAddrs/maxPeerAddrs - 1 // one more could fill the store
	expiring, err := lru.NewWithEvict(most, func(p peer.ID, _ time.Time) {
		ps.UpdateAddrs(p, peerstore.TempAddrTTL, 0)
		ps.UpdateAddrs(p, peerstore.RecentlyConnectedAddrTTL, 0) // connected addresses are kept
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("peer store: %w", err), ps.Close())
	}
	return boundedPeerstore{ps, certified, new(sync.Mutex), expiring}, nil
}

// AddAddrs implements peerstore.AddrBook. It leaves out most of a peer's container bridges, because the wrapped store evicts arbitrary
// addresses at its limit.
func (k boundedPeerstore) AddAddrs(p peer.ID, addrs []multiaddr.Multiaddr, ttl time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if ttl < peerstore.ConnectedAddrTTL {
		k.touch(p)
	}
	k.Peerstore.AddAddrs(p, addrrank.Trim(addrs, maxPeerAddrs/2), ttl)
}

// SetProtocols implements peerstore.ProtoBook. The wrapped store would keep none of a list that exceeds its limit. This one keeps as
// many as fit, starting with those that a node may use.
func (k boundedPeerstore) SetProtocols(p peer.ID, protocols ...protocol.ID) error {
	if len(protocols) > maxProtocols {
		protocols = slices.Clone(protocols)
		slices.SortStableFunc(protocols, func(a, b protocol.ID) int { return protocolRank(a) - protocolRank(b) })
		protocols = protocols[:maxProtocols]
	}
	return k.Peerstore.SetProtocols(p, protocols...)
}

// protocolRank returns a smaller number for a protocol that is more important to a node.
func protocolRank(id protocol.ID) int {
	prefixes := []string{"/meshsub/", "/floodsub/", "/p2pnode/", "/ipfs/", "/libp2p/"}
	if i := slices.IndexFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(string(id), prefix) }); i >= 0 {
		return i
	}
	return len(prefixes)
}

// touch marks the addresses of p as used now, and removes the peers whose addresses have expired. The caller must hold mu.
func (k boundedPeerstore) touch(p peer.ID) {
	now := time.Now()
	for {
		first, at, some := k.expiring.GetOldest()
		if !some || now.Sub(at) <= peerstore.RecentlyConnectedAddrTTL {
			break
		}
		k.expiring.Remove(first)
	}
	k.expiring.Add(p, now)
}

// ConsumePeerRecord implements peerstore.CertifiedAddrBook.
func (k boundedPeerstore) ConsumePeerRecord(e *record.Envelope, ttl time.Duration) (accepted bool, err error) {
	return k.certified.ConsumePeerRecord(e, ttl)
}

// GetPeerRecord implements peerstore.CertifiedAddrBook.
func (k boundedPeerstore) GetPeerRecord(p peer.ID) *record.Envelope {
	return k.certified.GetPeerRecord(p)
}

// UpdateAddrs implements peerstore.AddrBook. When addresses lose the connected TTL, it reinserts all addresses of the peer
// so that they expire.
func (k boundedPeerstore) UpdateAddrs(p peer.ID, oldTTL, newTTL time.Duration) {
	if oldTTL < peerstore.ConnectedAddrTTL || newTTL == 0 || newTTL >= peerstore.ConnectedAddrTTL {
		k.mu.Lock()
		defer k.mu.Unlock()
		if k.expiring.Contains(p) { // this is how the DHT keeps the peers in its routing table
			k.touch(p)
		}
		k.Peerstore.UpdateAddrs(p, oldTTL, newTTL)
		return
	}
	addrs, signed := k.Addrs(p), k.GetPeerRecord(p)
	k.ClearAddrs(p)
	if signed != nil {
		_, _ = k.ConsumePeerRecord(signed, newTTL) // it was accepted before
	}
	k.AddAddrs(p, addrrank.Best(addrs, maxPeerAddrs), newTTL)
}
