package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/testnet/compare/event"
)

const (
	startsAtOnce = 8                     // guess: more would only compete for the few cores
	pollCluster  = 20 * time.Millisecond // events are timed when they are read, so this affects no result
)

// member is one running node of a cluster.
type member interface {
	process() *os.Process
	wait()                                      // blocks until the process has exited and its output is read
	ended() error                               // nil while the process is running
	alive(ctx context.Context) (int, error)     // how many members the node sees alive, itself included
	peers(ctx context.Context) (float64, error) // how many connections it keeps; NaN if it uses no connections
}

// cluster is a set of nodes of one contender, named n1 to nN, on one network.
type cluster struct {
	c       *contender
	net     network
	dir     string
	members []member // indexed by node; nil for a killed node
	log     *sightings
}

// nodeName returns the name of the node with index i.
func nodeName(i int) string { return fmt.Sprintf("n%d", i+1) }

// startCluster starts n nodes and waits until each sees all the others. The caller must stop the cluster, even after an
// error.
func startCluster(ctx context.Context, c *contender, net network, dir string, n int) (*cluster, error) {
	cl := &cluster{c: c, net: net, dir: dir, members: make([]member, n), log: newSightings()}
	if err := cl.start(ctx, 0, -1); err != nil {
		return cl, err
	}
	for running := 1; running < n; {
		next := min(running+startsAtOnce, n)
		var g errgroup.Group
		for i := running; i < next; i++ {
			g.Go(func() error { return cl.start(ctx, i, i%running) }) // spread the joins over the running nodes
		}
		if err := g.Wait(); err != nil {
			return cl, err
		}
		running = next
	}
	return cl, cl.whole(ctx)
}

// restart restarts the killed node i, which joins through a running node.
func (cl *cluster) restart(ctx context.Context, i int) error {
	return cl.start(ctx, i, slices.IndexFunc(cl.members, func(m member) bool { return m != nil }))
}

// start starts node i, which joins through the node with index join, or through none if join is -1. It may be called
// concurrently for different nodes.
func (cl *cluster) start(ctx context.Context, i, join int) error {
	m, err := cl.c.start(ctx, cl, i, join)
	if err != nil {
		return fmt.Errorf("start %s %s: %w", cl.c.name, nodeName(i), err)
	}
	cl.members[i] = m
	return nil
}

// whole waits until every node sees all running nodes.
func (cl *cluster) whole(ctx context.Context) error {
	tick := time.NewTicker(pollCluster)
	defer tick.Stop()
	for i := 0; i < len(cl.members); {
		if cl.members[i] == nil {
			i++
			continue
		}
		if err := cl.anyEnded(); err != nil {
			return err
		}
		n, err := cl.members[i].alive(ctx)
		if err == nil && n >= cl.c.sees(cl.running()) {
			i++
			continue
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s: %s sees %d of %d alive: %w", cl.c.name, nodeName(i), n, cl.running(), errors.Join(ctx.Err(), err))
		case <-tick.C:
		}
	}
	return nil
}

// anyEnded returns an error if a node has exited without being killed.
func (cl *cluster) anyEnded() error {
	for _, m := range cl.members {
		if m == nil {
			continue
		}
		if err := m.ended(); err != nil {
			return fmt.Errorf("%s: %w", cl.c.name, err)
		}
	}
	return nil
}

func (cl *cluster) running() int {
	n := 0
	for _, m := range cl.members {
		if m != nil {
			n++
		}
	}
	return n
}

// kill sends SIGKILL to node i and returns the time just before.
func (cl *cluster) kill(i int) (time.Time, error) {
	at := time.Now()
	if err := cl.members[i].process().Kill(); err != nil {
		return at, fmt.Errorf("kill %s %s: %w", cl.c.name, nodeName(i), err)
	}
	cl.members[i].wait()
	cl.members[i] = nil
	return at, nil
}

// stop kills all running nodes. It kills them all before waiting for any, so that survivors do not spend time on
// detecting the deaths.
func (cl *cluster) stop() error {
	var errs []error
	var killed []member
	for i, m := range cl.members {
		if m == nil {
			continue
		}
		if err := m.process().Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
			errs = append(errs, err)
			continue
		}
		killed, cl.members[i] = append(killed, m), nil
	}
	for _, m := range killed {
		m.wait()
	}
	return errors.Join(errs...)
}

// sighting is one status report: observer saw subject with the status see at the given time.
type sighting struct {
	at                time.Time
	observer, subject string
	see               event.See
}

// sightings is the log of all status reports in a cluster, in the order they were read. It is safe for concurrent use.
type sightings struct {
	mu   sync.Mutex
	all  []sighting
	seen map[string]map[string]event.See // observer -> subject -> latest status
}

func newSightings() *sightings { return &sightings{seen: map[string]map[string]event.See{}} }

// add records an event from observer at the current time.
func (s *sightings) add(observer string, e event.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.seen[observer] == nil {
		s.seen[observer] = map[string]event.See{}
	}
	s.seen[observer][e.Node] = e.See
	s.all = append(s.all, sighting{at: time.Now(), observer: observer, subject: e.Node, see: e.See})
}

// forget drops the reports of observer, because it restarts.
func (s *sightings) forget(observer string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.seen, observer)
}

// alive returns how many members observer considers alive or suspect.
func (s *sightings) alive(observer string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 0
	for _, see := range s.seen[observer] {
		if see == event.Alive || see == event.Suspect {
			n++
		}
	}
	return n
}

// since returns the reports of the status see at or after from.
func (s *sightings) since(from time.Time, see event.See) []sighting {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []sighting
	for _, g := range s.all {
		if g.see == see && !g.at.Before(from) {
			out = append(out, g)
		}
	}
	return out
}
