// This file holds the commands sim run and sim sweep.

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/gossipstate/sim/experiment"
	"github.com/p2pnode/p2pnode/node"
)

const simModels = `Models:
  push       in each round, every node that has the update sends it to --fanout random nodes
  pull       in each round, every node asks --fanout random nodes for it
  push-pull  both in one call
  p2pnode    this program's protocol: each node has --fanout + 1 peers, changes travel along trees, and syncs repair losses;
             it uses --latency instead of --interval, and takes seconds for each run of a large network

No node needs to run. The same flags always give the same output. The models compare protocols and settings; they do not
predict a real network.`

func (a *app) simCommand() *cobra.Command {
	return parent("sim", "Simulate how fast gossip spreads an update", a.simRunCommand(), a.simSweepCommand())
}

func (a *app) simRunCommand() *cobra.Command {
	var flags simFlags
	c := &cobra.Command{
		Use:   "run",
		Short: "Show how one update spreads over time",
		Long: `Simulate one update in a network, and show the share of the live nodes that have it over time, the time to reach 50%, 99%
and 100% of them, and the messages per node. All figures are means over several runs.

` + simModels,
		Example: `  p2pnode sim run --nodes 1000 --fanout 1
  p2pnode sim run --model all --nodes 100 --loss 20% --failed 10%
  p2pnode sim run --model push -o push.csv -o push.svg`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			if lists := flags.lists(); len(lists) > 0 {
				return usageError("--%s takes one value here; use 'p2pnode sim sweep' to compare several", lists[0].name)
			}
			return a.simulate(c, &flags, spreadReport{flags.base.Interval})
		},
	}
	flags.add(c.Flags())
	return c
}

func (a *app) simSweepCommand() *cobra.Command {
	var flags simFlags
	c := &cobra.Command{
		Use:   "sweep",
		Short: "Compare the time to converge for several values of one input",
		Long: `Repeat 'sim run' for several values of one input, and show how the time to reach the live nodes depends on it. Give the values
as a comma-separated list to one of --nodes, --fanout, --interval, --latency, --loss and --failed.

` + simModels,
		Example: `  p2pnode sim sweep --nodes 10,100,1000,10000 --fanout 1
  p2pnode sim sweep --model all --nodes 100 --loss 0,10%,30%,50% -o loss.svg`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			switch lists := flags.lists(); len(lists) {
			case 0:
				return usageError("give one input a list of values, such as --nodes 10,100,1000 or --loss 0,10%%,30%%")
			case 1:
				return a.simulate(c, &flags, sweepReport{lists[0]})
			default:
				return usageError("--%s and --%s both have several values, but a sweep varies only one input", lists[0].name, lists[1].name)
			}
		},
	}
	flags.add(c.Flags())
	return c
}

// simulate checks all input, runs the experiments and reports them. If it is interrupted, it prints the results that it has and
// writes no file.
func (a *app) simulate(c *cobra.Command, flags *simFlags, report simReport) error {
	configs, err := flags.configs(c.Flags().Changed("seeds"))
	if err != nil {
		return err
	}
	for _, path := range flags.outputs {
		if err := checkSimOutput(path); err != nil {
			return err
		}
	}
	ctx, cancel := a.deadline(c.Context(), 0)
	defer cancel()
	done, err := a.runExperiments(ctx, configs)
	if !a.json && len(done) > 0 {
		err = errors.Join(err, a.showExperiments(report, done))
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return node.NewError(node.CodeTimeout, err, "the simulation did not finish within --timeout", "raise the limit, or lower --nodes or --seeds")
	}
	if err != nil {
		return err
	}
	for _, path := range flags.outputs {
		if err := writeSimOutput(path, report, done); err != nil {
			return err
		}
		a.note("wrote %s", plain(path))
	}
	return nil
}

// simOutcome is a finished experiment.
type simOutcome struct {
	cfg experiment.Config
	experiment.Result
}

// runExperiments returns the experiments that have finished, even with an error. With --json, it prints each as it ends.
func (a *app) runExperiments(ctx context.Context, configs []experiment.Config) (done []simOutcome, err error) {
	progress := a.newSimProgress()
	defer progress.clear()
	for i, cfg := range configs {
		result, err := experiment.Run(ctx, cfg, func(finished int) {
			progress.update(time.Now(), func() string {
				return fmt.Sprintf("[%d/%d] %s, %d nodes: run %d of %d", i+1, len(configs), cfg.Model, cfg.Nodes, finished+1, cfg.Seeds)
			})
		})
		if err == nil && a.json {
			err = a.writeJSON(result)
		}
		if err != nil {
			return done, err
		}
		done = append(done, simOutcome{cfg, result})
	}
	return done, nil
}

// simProgress reports on stderr what a long simulation is doing. It rewrites one line on a terminal, and otherwise adds lines.
type simProgress struct {
	app     *app
	rewrite bool
	every   time.Duration
	began   time.Time
	last    time.Time // of the newest report; began before the first
}

func (a *app) newSimProgress() *simProgress {
	now := time.Now()
	p := &simProgress{app: a, rewrite: isTerminal(a.err), every: 5 * time.Second, began: now, last: now}
	if p.rewrite {
		p.every = 250 * time.Millisecond
	}
	return p
}

func (p *simProgress) update(now time.Time, describe func() string) {
	if p.app.quiet || p.app.json || now.Sub(p.last) < p.every {
		return
	}
	p.last = now
	line := describe() + ", " + span(now.Sub(p.began))
	if !p.rewrite {
		fmt.Fprintln(p.app.err, line)
		return
	}
	width, _ := terminalSize(p.app.err)
	fmt.Fprintf(p.app.err, "\r%-*.*s", width-1, width-1, line)
}

func (p *simProgress) clear() {
	if p.rewrite && p.last != p.began {
		width, _ := terminalSize(p.app.err)
		fmt.Fprintf(p.app.err, "\r%s\r", strings.Repeat(" ", width-1))
	}
}
