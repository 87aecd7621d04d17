package api

// This file measures the round trips in the list of peers. The node's own estimate can be hours old, because an idle node sends no
// pings. Here too, a peer is pinged only when the list is requested.

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/node"
)

// These values are guesses.
const (
	rttRefresh = 2 * time.Second         // age after which a request repeats a measurement in the background
	rttMaxAge  = 15 * time.Second        // age after which a measurement is not reported
	rttWait    = 2500 * time.Millisecond // how long a request waits for peers without a measurement
	maxPings   = 64                      // under way at once
)

// roundTrips holds the latest measurement of each peer. The zero value is ready for use.
type roundTrips struct {
	mu     sync.Mutex
	latest map[peer.ID]roundTrip
	pings  map[peer.ID]bool // under way, or waiting for a slot
	slots  chan struct{}    // one element for each ping under way
}

type roundTrip struct {
	rtt time.Duration // 0 if the peer did not answer
	at  time.Time
}

// begin reports whether the caller must ping id and then call end, and whether id has no recent measurement.
func (r *roundTrips) begin(id peer.ID, now time.Time) (due, unknown bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.latest == nil {
		r.latest, r.pings, r.slots = map[peer.ID]roundTrip{}, map[peer.ID]bool{}, make(chan struct{}, maxPings)
	}
	age := now.Sub(r.latest[id].at)
	if r.pings[id] || age < rttRefresh {
		return false, false
	}
	r.pings[id] = true
	return true, age > rttMaxAge
}

func (r *roundTrips) end(id peer.ID, rtt time.Duration, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.pings, id)
	r.latest[id] = roundTrip{rtt, now}
}

// fill sets the RTT of each peer to its recent measurement, or to 0.
func (r *roundTrips) fill(peers []node.Peer, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.latest, func(_ peer.ID, m roundTrip) bool { return now.Sub(m.at) > rttMaxAge })
	for i := range peers {
		peers[i].RTT = r.latest[peers[i].ID].rtt
	}
}

// pingPeers starts the pings that are due, and waits up to rttWait for those of peers without a measurement. A ping outlasts the
// request, so that the next one has the round trip of a slow peer.
func (s *Server) pingPeers(ctx context.Context, ping pingFunc, peers []node.Peer) {
	var awaited []chan struct{}
	for _, p := range peers {
		due, unknown := s.roundTrips.begin(p.ID, time.Now())
		if !due {
			continue
		}
		done := make(chan struct{})
		if unknown {
			awaited = append(awaited, done)
		}
		s.active.Go(func() {
			defer close(done)
			rtt := s.measure(context.WithoutCancel(ctx), ping, p.ID)
			s.roundTrips.end(p.ID, rtt, time.Now())
		})
	}
	limited, cancel := context.WithTimeout(ctx, rttWait)
	defer cancel()
	for _, done := range awaited {
		select {
		case <-done:
		case <-limited.Done():
		}
	}
}

// measure returns the round trip to a peer, or 0 if it does not answer within pongTimeout or the server stops.
func (s *Server) measure(ctx context.Context, ping pingFunc, id peer.ID) time.Duration {
	s.roundTrips.slots <- struct{}{}
	defer func() { <-s.roundTrips.slots }()
	ctx, cancel := context.WithTimeout(ctx, pongTimeout)
	defer cancel()
	go func() {
		select {
		case <-s.closing:
			cancel()
		case <-ctx.Done():
		}
	}()
	pong, _ := ping(ctx, id) // empty after an error
	return pong.RTT
}
