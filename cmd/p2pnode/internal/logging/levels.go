package logging

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"

	golog "github.com/ipfs/go-log/v2"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/input"
)

// maxSubsystemName bounds the name of a subsystem, in bytes. The longest in the libraries has about 30.
const maxSubsystemName = 64

// Levels controls the levels of the process's log. It is safe for concurrent use.
type Levels struct {
	format   golog.LogFormat
	terminal io.Writer // if not nil, a terminalCore replaces the format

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

// Configure sets log.level and discards the changes made at run time.
func (l *Levels) Configure(level string) error {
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

func (l *Levels) apply(s levelSet) {
	l.current = s
	setup := gologConfig(s.own, s.rest, s.named)
	setup.Format = l.format
	golog.SetupLogging(setup)
	if l.terminal != nil {
		golog.SetPrimaryCore(terminalCore{out: l.terminal})
	}
}

// Change implements api.Process.LogLevels.
func (l *Levels) Change(c api.LogLevelChange) (api.LogLevels, error) {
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
		delete(s.named, OwnLogger)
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
	levels := api.LogLevels{Node: setup.SubsystemLevels[OwnLogger].String(), Libraries: setup.Level.String(), Subsystems: map[string]string{}}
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
