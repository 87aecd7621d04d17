package replica

import (
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"github.com/libp2p/go-libp2p/core/peer"
)

const (
	forgeryKept = 10 * time.Minute // after a peer's last forged beat, all are forgiven. Guess
	maxForgers  = 256              // that are remembered: new names cost nothing, so more would not help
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
	n := i.forgedBy(p)
	return -n * n
}

// forged notes a forged beat of p; a nil Inspector does not.
func (i *Inspector) forged(p peer.ID) {
	if i == nil {
		return
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.forgers == nil {
		i.forgers, _ = simplelru.NewLRU[peer.ID, forgeries](maxForgers, nil) // fails only for a size below 1
	}
	i.forgers.Add(p, forgeries{i.forgedBy(p) + 1, time.Now()})
}

func (i *Inspector) forgedBy(p peer.ID) float64 {
	if i.forgers == nil {
		return 0
	}
	if f, known := i.forgers.Peek(p); known && time.Since(f.last) < forgeryKept {
		return f.n
	}
	return 0
}
