package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	golog "github.com/ipfs/go-log/v2"
	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node"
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
	t.row(ownLogger, plain(levels.Node))
	for _, name := range slices.Sorted(maps.Keys(levels.Subsystems)) {
		if name != ownLogger {
			t.row(plain(name), plain(levels.Subsystems[name]))
		}
	}
	t.row("(all others)", plain(levels.Libraries))
	return t.write()
}

// maxSubsystemName bounds the name of a subsystem, in bytes. The longest in the libraries has about 30.
const maxSubsystemName = 64

// logLevels controls the levels of the process's log. It is safe for concurrent use.
type logLevels struct {
	format golog.LogFormat

	mu         sync.Mutex
	configured levelSet
	current    levelSet
}

// levelSet holds the arguments of gologConfig. Its map is replaced, never modified.
type levelSet struct {
	own   golog.LogLevel
	rest  *golog.LogLevel
	named map[string]golog.LogLevel
}

// configure sets log.level and discards the changes made at run time.
func (l *logLevels) configure(level string) error {
	own, err := parseLogLevel(level)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.configured.own = own
	l.apply(l.configured)
	return nil
}

func (l *logLevels) apply(s levelSet) {
	l.current = s
	setup := gologConfig(s.own, s.rest, s.named)
	setup.Format = l.format
	golog.SetupLogging(setup)
}

// change implements api.Process.LogLevels.
func (l *logLevels) change(c api.LogLevelChange) (api.LogLevels, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.Reset || c.Level != "" || len(c.Subsystems) > 0 {
		base := l.current
		if c.Reset {
			base = l.configured
		}
		next, err := base.with(c)
		if err != nil {
			return api.LogLevels{}, err
		}
		l.apply(next)
	}
	return l.current.shown(), nil
}

// with returns s after a change. A level without a name replaces the node's level, however that was set.
func (s levelSet) with(c api.LogLevelChange) (_ levelSet, err error) {
	s.named = maps.Clone(s.named)
	if c.Level != "" {
		if s.own, err = parseLogLevel(c.Level); err != nil {
			return s, err
		}
		s.rest = nil
		delete(s.named, ownLogger)
	}
	for _, name := range slices.Sorted(maps.Keys(c.Subsystems)) {
		if name == "" || name == "*" || len(name) > maxSubsystemName {
			return s, node.NewError(node.CodeValidation, nil, fmt.Sprintf("%.64q is not the name of a subsystem", name), "use a name such as p2pnode, dht or pubsub")
		}
		if s.named[name], err = parseLogLevel(c.Subsystems[name]); err != nil {
			return s, err
		}
	}
	return s, nil
}

func (s levelSet) shown() api.LogLevels {
	setup := gologConfig(s.own, s.rest, s.named)
	levels := api.LogLevels{Node: setup.SubsystemLevels[ownLogger].String(), Libraries: setup.Level.String(), Subsystems: map[string]string{}}
	for name, level := range s.named {
		levels.Subsystems[name] = level.String()
	}
	return levels
}

func parseLogLevel(text string) (golog.LogLevel, error) {
	name := input.Level(text)
	if !slices.Contains([]string{"debug", "info", "warn", "error"}, name) {
		return 0, node.NewError(node.CodeValidation, nil, fmt.Sprintf("log level %.16q: must be debug, info, warn or error", text), "")
	}
	return golog.Parse(name)
}
