package testnet

// This file adds a node to a running testnet.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/testnet/faultnet"
)

// Add starts one more node with the settings of n1, and waits until it is ready. During a partition, it is on the side of n1. If the
// node fails to start, it stays in the testnet with its log.
func Add(ctx context.Context, o Options) (added Node, err error) {
	err = o.withPlan(ctx, func(l layout, p plan) error {
		if len(p.Nodes) >= MaxNodes {
			return node.NewError(node.CodeBadUsage, nil, fmt.Sprintf("a testnet has at most %d nodes", MaxNodes), "")
		}
		if err := l.grow(ctx, &p); err != nil {
			return err
		}
		time.Sleep(faultnet.Refresh)
		added, err = l.startAgain(ctx, o, p, len(p.Nodes)-1)
		return err
	})
	return added, err
}

// grow adds a node to p, saves p, and prepares the node's home.
func (l layout) grow(ctx context.Context, p *plan) error {
	release, err := lock(ctx, l.portsLock(), "is looking for free ports")
	if err != nil {
		return err
	}
	defer release()
	taken, err := l.takenPorts()
	if err != nil {
		return err
	}
	for _, n := range p.Nodes {
		taken[n.Port], taken[n.WebSocketPort] = true, true
	}
	ports, err := l.freePorts(2, taken)
	if err != nil {
		return err
	}
	first := p.Nodes[0]
	n := planned{Name: fmt.Sprintf("n%d", len(p.Nodes)+1), Port: ports[0], Coordinates: first.Coordinates}
	if first.WebSocketPort != 0 {
		n.WebSocketPort = ports[1]
	}
	p.Nodes = append(p.Nodes, n)
	if side := p.Faults.groupOf(first.Name); side >= 0 {
		p.Faults.Partition[side] = append(p.Faults.Partition[side], n.Name)
	}
	if err := errors.Join(l.save(*p), l.writeRules(*p)); err != nil {
		return err
	}
	return copyConfig(l.home(first.Name), l.home(n.Name))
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
