// Command compare only supports benchmarks. It benchmarks p2pnode against other membership programs. All of them run on
// one machine, with one process per node, and are timed by the same clock.
//
//	go -C testnet/compare run .                                   # everything: about two hours
//	go -C testnet/compare run . -measures crash,freeze -nodes 8   # a first look
//	go -C testnet/compare run . -measures load                    # throughput and capacity: under 15 minutes
//	go -C testnet/compare run . -measures curve                   # delay and cost by load: under 15 minutes
//
// The contenders are memberlist and serf with their LAN defaults, memberlist with shorter intervals, and p2pnode. The idle
// measurement adds bare libp2p hosts with as many connections as p2pnode had. Each node runs in its own network namespace on a
// virtual LAN (package lab, which needs Linux and root), or on loopback if that is unavailable and the measurement allows it.
//
// The consensus measures compare three p2pnode voters with three members of etcd, if etcd and etcdctl are on the PATH. The
// load measures run whole networks on loopback beside plain gossipsub, serf and memberlist (see ./crowd), and one node beside one etcd.
//
// An event is timed when this program reads it, from an agent's pipe or from the event stream of p2pnode's API.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/p2pnode/p2pnode/testnet/internal/lab"
)

// defaultDegree is the number of connections of a plain libp2p host if p2pnode was not measured first. It is p2pnode's
// target.
const defaultDegree = 8

// loadMeasures are the measures of throughput and capacity.
const loadMeasures = "throughput,burst,form,put,list,watch"

// options holds the command-line flags.
type options struct {
	measures, contenders string // comma-separated names; empty for all
	nodes                int    // 0 for each measure's default
	net                  string // auto, private, public or loopback
	json                 bool
	p2pnode              string // path of the binary; empty to build it from this repository
	programs             string // directory for the binaries; empty for a temporary one
	crowdFlags           string // further flags of ./crowd, separated by spaces
	rounds               int
	keep                 bool
	seed                 uint64

	faults   int           // number of faults in the measures crash and silent
	patience time.Duration // time limit for all nodes to detect a fault
	settle   time.Duration // delay before each crash
	recovery time.Duration // delay before other faults: p2pnode detects failures more slowly for up to 30 s after its start

	freeze, after time.Duration

	loss    float64 // percent
	lossFor time.Duration

	overload time.Duration

	events, rate int // of stream: in all, and in a second

	idle, idleSettle time.Duration
}

func parseFlags(args []string) (options, error) {
	var o options
	f := flag.NewFlagSet("compare", flag.ContinueOnError)
	f.StringVar(&o.measures, "measures", "", "comma-separated measurements to run (default all): crash, silent, freeze, loss, overload, idle,\n"+
		"event, stream, query, leader-crash, leader-silent, commit, lock,\n"+
		loadMeasures+" (load selects these six), subscriber, sequential, spread, steady, audience,\n"+
		"curve-1 to curve-6400 (curve selects all rates, by default for p2pnode, "+released+" and gossipsub)")
	f.StringVar(&o.contenders, "contenders", "", "comma-separated names of the programs to compare (default all)")
	f.IntVar(&o.nodes, "nodes", 0, "number of nodes (default 32; 3 for audience; 16 for curve and steady; 64 for loss; 128 for overload and idle)")
	f.StringVar(&o.net, "net", "auto", "network: private or public (a virtual LAN), loopback, or auto (private if available)")
	f.BoolVar(&o.json, "json", false, "write one line of JSON per program and measurement")
	f.StringVar(&o.p2pnode, "p2pnode", "", "path of the p2pnode binary to measure (default: built from this repository)")
	f.StringVar(&o.programs, "programs", "", "absolute path of a directory that keeps the built programs for the next run")
	f.StringVar(&o.crowdFlags, "crowd", "", "load measures: a condition, as flags of ./crowd: -subscribers, -quic, -open, -frozen, -processes, or\n"+
		"-link followed by regions, loss or 20mbit")
	f.IntVar(&o.rounds, "rounds", 1, "number of rounds, in each of which every program gets a new network; the tables have the medians")
	f.BoolVar(&o.keep, "keep", false, "keep the nodes' logs")
	f.Uint64Var(&o.seed, "seed", 1, "random seed that selects the nodes that fail")
	f.IntVar(&o.faults, "faults", 5, "crash and silent: number of nodes that fail, one at a time")
	f.DurationVar(&o.patience, "patience", time.Minute, "crash and silent: time limit for all nodes to detect a failure")
	f.DurationVar(&o.settle, "settle", 5*time.Second, "pause before each crash, and before each step of the consensus measures")
	// After a partition, a node delays its verdicts for a while: up to 30 s in p2pnode.
	f.DurationVar(&o.recovery, "recovery", 30*time.Second, "pause before each fault other than a crash, and before events and queries")
	f.DurationVar(&o.freeze, "freeze", 3*time.Second, "freeze: how long nodes are stopped")
	f.DurationVar(&o.after, "after", 20*time.Second, "freeze: how long false deaths are counted afterwards")
	f.Float64Var(&o.loss, "loss", 20, "loss and stream: percentage of packets to drop")
	f.DurationVar(&o.lossFor, "loss-for", 2*time.Minute, "loss: duration")
	f.DurationVar(&o.overload, "overload", time.Minute, "overload: duration")
	f.DurationVar(&o.idle, "idle", time.Minute, "idle: duration")
	f.DurationVar(&o.idleSettle, "idle-settle", 2*time.Minute, "idle: pause before the measurement")
	f.IntVar(&o.events, "events", 10000, "stream: number of events")
	f.IntVar(&o.rate, "rate", 100, "stream: events per second")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	switch {
	case f.NArg() > 0:
		return o, fmt.Errorf("unexpected argument %q", f.Arg(0))
	case o.nodes < 0 || o.nodes == 1:
		return o, errors.New("-nodes must be 2 or more")
	case o.events < 1 || o.rate < 1:
		return o, errors.New("-events and -rate must be 1 or more")
	case o.faults < 1 || o.rounds < 1:
		return o, errors.New("-faults and -rounds must be 1 or more")
	case o.net != "auto" && o.net != "private" && o.net != "public" && o.net != "loopback":
		return o, fmt.Errorf("-net must be auto, private, public or loopback, not %q", o.net)
	case o.loss < 0 || o.loss > 100:
		return o, errors.New("-loss must be 0 to 100")
	case o.idle <= 0 || o.overload <= 0:
		return o, errors.New("-idle and -overload must be longer than 0s")
	}
	return o, nil
}

func main() {
	o, err := parseFlags(os.Args[1:])
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err == nil {
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
		err = run(ctx, o)
		stop()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
		os.Exit(1)
	}
}

// run runs the comparison, and writes each table as soon as it is complete.
func run(ctx context.Context, o options) (err error) {
	dir, err := os.MkdirTemp("", "compare") // a short path, because socket paths are limited to 107 bytes
	if err != nil {
		return err
	}
	if o.keep {
		fmt.Fprintln(os.Stderr, "logs are in", dir)
	} else {
		defer os.RemoveAll(dir)
	}
	bin, err := build(cmp.Or(o.programs, dir), o.p2pnode)
	if err != nil {
		return err
	}
	s := &session{options: o, dir: dir, crowd: bin.crowd, progress: os.Stderr, degree: defaultDegree}
	s.releasedCrowd = sync.OnceValues(func() (string, error) { return buildReleasedCrowd(bin.dir) })
	if s.makeNet, err = networks(o.net); err != nil {
		return err
	}
	all, err := contenders(bin, &s.degree)
	if err != nil {
		return err
	}
	switch o.measures {
	case "load":
		o.measures = loadMeasures
	case "curve":
		var names []string
		for _, rate := range curveRates {
			names = append(names, curveName(rate))
		}
		o.measures, o.contenders = strings.Join(names, ","), cmp.Or(o.contenders, reference+","+released+",gossipsub")
	}
	chosen, err := named(all, func(c *contender) string { return c.name }, o.contenders)
	if err != nil {
		return fmt.Errorf("-contenders: %w", err)
	}
	measured, err := named(measures(o), func(m measure) string { return m.name }, o.measures)
	if err != nil {
		return fmt.Errorf("-measures: %w", err)
	}
	anyFailed := false
	for _, m := range measured {
		t, failed, err := s.compare(ctx, m, chosen)
		if err != nil {
			return err
		}
		anyFailed = anyFailed || failed
		write := t.writeText
		if o.json {
			write = t.writeJSON
		}
		if err := write(os.Stdout); err != nil {
			return err
		}
	}
	if anyFailed {
		return errors.New("some measurements failed: see the notes")
	}
	return nil
}

// networks returns the function that creates a network of the given kind.
func networks(kind string) (func(n int) (network, error), error) {
	unavailable := lab.Available()
	if kind == "loopback" || kind == "auto" && unavailable != nil {
		if kind == "auto" {
			fmt.Fprintln(os.Stderr, "falling back to loopback:", unavailable)
		}
		return func(n int) (network, error) { return newLoopback(n) }, nil
	}
	if unavailable != nil {
		return nil, unavailable
	}
	if kind == "public" {
		return newPublicLAN, nil
	}
	return newPrivateLAN, nil
}
