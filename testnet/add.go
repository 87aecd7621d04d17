package testnet

// This file adds nodes to a testnet.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/faultnet"
)

// Add starts one more node with the settings of n1, and waits until it is ready. During a partition, it is on the side of n1. If the
// node fails to start, it stays in the testnet with its log.
func Add(ctx context.Context, o Options) (added Node, err error) {
	err = o.withPlan(ctx, func(l Layout, p Plan) error {
		if len(p.Nodes) >= maxNodes {
			return node.NewError(node.CodeBadUsage, nil, fmt.Sprintf("a testnet has at most %d nodes", maxNodes), "")
		}
		first := p.Nodes[0]
		l.browsers = first.WebSocketPort != 0
		if side := p.Faults.groupOf(first.Name); side >= 0 {
			p.Faults.Partition[side] = append(p.Faults.Partition[side], nameOf(len(p.Nodes)))
		}
		if p, err = l.extend(ctx, p, len(p.Nodes)+1); err != nil {
			return err
		}
		time.Sleep(faultnet.Refresh)
		added, err = l.startAgain(ctx, o, p, len(p.Nodes)-1)
		return err
	})
	return added, err
}

// nameOf returns the name of the node at index i of a plan.
func nameOf(i int) string { return fmt.Sprintf("n%d", i+1) }

// extend returns p with n nodes that all have ports, saves it, and prepares the homes. New nodes get the settings of n1.
func (l Layout) extend(ctx context.Context, p Plan, n int) (Plan, error) {
	release, err := lock(ctx, l.portsLock(), "is looking for free ports")
	if err != nil {
		return Plan{}, err
	}
	defer release()
	old := len(p.Nodes)
	for i := old; i < n; i++ {
		p.Nodes = append(p.Nodes, PlannedNode{Name: nameOf(i), Coordinates: old > 0 && p.Nodes[0].Coordinates})
	}
	if err := l.assignPorts(p.Nodes); err != nil {
		return Plan{}, err
	}
	if err := l.Save(p); err != nil {
		return Plan{}, err
	}
	if err := l.writeRules(p); err != nil {
		return Plan{}, err
	}
	for _, added := range p.Nodes[old:] {
		if err := copyConfig(l.Home(p.Nodes[0].Name), l.Home(added.Name)); err != nil {
			return Plan{}, err
		}
	}
	return p, nil
}

// copyConfig copies config.toml from one home to another, if there is one.
func copyConfig(fromHome, toHome string) error {
	from, fromErr := node.HomePaths(fromHome)
	to, toErr := node.HomePaths(toHome)
	config, err := os.ReadFile(from.Config)
	if err := errors.Join(fromErr, toErr, err); errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return writeFile(to.Config, config)
}
