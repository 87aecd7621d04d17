// This file holds Inspector, which limits the pubsub messages of new owners and scores peers that forge beats.

package replica

import (
	"errors"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// newOwnerRumors is how many messages per second are accepted that new owners wrote or forwarded. Each needs two signature checks,
	// about 0.15 ms together, so they use at most a sixteenth of one core and do not delay the rumors of established owners. Guess.
	newOwnerRumors = 400
	newOwnerBurst  = 2 * newOwnerRumors
	peerFraction   = 8 // one peer may use an eighth of that

	// joinBurst is how many RPCs with subscriptions or grafts a peer may send at once: enough to join every topic twice. They have their
	// own limit, because gossipsub does not repeat them if they are dropped.
	joinBurst = 4 * wire.MaxTopics
)

// Inspector keeps new owners from filling the pubsub queues that also carry the rumors of established owners. Pass it to both pubsub
// and the replica:
//
//	inspector := new(replica.Inspector)
//	ps, err := pubsub.NewGossipSub(ctx, host, pubsub.WithAppSpecificRpcInspector(inspector.Inspect))
//	cfg.Inspector = inspector
//
// An owner is new until it has been seen alive for half of this node's uptime, or for an hour. Messages of new owners are rate limited,
// and those of owners that would not be admitted now are dropped. Anti-entropy later delivers any dropped state that is needed. Pubsub
// topics that do not begin with /p2pnode/ belong to the application, and are not limited. The zero value accepts every message until a
// Replica uses it. An Inspector is safe for concurrent use.
type Inspector struct {
	established establishedPeers

	mu      sync.Mutex
	total   *rate.Limiter // shared by all peers; created on first use
	peers   peerLimiters  // for messages, and for RPCs that hold only gossip
	joins   peerLimiters  // for RPCs with subscriptions or grafts
	dropped uint64
	forgers forgeryCache // created on first use; see Score
}

// forgeryCache hides the generic type of an LRU cache, whose methods every importing package would otherwise compile again.
type forgeryCache interface {
	Add(peer.ID, forgeries) bool
	Peek(peer.ID) (forgeries, bool)
}

var errRateLimited = errors.New("too many messages from new owners")

// Inspect removes the messages from rpc that exceed the limits. It returns an error if rpc has only control messages and exceeds the
// limits itself. Pubsub calls it.
func (i *Inspector) Inspect(from peer.ID, rpc *pubsub.RPC) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	now := time.Now()
	established := i.established.has(from)
	if !established && len(rpc.Publish) == 0 && !onlyAppTopics(rpc) { // only subscriptions and control messages
		if joins := len(rpc.Subscriptions)+len(rpc.GetControl().GetGraft()) > 0; !joins && !i.admit(from, now) {
			return errRateLimited
		} else if joins && !i.joins.allow(from, joinBurst, now) {
			i.dropped++
			return errRateLimited
		}
	}
	kept := rpc.Publish[:0]
	for _, m := range rpc.Publish {
		switch author := peer.ID(m.GetFrom()); {
		case isAppTopic(m.GetTopic()):
			kept = append(kept, m)
		case i.established.rejects(author):
			i.dropped++
		case established && i.established.has(author) || i.admit(from, now):
			kept = append(kept, m)
		}
	}
	rpc.Publish = kept
	return nil
}

// admit reports whether one more message from a peer is within both limits, and counts it as dropped if not.
func (i *Inspector) admit(from peer.ID, now time.Time) bool {
	if i.peers.allow(from, newOwnerBurst/peerFraction, now) && i.allowTotal(now) {
		return true
	}
	i.dropped++
	return false
}

// allowTotal charges one message to the limit that all peers share.
func (i *Inspector) allowTotal(now time.Time) bool {
	if i.total == nil {
		i.total = rate.NewLimiter(newOwnerRumors, newOwnerBurst)
	}
	return i.total.AllowN(now, 1)
}

// peerLimiters holds a rate limiter for each peer that has recently used some of its burst. The zero value is empty.
type peerLimiters map[peer.ID]*rate.Limiter

// allow charges one message to the limit of p.
func (ls *peerLimiters) allow(p peer.ID, burst int, now time.Time) bool {
	if *ls == nil {
		*ls = peerLimiters{}
	}
	if (*ls)[p] == nil {
		maps.DeleteFunc(*ls, func(_ peer.ID, l *rate.Limiter) bool { return l.TokensAt(now) >= float64(burst) })
		(*ls)[p] = rate.NewLimiter(newOwnerRumors/peerFraction, burst)
	}
	return (*ls)[p].AllowN(now, 1)
}

// isAppTopic reports whether a pubsub topic is one of the application's own.
func isAppTopic(topic string) bool { return topic != "" && !strings.HasPrefix(topic, "/p2pnode/") }

// onlyAppTopics reports whether rpc subscribes to or grafts topics of the application, and no others.
func onlyAppTopics(rpc *pubsub.RPC) bool {
	for _, sub := range rpc.Subscriptions {
		if !isAppTopic(sub.GetTopicid()) {
			return false
		}
	}
	control := rpc.GetControl()
	for _, graft := range control.GetGraft() {
		if !isAppTopic(graft.GetTopicID()) {
			return false
		}
	}
	return len(rpc.Subscriptions)+len(control.GetGraft()) > 0 && len(control.GetIhave())+len(control.GetIwant())+len(control.GetIdontwant()) == 0
}

// droppedCount returns how many messages have been dropped. i may be nil.
func (i *Inspector) droppedCount() uint64 {
	if i == nil {
		return 0
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.dropped
}

// establishedPeers returns the set that the replica must keep up to date. If i is nil, it returns a new one.
func (i *Inspector) establishedPeers() *establishedPeers {
	if i == nil {
		return new(establishedPeers)
	}
	return &i.established
}

const (
	forgeryTTL = 10 * time.Minute // a peer's count is reset this long after its last forged beat. Guess
	maxForgers = 256              // new identities are free, so remembering more would not help
)

// forgeries counts the beats that a peer sent under its own anchor but that are not part of its chain.
type forgeries struct {
	n    float64
	last time.Time
}

// Score is a [pubsub.PeerScoreParams.AppSpecificScore] function. It returns minus the square of the number of its own beats that p has
// forged, or 0 if p has forged none for ten minutes. Relayed beats do not count, because p may hold a different digest of their owner.
func (i *Inspector) Score(p peer.ID) float64 {
	i.mu.Lock()
	defer i.mu.Unlock()
	n := i.forgeryCount(p)
	return -n * n
}

// noteForgery records that p has forged a beat. i may be nil.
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
