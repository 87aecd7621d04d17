package testnet

// This file injects faults: partitions, delay and loss through package faultnet, and pauses through signals.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/faultnet"
)

// Limits of Delay and Loss. Beyond them no connection survives, which is what Partition is for.
const (
	maxDelay = 10 * time.Second
	maxLoss  = 0.9
)

// Faults are the faults that are active in a testnet.
type Faults struct {
	Partition [][]string    `json:"partition,omitempty"` // groups of node names that cannot reach each other; each node is in one
	Paused    []string      `json:"paused,omitempty"`
	Delay     time.Duration `json:"delay_ns,omitempty"` // one way, between any two nodes
	Loss      float64       `json:"loss,omitempty"`     // the share of packets between nodes that are dropped
}

// String describes the faults in one line. It returns "" if there are none.
func (f Faults) String() string {
	var parts, groups []string
	for _, group := range f.Partition {
		groups = append(groups, strings.Join(group, ","))
	}
	if len(groups) > 0 {
		parts = append(parts, "partition "+strings.Join(groups, " / "))
	}
	if f.Delay > 0 {
		parts = append(parts, "delay "+f.Delay.String())
	}
	if f.Loss > 0 {
		parts = append(parts, fmt.Sprintf("loss %.4g%%", 100*f.Loss))
	}
	if len(f.Paused) > 0 {
		parts = append(parts, "paused "+strings.Join(f.Paused, ","))
	}
	return strings.Join(parts, "; ")
}

// groupOf returns the index of the node's group in the partition, or -1 if there is no partition.
func (f Faults) groupOf(name string) int {
	return slices.IndexFunc(f.Partition, func(group []string) bool { return slices.Contains(group, name) })
}

// ActiveFaults returns the faults of a testnet. It does not wait for any node.
func ActiveFaults(o Options) (Faults, error) {
	l, err := o.Layout()
	if err != nil {
		return Faults{}, err
	}
	p, err := l.Load()
	return l.faults(p), err
}

func (l Layout) faults(p Plan) Faults {
	f := p.Faults
	for _, n := range p.Nodes {
		if proc, err := l.Process(n.Name); err == nil && proc.paused() {
			f.Paused = append(f.Paused, n.Name)
		}
	}
	return f
}

// Partition silently drops all packets between the groups of nodes, on existing connections too. The nodes that are not named form one
// more group. It replaces any earlier partition.
func Partition(ctx context.Context, o Options, groups [][]string) error {
	return o.changeFaults(ctx, func(l Layout, p *Plan) error {
		named := map[string]bool{}
		for _, name := range slices.Concat(groups...) {
			if _, _, err := l.Find(name); err != nil {
				return err
			}
			if named[name] {
				return node.NewError(node.CodeBadUsage, nil, name+" is named twice", "put each node into one group")
			}
			named[name] = true
		}
		var rest []string
		for _, n := range p.Nodes {
			if !named[n.Name] {
				rest = append(rest, n.Name)
			}
		}
		p.Faults.Partition = slices.DeleteFunc(append(slices.Clone(groups), rest), func(group []string) bool { return len(group) == 0 })
		if len(p.Faults.Partition) < 2 {
			return node.NewError(node.CodeBadUsage, nil, "a partition needs at least two groups", "separate them with a slash, as in n1,n2 / n3,n4")
		}
		return nil
	})
}

// Delay delays every packet between two nodes by d, so a round trip takes twice as long. 0 ends the delay.
func Delay(ctx context.Context, o Options, d time.Duration) error {
	if d < 0 || d > maxDelay {
		return node.NewError(node.CodeBadUsage, nil, fmt.Sprintf("the delay must be 0 to %v, not %v", maxDelay, d), "")
	}
	return o.changeFaults(ctx, func(_ Layout, p *Plan) error { p.Faults.Delay = d; return nil })
}

// Loss drops that share of the packets between nodes. 0 ends the loss.
func Loss(ctx context.Context, o Options, share float64) error {
	if !(share >= 0 && share <= maxLoss) {
		return node.NewError(node.CodeBadUsage, nil, fmt.Sprintf("the loss must be 0%% to %g%%, not %.4g%%", 100*maxLoss, 100*share),
			"to drop all packets, use 'p2pnode testnet partition'")
	}
	return o.changeFaults(ctx, func(_ Layout, p *Plan) error { p.Faults.Loss = share; return nil })
}

// Heal ends the partition, the delay and the loss. Paused nodes stay paused.
func Heal(ctx context.Context, o Options) error {
	return o.changeFaults(ctx, func(_ Layout, p *Plan) error { p.Faults = Faults{}; return nil })
}

// changeFaults edits the plan under the testnet's lock, and returns once all nodes follow it.
func (o Options) changeFaults(ctx context.Context, edit func(Layout, *Plan) error) error {
	return o.withPlan(ctx, func(l Layout, p Plan) error {
		if err := edit(l, &p); err != nil {
			return err
		}
		if err := errors.Join(l.Save(p), l.writeRules(p)); err != nil {
			return err
		}
		time.Sleep(faultnet.Refresh)
		return nil
	})
}

// withPlan runs f under the testnet's lock.
func (o Options) withPlan(ctx context.Context, f func(Layout, Plan) error) error {
	l, err := o.Layout()
	if err != nil {
		return err
	}
	release, err := l.change(ctx)
	if err != nil {
		return err
	}
	defer release()
	p, err := l.Load()
	if err != nil {
		return err
	}
	return f(l, p)
}

// writeRules writes each node's view of the faults into its home.
func (l Layout) writeRules(p Plan) error {
	groups := make([]int, len(p.Nodes))
	for i, n := range p.Nodes {
		groups[i] = p.Faults.groupOf(n.Name)
	}
	for i, n := range p.Nodes {
		rules := faultnet.Rules{Delay: p.Faults.Delay, Loss: p.Faults.Loss}
		for j, other := range p.Nodes {
			rules.Ports = append(rules.Ports, other.Port)
			if groups[i] != groups[j] {
				rules.Cut = append(rules.Cut, other.Port)
			}
		}
		text, err := json.Marshal(rules)
		if err == nil {
			err = os.MkdirAll(l.Home(n.Name), 0o700) // it may have been removed to simulate a lost disk
		}
		if err == nil {
			err = writeFile(filepath.Join(l.Home(n.Name), faultnet.File), text)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Pause stops a node's process with SIGSTOP, as a long garbage collection or a suspended machine would. It fails on Windows.
func Pause(ctx context.Context, o Options, name string) error { return o.setPaused(ctx, name, true) }

// Resume continues a paused node.
func Resume(ctx context.Context, o Options, name string) error { return o.setPaused(ctx, name, false) }

// setPaused pauses or resumes a node, and records that in its home.
func (o Options) setPaused(ctx context.Context, name string, paused bool) error {
	return o.withPlan(ctx, func(l Layout, _ Plan) error {
		if _, _, err := l.Find(name); err != nil {
			return err
		}
		proc, err := l.Process(name)
		if err == nil {
			err = proc.setPaused(paused)
		}
		if errors.Is(err, os.ErrProcessDone) {
			return node.NewError(node.CodeBadUsage, err, name+" is not running", "start it with 'p2pnode testnet restart"+l.nameFlag()+" "+name+"'")
		}
		if err != nil {
			return err
		}
		marker := filepath.Join(proc.home, pausedFile)
		if paused {
			return os.WriteFile(marker, nil, 0o600)
		}
		return os.RemoveAll(marker)
	})
}
