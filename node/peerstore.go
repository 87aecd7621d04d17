package node

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/libp2p/go-libp2p/core/record"
	"github.com/libp2p/go-libp2p/p2p/host/peerstore/pstoremem"
	"github.com/multiformats/go-multiaddr"
)

// What is remembered of peers that are not connected. Guesses: a DHT of a thousand nodes with some ten addresses each.
const (
	maxProtocols = 64 // of one peer; a node has some 20
	maxPeerAddrs = 16
	maxAddrs     = 16 << 10 // of all peers; as many signed records
)

// knownPeers is libp2p's peer store in memory, bounded, and without its leak: up to go-libp2p v0.51 at least, the addresses of
// who disconnects are never let go. They come to be expired in pstoremem's peerAddrs.Update, which leaves out what was connected.
//
// There is always room in it: a full one takes no more addresses, and a host can't dial whose addresses it did not take.
type knownPeers struct {
	peerstore.Peerstore
	certified peerstore.CertifiedAddrBook    // of the same
	wanted    *sync.Mutex                    // until addresses that are wanted are there
	expiring  *lru.Cache[peer.ID, time.Time] // when peers with addresses that expire were wanted last; the first of them makes room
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
		ps.UpdateAddrs(p, peerstore.RecentlyConnectedAddrTTL, 0) // those of a connection stay
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("peer store: %w", err), ps.Close())
	}
	return knownPeers{ps, certified, new(sync.Mutex), expiring}, nil
}

// AddAddrs implements peerstore.AddrBook.
func (k knownPeers) AddAddrs(p peer.ID, addrs []multiaddr.Multiaddr, ttl time.Duration) {
	k.wanted.Lock()
	defer k.wanted.Unlock()
	if ttl < peerstore.ConnectedAddrTTL {
		k.want(p)
	}
	k.Peerstore.AddAddrs(p, addrs, ttl)
}

// want notes, under the lock, that addresses of p are wanted now. Those that nobody has wanted for as long as they last have expired.
func (k knownPeers) want(p peer.ID) {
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
func (k knownPeers) ConsumePeerRecord(e *record.Envelope, ttl time.Duration) (accepted bool, err error) {
	return k.certified.ConsumePeerRecord(e, ttl)
}

// GetPeerRecord implements peerstore.CertifiedAddrBook.
func (k knownPeers) GetPeerRecord(p peer.ID) *record.Envelope { return k.certified.GetPeerRecord(p) }

// UpdateAddrs implements peerstore.AddrBook. Addresses that stop being those of a connection are put in anew, with all others of
// the peer, so that they expire.
func (k knownPeers) UpdateAddrs(p peer.ID, oldTTL, newTTL time.Duration) {
	if oldTTL < peerstore.ConnectedAddrTTL || newTTL == 0 || newTTL >= peerstore.ConnectedAddrTTL {
		k.wanted.Lock()
		defer k.wanted.Unlock()
		if k.expiring.Contains(p) { // the DHT has the peers of its table stay so
			k.want(p)
		}
		k.Peerstore.UpdateAddrs(p, oldTTL, newTTL)
		return
	}
	addrs, signed := k.Addrs(p), k.GetPeerRecord(p)
	k.ClearAddrs(p)
	k.AddAddrs(p, addrs, newTTL)
	if signed != nil {
		_, _ = k.ConsumePeerRecord(signed, newTTL) // it was taken before
	}
}

// hostForPubsub is a host as gossipsub may see it. Beside what it needs, gossipsub writes everybody's addresses into a second book,
// without bounds and with the same leak; it is for peer exchange, which is not used here.
type hostForPubsub struct{ host.Host }

// EventBus implements host.Host.
func (h hostForPubsub) EventBus() event.Bus { return busForPubsub{h.Host.EventBus()} }

type busForPubsub struct{ event.Bus }

// Subscribe implements event.Bus. The book alone is written by who hears of connections, too: he is not told who identified himself.
func (b busForPubsub) Subscribe(types any, opts ...event.SubscriptionOpt) (event.Subscription, error) {
	several, _ := types.([]any)
	if slices.ContainsFunc(several, isOf[event.EvtPeerConnectednessChanged]) {
		types = slices.DeleteFunc(slices.Clone(several), isOf[event.EvtPeerIdentificationCompleted])
	}
	return b.Bus.Subscribe(types, opts...)
}

// isOf says whether t names events of type E to a bus.
func isOf[E any](t any) bool {
	_, is := t.(*E)
	return is
}
