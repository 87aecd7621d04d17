package main

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/p2pnode/p2pnode/testnet/compare/event"
)

// idleMeasure measures the resource usage of idle nodes.
func idleMeasure(o options) measure {
	return measure{name: "idle", nodes: 128, needs: needsMeter, idle: true,
		what: fmt.Sprintf("for %v, %v after the start; bytes sent are those of each node's interface, with Ethernet's headers",
			o.idle, o.idleSettle),
		run: idle}
}

// sample is a node's cumulative resource usage.
type sample struct {
	usage
	sent traffic
}

func (cl *cluster) samples() ([]sample, error) {
	out := make([]sample, len(cl.members))
	for i, m := range cl.members {
		var err error
		if out[i].usage, err = processUsage(m.process().Pid); err != nil {
			return nil, err
		}
		if out[i].sent, err = cl.net.(meter).sent(i); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// costs holds the resource usage of each node, by index.
type costs struct {
	bytes, packets []float64 // sent per second
	cpu            []float64 // percent of a core
	rss            []float64 // MiB, at the end
}

// costs measures the nodes' resource usage over d.
func (cl *cluster) costs(ctx context.Context, d time.Duration) (c costs, err error) {
	before, err := cl.samples()
	if err != nil {
		return c, err
	}
	began := time.Now()
	if err := pause(ctx, d); err != nil {
		return c, err
	}
	after, err := cl.samples()
	if err != nil {
		return c, err
	}
	took := time.Since(began).Seconds()
	for i := range after {
		c.bytes = append(c.bytes, float64(after[i].sent.bytes-before[i].sent.bytes)/took)
		c.packets = append(c.packets, float64(after[i].sent.packets-before[i].sent.packets)/took)
		c.cpu = append(c.cpu, 100*(after[i].cpu-before[i].cpu).Seconds()/took)
		c.rss = append(c.rss, float64(after[i].rss)/(1<<20))
	}
	return c, nil
}

func idle(ctx context.Context, s *session, cl *cluster) ([]figure, error) {
	if err := pause(ctx, s.idleSettle); err != nil {
		return nil, err
	}
	began := time.Now()
	used, err := cl.costs(ctx, s.idle)
	if err != nil {
		return nil, err
	}
	if err := cl.whole(ctx); err != nil {
		return nil, fmt.Errorf("after the measure: %w", err)
	}
	var peers, private []float64
	for _, m := range cl.members {
		n, err := m.peers(ctx)
		if err != nil {
			return nil, err
		}
		bytes, err := privateBytes(m.process().Pid)
		if err != nil {
			return nil, err
		}
		peers, private = append(peers, n), append(private, float64(bytes)/(1<<20))
	}
	if cl.c.name == reference {
		s.degree = int(math.Round(mean(peers)))
	}
	return []figure{
		{name: "sent", value: mean(used.bytes), unit: "B/s", ratio: true},
		{name: "sent, max", value: quantile(used.bytes, 1), unit: "B/s", ratio: true},
		{name: "packets", value: mean(used.packets), unit: "/s", digits: 1},
		{name: "cpu", value: mean(used.cpu), unit: "% of a core", digits: 3, ratio: true},
		{name: "rss", value: mean(used.rss), unit: "MiB", ratio: true},
		{name: "private", value: mean(private), unit: "MiB", digits: 1, ratio: true},
		{name: "connections", value: mean(peers), digits: 1},
		{name: "deaths", value: float64(judge(cl.log.since(began, event.Dead), nil).healthyPairs)},
	}, nil
}
