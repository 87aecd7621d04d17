package main

// This file adapts hints to the node that the command line selects.

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

var (
	commandHint  = regexp.MustCompile(`^((?:see ')?p2pnode [a-z][^';]*)('?)$`) // a hint that is nothing but a command
	needsNoFlags = regexp.MustCompile(`p2pnode errors | --(node|home|api|help)\b`)
)

// forSameNode adds the flags that select this command's node to a hint that is a command, so that it can be run as it is printed.
func (a *app) forSameNode(hint string) string {
	m := commandHint.FindStringSubmatch(hint)
	if m == nil || needsNoFlags.MatchString(hint) {
		return hint
	}
	selection := app{home: a.home, node: a.node, api: a.api}
	return m[1] + strings.TrimPrefix(selection.next(), "p2pnode") + m[2]
}

// testnetNode returns the node that --node selects, and reports whether there is one.
func (a *app) testnetNode() (testnet.Node, bool) {
	if a.node == "" || a.api != "" {
		return testnet.Node{}, false
	}
	net, name := splitNodeRef(a.node)
	nodes, _ := testnet.List(testnet.Options{Name: net}) // a testnet that cannot be read has no nodes
	if i := slices.IndexFunc(nodes, func(n testnet.Node) bool { return n.Name == name }); i >= 0 {
		return nodes[i], true
	}
	return testnet.Node{}, false
}

// splitNodeRef splits the value of --node into the names of a testnet and of its node.
func splitNodeRef(ref string) (net, name string) {
	if net, name, ok := strings.Cut(ref, "/"); ok {
		return net, name
	}
	return testnet.DefaultName, ref
}

// testnetCommandLine returns the command that applies a subcommand of testnet to the node that --node selects.
func (a *app) testnetCommandLine(subcommand string) string {
	net, name := splitNodeRef(a.node)
	line := fmt.Sprintf("p2pnode testnet %s %s", subcommand, name)
	if net != testnet.DefaultName {
		line += " --name " + net
	}
	return line
}

// runningTestnetHint returns advice for a command that selects no node while the default testnet is running, and otherwise "".
func (a *app) runningTestnetHint() string {
	if firstOf(a.namedAPI(), a.node, a.home, os.Getenv(config.EnvHome)) != "" {
		return ""
	}
	nodes, _ := testnet.List(testnet.Options{}) // usually there is no testnet
	for _, n := range nodes {
		if n.State != testnet.StateKilled {
			return fmt.Sprintf("to use the running testnet, add --node %s; or start a node of your own with 'p2pnode run'", n.Name)
		}
	}
	return ""
}

// lacksRoute reports whether the node does not have the route that a command called, which means that it runs another version.
func lacksRoute(e *api.Error) bool {
	return e.Code == node.CodeMethodNotAllowed || e.Code == node.CodeNotFound && strings.HasPrefix(e.Detail, "the API has no path ")
}
