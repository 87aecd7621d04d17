package main

// This file holds what the watches that outlive a restart of their node have in common.

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

// reconnectPause is the time between two attempts to reach a node that has gone. A guess.
const reconnectPause = 250 * time.Millisecond

// reconnecting calls watch, and calls it again whenever the node has gone and come back, until ctx or --timeout ends. It fails if
// the node does not answer at first, since that usually means a wrong address.
func (a *app) reconnecting(ctx context.Context, watch func(context.Context, *api.Client) error) error {
	ctx, cancel := a.deadline(ctx, 0)
	defer cancel()
	var reached, connected bool
	for {
		err := a.talk(ctx, 0, func(ctx context.Context, c *api.Client) error { // the node's address may have changed
			if started, err := hasStarted(ctx, c); err != nil || !started {
				return err
			}
			if reached {
				a.note("p2pnode: reconnected")
			}
			reached, connected = true, true
			return watch(ctx, c)
		})
		switch {
		case ctx.Err() != nil:
			return ended(ctx)
		case err != nil && !(reached && explain(err, a).Exit == node.ExitUnreachable):
			return err
		case connected:
			a.warn("lost the connection to the node; reconnecting", "")
			connected = false
		}
		pause(ctx, reconnectPause)
	}
}

// hasStarted reports whether the node has had its first sync, or has given up waiting for it. Until then its state may be outdated.
func hasStarted(ctx context.Context, c *api.Client) (bool, error) {
	h, err := c.Readyz(ctx)
	if h.Checks == nil {
		return false, err
	}
	return !slices.ContainsFunc(h.Checks, func(c api.Check) bool { return c.Name == "started" && c.Status != node.CheckOK }), nil
}

// argsThenCommand accepts up to the named arguments, optionally followed by -- and a command.
func argsThenCommand(names ...string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if c.ArgsLenAtDash() == len(args) {
			return usageError("CMD is missing after --")
		}
		args, _ = splitCommand(c, args)
		return argsBetween(0, names...)(c, args)
	}
}

// splitCommand returns the arguments before -- and the command after it, which is nil if there is none.
func splitCommand(c *cobra.Command, args []string) (own, argv []string) {
	if dash := c.ArgsLenAtDash(); dash >= 0 {
		return args[:dash], args[dash:]
	}
	return args, nil
}

// runWatcher runs argv for one change of subject, with env added to the environment, and waits for it. If the program fails, it
// prints a warning and the watch continues.
func (a *app) runWatcher(ctx context.Context, argv []string, subject string, input []byte, env ...string) error {
	if slices.ContainsFunc(env, func(v string) bool { return strings.ContainsRune(v, 0) }) {
		a.warn(argv[0]+" was not run for "+plain(subject)+": an environment variable cannot contain a NUL byte", "")
		return nil
	}
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), env...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(input), a.out, a.err
	switch err := cmd.Run(); {
	case err == nil || ctx.Err() != nil:
	case errors.As(err, new(*exec.ExitError)):
		a.warn(argv[0]+" for "+plain(subject)+": "+err.Error(), "")
	default:
		return usageError("%v", err)
	}
	return nil
}
