// Command agent only supports benchmarks. It is one node of a contender that is a library: it joins a cluster, writes
// what it sees of the others to standard output as package event says, and ends when standard input does, so that none
// outlives its runner.
package main

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/testnet/compare/event"
)

// options are the settings common to all contenders.
type options struct {
	name string
	bind netip.AddrPort // UDP and TCP
	join string         // ADDR:PORT of a node to join through; empty for the first node
	tell *event.Writer
	log  io.Writer
	// commands carries the lines of standard input. Only contenders with user events are sent any.
	commands chan string
}

// contenders maps each contender's name to the function that starts a node and joins the cluster.
var contenders = map[string]func(options) error{
	"memberlist":      func(o options) error { return runMemberlist(o, false) },
	"memberlist-fast": func(o options) error { return runMemberlist(o, true) },
	"serf":            runSerf,
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "agent:", err)
		os.Exit(1)
	}
}

func run() error {
	kind := flag.String("kind", "", "memberlist, memberlist-fast or serf")
	name := flag.String("name", "", "name of the node")
	bind := flag.String("bind", "", "ADDR:PORT to listen on")
	join := flag.String("join", "", "ADDR:PORT of a node of the cluster")
	flag.Parse()
	start, ok := contenders[*kind]
	if !ok {
		return fmt.Errorf("unknown contender %q", *kind)
	}
	addr, err := netip.ParseAddrPort(*bind)
	if err != nil {
		return fmt.Errorf("-bind: %w", err)
	}
	// The libraries log each probe at level DEBUG. Filter that out, as a production setup would.
	o := options{name: *name, bind: addr, join: *join, tell: event.NewWriter(os.Stdout), log: withoutDebug{os.Stderr}}
	o.commands = make(chan string)
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			o.commands <- lines.Text()
		}
		os.Exit(0)
	}()
	if err := start(o); err != nil {
		return fmt.Errorf("start %s: %w", *kind, err)
	}
	select {}
}

// withoutDebug drops lines of level DEBUG.
type withoutDebug struct{ w io.Writer }

func (f withoutDebug) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "[DEBUG]") {
		return len(line), nil
	}
	return f.w.Write(line)
}

// joinAgain is the delay between attempts to join. An attempt may fail on a loaded machine, and a real service would
// retry too.
const joinAgain = time.Second

// joined retries join until it succeeds. The runner kills a node that takes too long.
func (o options) joined(join func(addrs []string) error) {
	for o.join != "" {
		err := join([]string{o.join})
		if err == nil {
			return
		}
		fmt.Fprintln(os.Stderr, "agent: join:", err)
		time.Sleep(joinAgain)
	}
}

// must exits if an event could not be written, which means that the runner has gone.
func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "agent: tell the runner:", err)
		os.Exit(1)
	}
}
