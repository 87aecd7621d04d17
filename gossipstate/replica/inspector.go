package replica

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/time/rate"
)

const (
	// newOwnerRumors is how many messages a second are looked at that newcomers wrote or sent, newcomerBurst at one time. Two
	// signatures are checked for each, some 0.15 ms: so they take a sixteenth of one core at most. Guess.
	newOwnerRumors = 400
	newOwnerBurst  = 2 * newOwnerRumors
	peerFraction   = 8 // one peer may use an eighth of that
)

// Inspector keeps newcomers from filling the queues in which the rumors of old friends wait too. Pubsub must be made with it:
//
//	inspector := new(replica.Inspector)
//	ps, err := pubsub.NewGossipSub(ctx, host, pubsub.WithAppSpecificRpcInspector(inspector.Inspect))
//	cfg.Inspector = inspector
//
// A newcomer is who was known to live for less than half of this node's time. What owners say who would not be taken in now is left
// out altogether. All that is left out comes by anti-entropy, if it is worth anything. The zero value lets all pass until a Replica has
// it. It is safe for concurrent use.
type Inspector struct {
	established establishedPeers

	mu      sync.Mutex
	total   *rate.Limiter             // what all of them together may still send; nil at first
	peers   map[peer.ID]*rate.Limiter // of each peer that sent something of theirs
	dropped uint64
	forgers *simplelru.LRU[peer.ID, forgeries] // nil at first: see Score
}

var errRateLimited = errors.New("too many messages of newcomers")

// Inspect takes from rpc the messages that are too many, and refuses it when it has nothing else to say. It is called by pubsub.
func (i *Inspector) Inspect(from peer.ID, rpc *pubsub.RPC) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	now := time.Now()
	friend := i.established.has(from)
	if !friend && len(rpc.Publish) == 0 { // it says something about topics and meshes
		// Gossipsub says once in a connection which topics it is on, and into which meshes it goes.
		joins := len(rpc.Subscriptions)+len(rpc.GetControl().GetGraft()) > 0
		if !i.allowPeer(from, now) || !joins && !i.allowTotal(now) {
			i.dropped++
			return errRateLimited
		}
	}
	kept := rpc.Publish[:0]
	for _, m := range rpc.Publish {
		switch author := peer.ID(m.GetFrom()); {
		case i.established.rejects(author):
			i.dropped++
		case friend && i.established.has(author) || i.admit(from, now):
			kept = append(kept, m)
		}
	}
	rpc.Publish = kept
	return nil
}

// admit takes what one message costs; false when there is nothing left of it.
func (i *Inspector) admit(from peer.ID, now time.Time) bool {
	if i.allowPeer(from, now) && i.allowTotal(now) {
		return true
	}
	i.dropped++
	return false
}

// allowPeer takes a message from what one peer may still send of newcomers, ofAll from what all together may.
func (i *Inspector) allowPeer(from peer.ID, now time.Time) bool {
	part := i.peers[from]
	if part == nil {
		i.pruneLimiters(now)
		part = rate.NewLimiter(newOwnerRumors/peerFraction, newOwnerBurst/peerFraction)
		if i.peers == nil {
			i.peers = map[peer.ID]*rate.Limiter{}
		}
		i.peers[from] = part
	}
	return part.AllowN(now, 1)
}

func (i *Inspector) allowTotal(now time.Time) bool {
	if i.total == nil {
		i.total = rate.NewLimiter(newOwnerRumors, newOwnerBurst)
	}
	return i.total.AllowN(now, 1)
}

// pruneLimiters drops the peers that have all their part again.
func (i *Inspector) pruneLimiters(now time.Time) {
	for p, part := range i.peers {
		if part.TokensAt(now) >= newOwnerBurst/peerFraction {
			delete(i.peers, p)
		}
	}
}

// droppedCount is how many messages were dropped so far; 0 of a nil Inspector.
func (i *Inspector) droppedCount() uint64 {
	if i == nil {
		return 0
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.dropped
}

// establishedPeers are the friends that i asks for; a nil Inspector asks for none.
func (i *Inspector) establishedPeers() *establishedPeers {
	if i == nil {
		return new(establishedPeers)
	}
	return &i.established
}

const (
	forgeryTTL = 10 * time.Minute // after a peer's last forged beat, all are forgiven. Guess
	maxForgers = 256              // that are remembered: new names cost nothing, so more would not help
)

// forgeries are the beats that a peer sent under its own anchor though they are not of its chain.
type forgeries struct {
	n    float64
	last time.Time
}

// Score is for [pubsub.PeerScoreParams.AppSpecificScore]: minus the square of the beats of its own that p has forged, 0 once it has
// not done so for ten minutes. Beats that it relays count nothing: it may hold another digest of their owner than this node.
func (i *Inspector) Score(p peer.ID) float64 {
	i.mu.Lock()
	defer i.mu.Unlock()
	n := i.forgeryCount(p)
	return -n * n
}

// noteForgery notes a forged beat of p; a nil Inspector does not.
func (i *Inspector) noteForgery(p peer.ID) {
	if i == nil {
		return
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.forgers == nil {
		i.forgers, _ = simplelru.NewLRU[peer.ID, forgeries](maxForgers, nil) // fails only for a size below 1
	}
	i.forgers.Add(p, forgeries{i.forgeryCount(p) + 1, time.Now()})
}

func (i *Inspector) forgeryCount(p peer.ID) float64 {
	if i.forgers == nil {
		return 0
	}
	if f, known := i.forgers.Peek(p); known && time.Since(f.last) < forgeryTTL {
		return f.n
	}
	return 0
}
