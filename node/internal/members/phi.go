// This file keeps the recent suspicion levels.

package members

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/node/internal/feature"
)

const (
	// PhiEvery is the sampling interval of PhiHistory. It equals three default heartbeat intervals, the silence that
	// triggers suspicion.
	PhiEvery = 2100 * time.Millisecond
	// phiSamples is the number of samples kept per member, about one minute's worth.
	phiSamples = 30
)

// phiHistory holds the last minute of phi samples of neighbours and of suspected or dead members.
type phiHistory struct {
	mu   sync.Mutex
	all  map[peer.ID][]float64 // oldest first, at most phiSamples
	last map[peer.ID]int       // round of the newest sample
	n    int                   // number of rounds so far
}

// add records one round of samples. It drops members that have had no sample for a minute. Shorter gaps are filled with
// zeros, because a member that was not monitored was not suspected.
func (p *phiHistory) add(sample map[peer.ID]float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.all == nil {
		p.all, p.last = map[peer.ID][]float64{}, map[peer.ID]int{}
	}
	p.n++
	for id, phi := range sample {
		history := p.all[id]
		if len(history) > 0 {
			history = append(history, make([]float64, p.n-1-p.last[id])...)
		}
		history = append(history, phi)
		p.all[id], p.last[id] = slices.Clone(history[max(0, len(history)-phiSamples):]), p.n
	}
	for id, last := range p.last {
		if p.n-last >= phiSamples {
			delete(p.all, id)
			delete(p.last, id)
		}
	}
}

// of returns a copy of a member's samples up to the latest round, oldest first.
func (p *phiHistory) of(id peer.ID) []float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	history := p.all[id]
	if len(history) == 0 {
		return nil
	}
	history = append(slices.Clone(history), make([]float64, p.n-p.last[id])...)
	return history[max(0, len(history)-phiSamples):]
}

// samplePhi samples phi until ctx is done or the replica stops. Samples are aligned to multiples of PhiEvery on the wall
// clock, when an idle process wakes up for a heartbeat anyway.
func (o *Monitor) samplePhi(ctx context.Context) error {
	for {
		sample, err := o.Replica.Phis(ctx)
		if err != nil {
			return feature.IgnoreShutdown(err)
		}
		o.phis.add(sample)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(PhiEvery - time.Duration(time.Now().UnixNano())%PhiEvery):
		}
	}
}

// PhiHistory returns a member's samples, oldest first.
func (o *Monitor) PhiHistory(id peer.ID) []float64 { return o.phis.of(id) }
