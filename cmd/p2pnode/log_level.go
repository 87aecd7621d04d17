package main

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/logging"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/input"
)

func (a *app) logCommand() *cobra.Command {
	var change api.LogLevelChange
	level := &cobra.Command{
		Use:   "level [LEVEL] [SUBSYSTEM=LEVEL...]",
		Short: "Show or change the log levels of a running node",
		Long: `Show or change the log levels of a running node. LEVEL is debug, info, warn or error. Alone, it acts like --log-level, so debug
includes all libraries. SUBSYSTEM is the field "logger" of a log line: p2pnode for the node itself, or a library such as dht,
pubsub or swarm2.

A change lasts until --reset, 'p2pnode reload' or a restart. To keep a level, set log.level.`,
		Example: `  p2pnode log level debug
  p2pnode log level p2pnode=debug dht=info
  p2pnode log level --reset`,
		RunE: func(c *cobra.Command, args []string) error {
			change.Subsystems = map[string]string{}
			for _, item := range input.List(args...) {
				if name, level, named := strings.Cut(item, "="); named {
					change.Subsystems[name] = level
				} else if change.Level == "" {
					change.Level = item
				} else {
					return usageError("unexpected argument %q: write SUBSYSTEM=LEVEL", item)
				}
			}
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				get := node.LogLevels
				if len(args) > 0 || change.Reset {
					get = func(ctx context.Context) (api.LogLevels, error) { return node.SetLogLevels(ctx, change) }
				}
				levels, err := get(ctx)
				if err != nil {
					return err
				}
				return a.showLogLevels(levels)
			})
		},
	}
	level.Flags().BoolVar(&change.Reset, "reset", false, "return to the configured levels")
	return parent("log", "Control the log of a running node", level)
}

func (a *app) showLogLevels(levels api.LogLevels) error {
	switch {
	case a.json:
		return a.writeJSON(struct {
			Schema string `json:"schema"`
			api.LogLevels
		}{"p2pnode.log-levels/v1", levels})
	case a.quiet:
		a.printf("%s\n", plain(levels.Node))
		return nil
	}
	t := a.table("SUBSYSTEM", "LEVEL")
	t.row(logging.OwnLogger, plain(levels.Node))
	for _, name := range slices.Sorted(maps.Keys(levels.Subsystems)) {
		if name != logging.OwnLogger {
			t.row(plain(name), plain(levels.Subsystems[name]))
		}
	}
	t.row("(all others)", plain(levels.Libraries))
	return t.write()
}
