// This file turns the section [work] into the settings of the worker pools.

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/program"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/worker"
)

// programTimeout is the default of ProgramConfig.Timeout (guess).
const programTimeout = 10 * time.Minute

// runsFile lists the runs of work programs that are under way, in the data directory.
const runsFile = "work-runs"

// ProgramConfig is a program that exec jobs may run on this node: a table [[work.program]] of config.toml.
type ProgramConfig struct {
	// Name is what jobs call the program: 1 to 32 characters of [a-z0-9-].
	Name string `toml:"name"`

	// Command is the program and its arguments, which are passed without a shell. A program without a slash is looked up in PATH, and a
	// relative path starts at the data directory.
	Command []string `toml:"command"`

	// Timeout is how long the run of one cell may take: 1s to 24h, or 0 for 10m.
	Timeout time.Duration `toml:"timeout"`

	// Input is how the program gets an item of a list. With "argument", the item replaces each argument "{}", or is the last argument;
	// "{}" within an argument is refused. With "line", it is a line on standard input. With "json" or "", it is a field of the request
	// on standard input; only such a program also runs jobs with a range. With "", an item that is a range, such as 0:100, fails.
	Input string `toml:"input"`

	// PrivateStderr keeps what failed runs print in this node's log. Otherwise the submitter can read the last KiB of their standard
	// error, and all nodes the standard output of failed items.
	PrivateStderr bool `toml:"private_stderr"`

	// ResultCodes are the exit statuses besides 0 with which a run has a result, such as 1 for grep and diff.
	ResultCodes []int `toml:"result_codes"`
}

func (v *validator) programs(all []ProgramConfig) {
	for i, c := range all {
		field := fmt.Sprintf("work.program[%d].", i+1)
		v.require(nonce.CheckProgramName(c.Name) == nil, field+"name", strconv.Quote(c.Name), "must be 1 to 32 characters from a-z, 0-9 and -")
		v.require(!slices.ContainsFunc(all[:i], func(o ProgramConfig) bool { return o.Name == c.Name }), field+"name", strconv.Quote(c.Name),
			"an earlier program has this name")
		v.require(program.Valid(c.Command), field+"command", fmt.Sprintf("%q", c.Command),
			`must list a program and its arguments, such as ["python3", "render.py"]`)
		v.require(c.Timeout == 0 || time.Second <= c.Timeout && c.Timeout <= nonce.MaxRunTime, field+"timeout", c.Timeout.String(), "must be from 1s to 24h")
		v.programInput(field, c)
		for _, code := range c.ResultCodes {
			v.require(0 <= code && code <= 255, field+"result_codes", strconv.Itoa(code), "must be exit statuses from 0 to 255")
		}
	}
}

// findPrograms returns an error unless all programs can be executed from dir.
func (w *WorkConfig) findPrograms(dir string) error {
	for i, c := range w.Programs {
		if err := program.Find(c.Command[0], dir); err != nil {
			return NewError(CodeBadConfig, err, fmt.Sprintf("work.program[%d].command: %v", i+1, err), commandHint)
		}
	}
	return nil
}

// makePrograms checks that the configured programs exist, and returns them and the node's functions by name.
func (n *Node) makePrograms(w *WorkConfig) (map[string]worker.Program, error) {
	if err := w.findPrograms(n.cfg.DataDir); err != nil {
		return nil, err
	}
	programs := maps.Clone(n.ownWork.Programs)
	for i, c := range w.Programs {
		if _, taken := programs[c.Name]; taken {
			detail := fmt.Sprintf("work.program[%d].name: this node has a Go function named %q", i+1, c.Name)
			return nil, NewError(CodeBadConfig, nil, detail, "give the program another name")
		}
		c.Timeout = cmp.Or(c.Timeout, programTimeout)
		programs[c.Name] = worker.Program{
			Timeout:   c.Timeout,
			Exact:     true,
			ListsOnly: c.Input == inputArgument || c.Input == inputLine,
			Run:       func(ctx context.Context, request []byte) ([]byte, error) { return n.runProgram(ctx, c, request) },
		}
	}
	if len(programs) > 0 && !w.Enabled {
		n.log.Warn("work.program and Go functions have no effect because work.enabled is false (Config.Work.Enabled in Go)")
	}
	return programs, nil
}

// runProgram runs a program for one cell. All nodes see the error, but only the submitter its standard error.
func (n *Node) runProgram(ctx context.Context, c ProgramConfig, request []byte) ([]byte, error) {
	spec := program.Spec{
		Command: c.Command, Dir: n.cfg.DataDir, Env: append(program.EventEnv("work", c.Name, "", ""), "P2PNODE_HOME="+n.cfg.DataDir),
		Input: request, Timeout: c.Timeout, MaxOutput: worker.MaxOutput, WholeOutput: true,
		FailedOutput: true, SuccessCodes: c.ResultCodes, Ledger: n.runs,
	}
	if err := passItem(&spec, c.Input); err != nil {
		return nil, err
	}
	output, stderr, err := program.Run(ctx, spec)
	if err == nil {
		return output, nil
	}
	if err != program.ErrInterrupted && stderr != "" {
		n.log.Warn("standard error of a program that failed", "program", c.Name, "output", stderr)
	}
	failure := &worker.RunError{Err: fmt.Errorf("the program %w", err)}
	if err == program.ErrTooLarge {
		failure.Err = fmt.Errorf("the program wrote more than %d KiB to standard output", spec.MaxOutput>>10)
	}
	if exit, ok := errors.AsType[*program.ExitError](err); ok {
		failure.ExitStatus = exit.Code
	}
	if !c.PrivateStderr {
		failure.Stderr, failure.Stdout = stderr, string(output)
	} else if err != program.ErrInterrupted && len(output) > 0 {
		end := output[max(len(output)-nonce.MaxStderr, 0):]
		n.log.Warn("standard output of a program that failed", "program", c.Name, "output", string(end))
	}
	return nil, failure
}

// workSettings returns the part of a pool's configuration that comes from c, and that a reload can change.
func (n *Node) workSettings(c *WorkConfig) (worker.Config, error) {
	listed, err := c.submitters()
	if err != nil {
		return worker.Config{}, err
	}
	trusted := func(id nonce.ID) bool {
		return n.cfg.Profile == ProfileLocal || listed[id] || n.gate.Submits(gossipstate.ID(id))
	}
	programs, err := n.makePrograms(c)
	return worker.Config{
		Enabled: c.Enabled, Threads: c.Threads, Trusted: trusted, Keep: n.cfg.State.Keep,
		Kinds: n.ownWork.Kinds, Programs: programs,
	}, err
}

// submitters returns the owners that Submitters lists.
func (c *WorkConfig) submitters() (map[nonce.ID]bool, error) {
	listed := map[nonce.ID]bool{}
	for _, s := range c.Submitters {
		id, err := peer.Decode(s)
		if err != nil {
			return nil, err // unreachable after Validate
		}
		owner, err := replica.OwnerOf(id)
		if err != nil {
			return nil, NewError(CodeBadPeerID, err, "work.submitters: "+err.Error(), "list the peer ids of p2pnode nodes")
		}
		listed[nonce.ID(owner)] = true
	}
	return listed, nil
}
