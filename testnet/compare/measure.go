package main

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// startWait is the time limit for a cluster to start, or to recover from a fault.
const startWait = 5 * time.Minute

// measure is an experiment that is run in the same way for every contender.
type measure struct {
	name     string
	what     string // description for the report
	nodes    int    // default cluster size
	needs    need
	family   family
	tracking bool // only contenders with a list of members take part
	messages bool // only contenders with user events and queries take part
	idle     bool // contenders that detect nothing take part too
	run      func(ctx context.Context, s *session, cl *cluster) ([]figure, error)
}

// need is a capability that a measure requires of its network.
type need int

const (
	needsNothing need = iota
	needsMeter
	needsBreaker
)

// meets reports whether net has the capability n.
func (n need) meets(net network) bool {
	switch n {
	case needsMeter:
		_, ok := net.(meter)
		return ok
	case needsBreaker:
		_, ok := net.(breaker)
		return ok
	default:
		return true
	}
}

// session is one run of the comparison.
type session struct {
	options
	dir      string
	progress io.Writer
	crowd    string // path of the program
	makeNet  func(n int) (network, error)
	degree   int // number of connections that idle p2pnode kept, which the plain libp2p hosts copy

	releasedCrowd func() (path string, err error) // builds it on first use
}

func (s *session) say(format string, args ...any) { fmt.Fprintf(s.progress, format+"\n", args...) }

// choose returns the random source for a measure. It yields the same numbers for each contender.
func (s *session) choose(m string) *rand.Rand {
	return rand.New(rand.NewPCG(s.seed, uint64(len(m))<<8|uint64(m[0])))
}

// takesPart reports whether m applies to c.
func (m measure) takesPart(c *contender) bool {
	switch {
	case c.family != m.family:
		return false
	case m.tracking && c.untracked:
		return false
	case m.messages && !c.messages:
		return false
	default:
		return m.idle || !c.idleOnly
	}
}

// compare runs a measure for each contender in turn, and repeats that for each round, so that a change in the speed of the machine
// affects all of them. If a contender fails, its row holds the error and failed is true. err is set only for errors that abort the
// whole run.
func (s *session) compare(ctx context.Context, m measure, all []*contender) (t table, failed bool, err error) {
	t = table{measure: m.name, nodes: m.nodes}
	if s.nodes > 0 && (m.family == processes || m.family == crowds) {
		t.nodes = s.nodes
	}
	all = slices.DeleteFunc(slices.Clone(all), func(c *contender) bool { return !m.takesPart(c) })
	for _, c := range all {
		t.rows = append(t.rows, row{contender: c.name, note: c.absent})
	}
	rounds := make([][][]figure, len(all)) // by contender
	for round := range s.rounds {
		for i, c := range all {
			if t.rows[i].note != "" {
				continue
			}
			figures, what, err := s.one(ctx, m, c, t.nodes, round)
			t.what = what
			if ctx.Err() != nil {
				return t, true, ctx.Err()
			}
			if err != nil {
				t.rows[i].figures, t.rows[i].note, failed = figures, err.Error(), true
				s.say("%s: %s: %v", m.name, c.name, err)
				continue
			}
			rounds[i] = append(rounds[i], figures)
			t.rows[i].figures = overRounds(rounds[i])
			s.say("%s: %s: round %d: %s", m.name, c.name, round+1, strings.Join(texts(figures), ", "))
		}
	}
	return t, failed, nil
}

// one runs a measure for one contender on a new network.
func (s *session) one(ctx context.Context, m measure, c *contender, n, round int) (figures []figure, what string, err error) {
	hosts := n
	if m.family == crowds {
		hosts = 1
	}
	net, err := s.makeNet(hosts)
	if err != nil {
		return nil, "", err
	}
	defer func() {
		if closeErr := net.close(); err == nil {
			err = closeErr
		}
	}()
	what = m.what + "; " + net.what()
	if m.family == crowds {
		what = strings.TrimSpace(m.what + "; on loopback " + s.crowdFlags)
	}
	if !m.needs.meets(net) {
		return nil, what, errNeedsLab
	}
	dir := filepath.Join(s.dir, fmt.Sprint(m.name, "-", strings.ReplaceAll(c.name, " ", "-"), "-", round+1))
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, what, err
	}
	if m.family == crowds {
		figures, err = m.run(ctx, s, &cluster{c: c, net: net, dir: dir, members: make([]member, n)})
		return figures, what, err
	}
	began := time.Now()
	starting, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	cl, err := startCluster(starting, c, net, dir, n)
	defer func() {
		if stopErr := cl.stop(); err == nil {
			err = stopErr
		}
	}()
	if err != nil {
		return nil, what, err
	}
	s.say("%s: %s: %d nodes see each other after %.1f s", m.name, c.name, n, time.Since(began).Seconds())
	figures, err = m.run(ctx, s, cl)
	return figures, what, err
}

// pause sleeps for d. It returns the context's error if ctx is done first.
func pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// others returns the names of all running nodes except node i.
func (cl *cluster) others(i int) map[string]bool {
	out := map[string]bool{}
	for j, m := range cl.members {
		if m != nil && j != i {
			out[nodeName(j)] = true
		}
	}
	return out
}

// measures returns all measures. Their descriptions include the durations from o.
func measures(o options) []measure {
	return slices.Concat([]measure{
		crashMeasure(o), silentMeasure(o), freezeMeasure(o), lossMeasure(o), overloadMeasure(o), idleMeasure(o),
		eventMeasure(), streamMeasure(o), queryMeasure(),
	}, groupMeasures(o), crowdMeasures(), curveMeasures(), storeMeasures())
}

// named returns the items selected by a comma-separated list of names, in the order of all. An unknown name is an
// error.
func named[T any](all []T, name func(T) string, list string) ([]T, error) {
	if list == "" {
		return all, nil
	}
	wanted := strings.Split(list, ",")
	for _, w := range wanted {
		if !slices.ContainsFunc(all, func(t T) bool { return name(t) == w }) {
			return nil, fmt.Errorf("there is no %q", w)
		}
	}
	var out []T
	for _, t := range all {
		if slices.Contains(wanted, name(t)) {
			out = append(out, t)
		}
	}
	return out, nil
}
