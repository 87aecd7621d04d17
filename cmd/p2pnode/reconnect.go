package main

// This file holds what the watches that outlive a restart of their node have in common.

import (
	"context"
	"iter"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/api"
)

// reconnectFlag adds --reconnect to a command that watches. If the command has --watch, add that flag first.
func (a *app) reconnectFlag(c *cobra.Command) *cobra.Command {
	c.Flags().BoolVar(&a.reconnect, "reconnect", false, "keep watching across a restart of the node, instead of exiting with 3")
	if watch := c.Flags().Lookup("watch"); watch != nil {
		c.Args = cobra.MatchAll(c.Args, func(*cobra.Command, []string) error {
			if a.reconnect && watch.Value.String() != "true" {
				return usageError("--reconnect needs --watch")
			}
			return nil
		})
	}
	return c
}

// watching is talk for a watch: it has no default time limit, and its client follows --reconnect.
func (a *app) watching(ctx context.Context, watch func(context.Context, *api.Client) error) error {
	return a.talk(ctx, 0, func(ctx context.Context, c *api.Client) error { return watch(ctx, a.withReconnect(c)) })
}

// reconnecting is watching for an endless watch that reconnects without the flag.
func (a *app) reconnecting(ctx context.Context, watch func(context.Context, *api.Client) error) error {
	a.reconnect = true
	return a.watching(ctx, func(ctx context.Context, c *api.Client) error {
		if err := watch(ctx, c); ctx.Err() == nil {
			return err
		}
		return ended(ctx)
	})
}

// withReconnect applies --reconnect to c.
func (a *app) withReconnect(c *api.Client) *api.Client {
	if !a.reconnect {
		return c
	}
	return c.WithReconnect(api.ReconnectOptions{
		Locate:   a.client,
		Lost:     func(error) { a.warn("lost the connection to the node; reconnecting", "") },
		Restored: func() { a.note("p2pnode: reconnected") },
	})
}

// each calls handle for the items of a watch, until either fails or the watch ends.
func each[T any](items iter.Seq2[T, error], handle func(T) error) error {
	for item, err := range items {
		if err == nil {
			err = handle(item)
		}
		if err != nil {
			return err
		}
	}
	return nil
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
