package main

// This file measures user events and queries.

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	samples      = 20                     // events or queries whose median is reported
	sampleGap    = 500 * time.Millisecond // between two of them, so that each finds the network idle
	sampleWait   = 10 * time.Second       // for one of them to complete
	streamDrain  = 30 * time.Second       // the stream ends when nothing has arrived for this long
	payloadBytes = 100
	maxSends     = 256 // in flight at one time
)

// messenger is a member that has user events and queries.
type messenger interface {
	// listen calls got with the number of each event that the node delivers from now on, until ctx ends.
	listen(ctx context.Context, got func(number int)) error
	// send broadcasts the event with that number.
	send(ctx context.Context, number int) error
	// ask queries all members, and returns how many have answered when want have or ctx ends.
	ask(ctx context.Context, want int) (int, error)
}

// deliveries records which nodes have delivered which events. It is safe for concurrent use.
type deliveries struct {
	mu     sync.Mutex
	nodes  map[int]map[int]bool // by event
	last   map[int]time.Time    // by event: when the latest node first delivered it
	total  int
	latest time.Time
}

func newDeliveries() *deliveries {
	return &deliveries{nodes: map[int]map[int]bool{}, last: map[int]time.Time{}}
}

func (d *deliveries) add(node, number int, at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.nodes[number] == nil {
		d.nodes[number] = map[int]bool{}
	}
	if !d.nodes[number][node] {
		d.nodes[number][node], d.last[number], d.latest = true, at, at
		d.total++
	}
}

// of returns how many nodes have delivered an event, and when the last of them did.
func (d *deliveries) of(number int) (nodes int, last time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.nodes[number]), d.last[number]
}

// all returns the number of deliveries without duplicates, and the time of the latest.
func (d *deliveries) all() (total int, latest time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.total, d.latest
}

// listenAll subscribes at every node, once the cluster has settled.
func listenAll(ctx context.Context, s *session, cl *cluster) (*deliveries, error) {
	d := newDeliveries()
	for i, m := range cl.members {
		if err := m.(messenger).listen(ctx, func(number int) { d.add(i, number, time.Now()) }); err != nil {
			return nil, err
		}
	}
	return d, pause(ctx, s.recovery)
}

func eventMeasure() measure {
	return measure{name: "event", nodes: 32, messages: true, run: timeEvents,
		what: fmt.Sprintf("%d events of %d B from random nodes, each timed until the last node delivers it", samples, payloadBytes)}
}

func timeEvents(ctx context.Context, s *session, cl *cluster) ([]figure, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	d, err := listenAll(ctx, s, cl)
	if err != nil {
		return nil, err
	}
	rng := s.choose("event")
	var times []float64
	for number := range samples {
		sent := time.Now()
		if err := cl.members[rng.IntN(len(cl.members))].(messenger).send(ctx, number); err != nil {
			return nil, err
		}
		for time.Since(sent) < sampleWait {
			if err := pause(ctx, sampleGap); err != nil {
				return nil, err
			}
			if nodes, last := d.of(number); nodes == len(cl.members) {
				times = append(times, last.Sub(sent).Seconds())
				break
			}
		}
	}
	return sampleFigures(times), nil
}

// sampleFigures summarizes the times of the samples that completed.
func sampleFigures(times []float64) []figure {
	return append(timeFigures(times), figure{name: "incomplete", value: float64(samples - len(times))})
}

// timeFigures summarizes times in seconds.
func timeFigures(times []float64) []figure {
	return []figure{
		{name: "median", value: quantile(times, 0.5), unit: "s", digits: 3, ratio: true},
		{name: "slowest", value: quantile(times, 1), unit: "s", digits: 3, ratio: true},
	}
}

func streamMeasure(o options) measure {
	return measure{name: "stream", nodes: 32, messages: true, needs: needsBreaker, run: stream,
		what: fmt.Sprintf("%d events of %d B from one node at %d a second, while %v %% of all packets are dropped",
			o.events, payloadBytes, o.rate, o.loss)}
}

func stream(ctx context.Context, s *session, cl *cluster) ([]figure, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	d, err := listenAll(ctx, s, cl)
	if err != nil {
		return nil, err
	}
	if err := cl.net.(breaker).lose(s.loss); err != nil {
		return nil, err
	}
	var sends errgroup.Group
	sends.SetLimit(maxSends)
	began := time.Now()
	for number := 0; number < s.events && err == nil; number++ {
		err = pause(ctx, time.Until(began.Add(time.Duration(number)*time.Second/time.Duration(s.rate))))
		sends.Go(func() error { return cl.members[0].(messenger).send(ctx, number) })
	}
	if err := errors.Join(err, sends.Wait()); err != nil {
		return nil, err
	}
	sent, want := time.Now(), s.events*len(cl.members)
	total, latest := d.all()
	for total < want && min(time.Since(latest), time.Since(sent)) < streamDrain {
		if err := pause(ctx, sampleGap); err != nil {
			return nil, err
		}
		total, latest = d.all()
	}
	return []figure{
		{name: "missing deliveries", value: float64(want - total)},
		{name: "expected", value: float64(want)},
		{name: "sent in", value: sent.Sub(began).Seconds(), unit: "s", digits: 1},
		{name: "last delivery after", value: latest.Sub(began).Seconds(), unit: "s", digits: 1},
	}, nil
}

func queryMeasure() measure {
	return measure{name: "query", nodes: 32, messages: true, run: timeQueries,
		what: fmt.Sprintf("%d queries from random nodes, each timed until all nodes have answered", samples)}
}

func timeQueries(ctx context.Context, s *session, cl *cluster) ([]figure, error) {
	if err := pause(ctx, s.recovery); err != nil {
		return nil, err
	}
	rng := s.choose("query")
	var times []float64
	for range samples {
		asking, cancel := context.WithTimeout(ctx, sampleWait)
		began := time.Now()
		answers, err := cl.members[rng.IntN(len(cl.members))].(messenger).ask(asking, len(cl.members))
		cancel()
		if answers == len(cl.members) {
			times = append(times, time.Since(began).Seconds())
		}
		if err := errors.Join(err, pause(ctx, sampleGap)); err != nil {
			return nil, err
		}
	}
	return sampleFigures(times), nil
}
