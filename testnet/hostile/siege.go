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

// assault is one kind of attack.
type assault struct {
	name string
	does string
	// prepare sets up an identity before it connects, and returns the function to run in each turn.
	prepare func(*enemy) turn
	// kept is how many finished identities of one worker stay connected. Beyond that, the oldest is closed.
	kept int
	// lasting identities continue until the node stops them. Others run for at most lifetime turns.
	lasting bool
}

// lifetime is the number of turns per identity. Replacing identities checks that a node's state about past peers does
// not accumulate.
const lifetime = 50

// turn performs one step of an assault. After an error, a new identity replaces the current one.
type turn func(context.Context) error

// errDone ends an identity's turns although the node has refused nothing.
var errDone = errors.New("its part is done")

// siege is a set of assaults on a set of nodes.
type siege struct {
	network string
	nodes   []peer.AddrInfo
	rate    float64 // turns per second of each assault

	liars sync.Map // the short IDs of the enemies that invent round trips, as keys

	mu      sync.Mutex
	tallies map[string]*tally
}

// tally holds the results of one assault.
type tally struct {
	Sent       int            `json:"sent"`       // items sent: names, owners or streams, depending on the assault
	Identities int            `json:"identities"` // peers that connected
	Refused    map[string]int `json:"refused"`    // turns and connections that a node ended, by kind of error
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

// run runs all assaults concurrently until ctx is done, and waits for them to stop.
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

// wage runs one assault on one node, with one identity after another.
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

// live connects the enemy and runs its turns. It returns the error that ended them.
func (e *enemy) live(ctx context.Context, a assault, pace <-chan time.Time) error {
	defer context.AfterFunc(ctx, func() { _ = e.host.Close() })() // unblocks all its pending operations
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

// refused counts an error by its kind.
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
