// Command hostile only supports tests. It is a malicious peer that attacks the nodes of a p2pnode network in several
// ways, each with an unlimited supply of identities. At the end it reports what it sent and what the nodes refused. Use
// it only on your own networks.
//
//	hostile -network NAME -for 10m MULTIADDR...
//
// The multiaddrs end with /p2p/ID. If a node has several, successive identities attack it at different addresses.
//
//	flags -> siege --- one worker for each assault and node
//	                     identity -> turn, turn, .. until the node ends it, or its time is over -> next identity
//
// Each assault is a row in a table and a function. The addresses of all fake peers are loopback ports on which nothing
// listens.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "hostile:", err)
		os.Exit(1)
	}
}

func run() error {
	network := flag.String("network", "main", "`name` of the network")
	lasts := flag.Duration("for", time.Minute, "end after so long")
	rate := flag.Float64("rate", 20, "turns a second of each assault, on all nodes together")
	names := flag.String("assaults", "", "the `names` of some of the assaults, with commas; default all")
	list := flag.Bool("list", false, "say what the assaults do, and end")
	readers := flag.Bool("readers", false, "act as readers of the published topic main, and add a flood of them")
	flag.Parse()
	if *list {
		for _, a := range assaults {
			fmt.Printf("%-14s %s\n", a.name, a.does)
		}
		return nil
	}
	chosen, err := choose(*names)
	if err != nil {
		return err
	}
	if *readers {
		chosen = asReaders(chosen)
	}
	nodes, err := targets(flag.Args())
	if err != nil {
		return err
	}
	if err := wire.CheckName("network", *network); err != nil {
		return err
	}
	if *rate <= 0 {
		return fmt.Errorf("a rate of %v turns a second", *rate)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, *lasts)
	defer cancel()
	return json.NewEncoder(os.Stdout).Encode(newSiege(*network, nodes, *rate).run(ctx, chosen))
}

// targets parses multiaddrs into nodes, each with all of its addresses.
func targets(addrs []string) ([]peer.AddrInfo, error) {
	var infos []peer.AddrInfo
	for _, s := range addrs {
		info, err := peer.AddrInfoFromString(s)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s, err)
		}
		infos = append(infos, *info)
	}
	if len(infos) == 0 {
		return nil, fmt.Errorf("no node to attack: name its multiaddr")
	}
	return merged(infos), nil
}

// merged combines the entries that have the same peer ID.
func merged(infos []peer.AddrInfo) []peer.AddrInfo {
	var nodes []peer.AddrInfo
	at := map[peer.ID]int{}
	for _, info := range infos {
		i, known := at[info.ID]
		if !known {
			i = len(nodes)
			at[info.ID] = i
			nodes = append(nodes, peer.AddrInfo{ID: info.ID})
		}
		nodes[i].Addrs = append(nodes[i].Addrs, info.Addrs...)
	}
	return nodes
}

// choose returns the named assaults in the order of the table, or all of them if names is empty.
func choose(names string) ([]assault, error) {
	if names == "" {
		return assaults, nil
	}
	wanted := map[string]bool{}
	for name := range strings.SplitSeq(names, ",") {
		wanted[name] = true
	}
	var chosen []assault
	for _, a := range assaults {
		if wanted[a.name] {
			chosen = append(chosen, a)
			delete(wanted, a.name)
		}
	}
	for name := range wanted {
		return nil, fmt.Errorf("there is no assault %q: -list shows all", name)
	}
	return chosen, nil
}
