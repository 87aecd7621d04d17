package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
)

// assault is one way to do harm.
type assault struct {
	name string
	does string
	// prepare readies an identity that is not connected yet, and returns what it does in each turn.
	prepare func(*enemy) turn
	// kept is how many identities of one worker stay connected when their part is done; then the first of them goes.
	kept int
	// lasting identities go on until the node ends it; others for lifetime at most.
	lasting bool
}

// lifetime is of an identity, in turns: what a node remembers of each that was there must not add up.
const lifetime = 50

// turn does a little harm. An error ends the part of the identity, and the next one takes its place.
type turn func(context.Context) error

// errDone ends the part of an identity that nobody has refused anything.
var errDone = errors.New("its part is done")

// siege is a set of assaults on a set of nodes.
type siege struct {
	network string
	nodes   []peer.AddrInfo
	rate    float64 // turns a second of one assault

	liars sync.Map // the short IDs of the enemies that invent round trips, as keys

	mu      sync.Mutex
	tallies map[string]*tally
}

// tally is what became of one assault.
type tally struct {
	Sent       int            `json:"sent"`       // of what the assault is about: names, owners, streams ..
	Identities int            `json:"identities"` // peers that connected
	Refused    map[string]int `json:"refused"`    // turns and connections that a node ended, by how
}

// report is what the program prints.
type report struct {
	Seconds  float64          `json:"seconds"`
	Nodes    int              `json:"nodes"`
	Assaults map[string]tally `json:"assaults"`
}

func newSiege(network string, nodes []peer.AddrInfo, rate float64) *siege {
	return &siege{network: network, nodes: nodes, rate: rate, tallies: map[string]*tally{}}
}

// run wages all assaults side by side until ctx ends, and returns when nothing is left of them.
func (s *siege) run(ctx context.Context, chosen []assault) report {
	began := time.Now()
	var workers sync.WaitGroup
	for _, a := range chosen {
		s.tallies[a.name] = &tally{Refused: map[string]int{}}
		for _, node := range s.nodes {
			workers.Go(func() { s.wage(ctx, a, node) })
		}
	}
	workers.Wait()
	r := report{Seconds: time.Since(began).Seconds(), Nodes: len(s.nodes), Assaults: map[string]tally{}}
	for name, t := range s.tallies {
		r.Assaults[name] = *t
	}
	return r
}

// wage is one assault on one node, by one identity after the other.
func (s *siege) wage(ctx context.Context, a assault, node peer.AddrInfo) {
	pace := time.NewTicker(time.Duration(float64(len(s.nodes)) / s.rate * float64(time.Second)))
	defer pace.Stop()
	var kept []*enemy
	for i := 0; ctx.Err() == nil; i++ {
		e := s.newEnemy(a.name, node, i)
		if err := e.live(ctx, a, pace.C); ctx.Err() == nil && !errors.Is(err, errDone) {
			s.refused(a.name, err)
		}
		if kept = append(kept, e); len(kept) > a.kept {
			kept[0].close()
			kept = kept[1:]
		}
		select {
		case <-ctx.Done():
		case <-pace.C:
		}
	}
	for _, e := range kept {
		e.close()
	}
}

// live has the enemy do its part, turn by turn, and says what ended it.
func (e *enemy) live(ctx context.Context, a assault, pace <-chan time.Time) error {
	defer context.AfterFunc(ctx, func() { _ = e.host.Close() })() // which ends all that it waits for
	turn := a.prepare(e)
	if err := e.connect(ctx); err != nil {
		return err
	}
	for i := 0; a.lasting || i < lifetime; i++ {
		if err := turn(ctx); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-pace:
		}
	}
	return errDone
}

func (s *siege) count(name string, f func(*tally)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(s.tallies[name])
}

// refused counts an error by what the node did.
func (s *siege) refused(name string, err error) {
	s.count(name, func(t *tally) { t.Refused[how(err)]++ })
}

func how(err error) string {
	var stream *network.StreamError
	switch {
	case errors.Is(err, errDial):
		return "no connection"
	case errors.As(err, &stream) && stream.ErrorCode != 0:
		return fmt.Sprintf("reset with %#x", uint32(stream.ErrorCode))
	case errors.Is(err, network.ErrReset):
		return "reset"
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		return "no answer"
	default:
		return "connection lost"
	}
}
