package discovery

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	ma "github.com/multiformats/go-multiaddr"
)

const (
	maxRecords     = 1024 // guess: enough to sample from, and at most 1 MiB
	maxRecordAddrs = 8    // a node on two interfaces with TCP and QUIC, over IPv4 and IPv6
	maxAddrBytes   = 128  // a relayed address has two 40-byte ids
	sampleSize     = 16   // records per response; a lookup queries several nodes and needs 8 neighbours in total
)

var errForeignKey = errors.New("this DHT stores records only for its own rendezvous key")

// records is this node's provider store for the DHT, which lists the participants of the network. Unlike the DHT's own
// store it has a single key, is bounded, and returns a random sample, so that a hostile peer cannot fill it and the
// first nodes do not become hubs. It is safe for concurrent use.
type records struct {
	key  []byte
	self peer.ID

	mu     sync.Mutex
	byPeer map[peer.ID]record
}

type record struct {
	addrs   []ma.Multiaddr
	expires time.Time
}

func newRecords(self peer.ID, key []byte) *records {
	return &records{key: key, self: self, byPeer: make(map[peer.ID]record)}
}

// add stores or renews the record that p has sent about itself.
func (r *records) add(key []byte, p peer.AddrInfo) error {
	if !bytes.Equal(key, r.key) {
		return errForeignKey
	}
	if p.ID == r.self {
		return nil // a peer that queries this node already knows it
	}
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.byPeer[p.ID]; !known && len(r.byPeer) >= maxRecords {
		r.evict(now)
	}
	r.byPeer[p.ID] = record{addrs: fitting(boundAddrs(p.Addrs)), expires: now.Add(recordTTL)}
	return nil
}

// evict drops the expired records, or one at random if the store is still full.
func (r *records) evict(now time.Time) {
	victim, seen := peer.ID(""), 0
	for id, rec := range r.byPeer {
		if now.After(rec.expires) {
			delete(r.byPeer, id)
			continue
		}
		if seen++; rand.IntN(seen) == 0 {
			victim = id
		}
	}
	if len(r.byPeer) >= maxRecords {
		delete(r.byPeer, victim)
	}
}

// sample returns a random sample of the records.
func (r *records) sample(key []byte) []peer.AddrInfo {
	if !bytes.Equal(key, r.key) {
		return nil
	}
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	var sample []peer.AddrInfo
	seen := 0
	for id, rec := range r.byPeer {
		if now.After(rec.expires) {
			delete(r.byPeer, id)
			continue
		}
		seen++
		info := peer.AddrInfo{ID: id, Addrs: rec.addrs}
		if len(sample) < sampleSize {
			sample = append(sample, info)
		} else if i := rand.IntN(seen); i < sampleSize {
			sample[i] = info
		}
	}
	return sample
}
