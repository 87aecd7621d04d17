// This file runs the rounds of push-sum while a live member reports an estimated gauge.

package live

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/aggregate"
	"github.com/p2pnode/p2pnode/gossipstate/aggregate/internal/estimate"
)

// viewRounds is the number of rounds after which the members are read again, so that no mass is sent to a silent one for long.
const viewRounds = 4

func declares(gauges []aggregate.Gauge) bool {
	return slices.ContainsFunc(gauges, func(g aggregate.Gauge) bool { return g.Estimated })
}

// estimate runs push-sum whenever it is needed. It sets no timer while no entry declares an estimated gauge.
func (a *Aggregator) estimate(ctx context.Context) error {
	if err := a.await(ctx); err != nil {
		return err
	}
	for {
		var again <-chan time.Time
		if a.anyDeclaration() {
			if err := a.runRounds(ctx); err != nil {
				return err
			}
			again = time.After(viewRounds * estimate.RoundInterval) // a dead reporter may return without changing its entry
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-a.namesChanged:
		case <-again:
		}
	}
}

// anyDeclaration reports whether any member, live or not, has published an estimated gauge.
func (a *Aggregator) anyDeclaration() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, e := range a.entries {
		if declares(e.gauges) {
			return true
		}
	}
	return false
}

// estimatedNames returns the names to estimate. If members have concurrently declared too many, all nodes choose the same ones.
func (v view) estimatedNames() []string {
	names := slices.Sorted(maps.Keys(v.names(true)))
	return names[:min(len(names), estimate.MaxEstimated)]
}

// runRounds takes part in push-sum until no live member reports an estimated gauge.
func (a *Aggregator) runRounds(ctx context.Context) error {
	var links *links
	ticker := time.NewTicker(estimate.RoundInterval)
	defer ticker.Stop()
	for {
		v, err := a.view(ctx)
		if err != nil {
			return err
		}
		names := v.estimatedNames()
		if len(names) == 0 || a.replica.OpenedByMember() || !a.replica.Contributes(a.self, aggregate.Key) {
			return nil
		}
		if links == nil {
			links = openLinks(a)
			defer a.forgetEstimates()
			defer links.close()
		}
		for range viewRounds {
			links.update(ctx, v.alive)
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-ticker.C:
			}
			if m := a.tick(names); !links.send(m) {
				a.unsent(m)
			}
		}
	}
}

func (a *Aggregator) tick(names []string) estimate.Message {
	a.mu.Lock()
	defer a.mu.Unlock()
	values := slices.DeleteFunc(slices.Clone(a.own), func(g aggregate.Gauge) bool { return !g.Estimated || !slices.Contains(names, g.Name) })
	return a.sum.Tick(time.Now(), values)
}

func (a *Aggregator) unsent(m estimate.Message) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sum.Return(m)
}

// receive decodes and adds a peer's message.
func (a *Aggregator) receive(encoded []byte) error {
	m, err := estimate.DecodeMessage(encoded)
	if err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.sum.Receive(time.Now(), m)
}

func (a *Aggregator) forgetEstimates() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sum = estimate.PushSum{}
}
