package testnet

// This file starts a stopped testnet again, with its data.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/p2pnode/p2pnode/node"
)

// stopped returns the plan of a testnet of which no node runs. The plan is empty if there is no testnet.
func (l Layout) stopped() (Plan, error) {
	if err := l.checkOwn(); err != nil {
		return Plan{}, err
	}
	running, err := l.processes()
	if err != nil {
		return Plan{}, err
	}
	if len(running) > 0 {
		return Plan{}, node.NewError(node.CodeTestnetRuns, nil, fmt.Sprintf("testnet %q is already running", l.Name),
			"start another one with --name, or stop and erase it with 'p2pnode testnet down"+l.nameFlag()+"'")
	}
	p, err := l.Load()
	if errors.Is(err, os.ErrNotExist) {
		return Plan{}, nil
	}
	return p, err
}

// prepareAgain is prepare for a stopped testnet. It replaces the ports that other programs have taken meanwhile.
func (l Layout) prepareAgain(ctx context.Context, p Plan, o Options, n int) (Plan, error) {
	if n < len(p.Nodes) {
		return Plan{}, node.NewError(node.CodeBadUsage, nil,
			fmt.Sprintf("testnet %q is stopped, and has %d nodes, not %d", l.Name, len(p.Nodes), n),
			"to resume it, leave out the number; "+l.downHint())
	}
	if err := l.checkSettings(p, o); err != nil {
		return Plan{}, err
	}
	for i := range p.Nodes {
		pn := &p.Nodes[i]
		if err := awaitUnused(l.Home(pn.Name)); err != nil {
			return Plan{}, err
		}
		l.browsers = l.browsers || pn.WebSocketPort != 0
		for _, port := range []*int{&pn.Port, &pn.WebSocketPort} {
			if *port != 0 && !portFree(*port) {
				*port = 0
			}
		}
	}
	p.Faults = Faults{}
	return l.extend(ctx, p, n)
}

// checkSettings fails unless the stopped testnet already has the voters and settings that o asks for. The user may have edited
// the nodes' files, so they are never written again.
func (l Layout) checkSettings(p Plan, o Options) error {
	paths, err := node.HomePaths(l.Home(p.Nodes[0].Name))
	if err != nil {
		return err
	}
	wanted, err := l.configText(p.Nodes[:min(o.Voters, len(p.Nodes))], o.Config)
	if err != nil {
		return err
	}
	text, _ := os.ReadFile(paths.Config) // a missing file has no settings
	stored := strings.Split(string(text), "\n")
	lacks := func(line string) bool { return line != "" && !slices.Contains(stored, line) }
	if o.Voters > len(p.Nodes) || slices.ContainsFunc(strings.Split(wanted, "\n"), lacks) {
		return node.NewError(node.CodeBadUsage, nil, fmt.Sprintf("testnet %q is stopped, and has other voters or settings", l.Name),
			"to resume it, leave out --voters and --set; "+l.downHint())
	}
	return nil
}

// startTogether is start for nodes that have run before. It starts all of them before it waits, because a voter is not ready
// without the others.
func (l Layout) startTogether(ctx context.Context, p Plan) (children []*Child, err error) {
	for i := range p.Nodes {
		c, err := l.spawnNode(p, i, l.Bootstraps(p, i))
		if err != nil {
			return nil, err
		}
		children = append(children, c)
	}
	for i, c := range children {
		if p.Nodes[i].ID, err = c.Ready(ctx); err != nil {
			return nil, err
		}
		p.progress.nodeReady()
	}
	return children, nil
}
