// Package logging sets up the log of a running node: its format, its levels, a rate limit and the latest records.
package logging

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"maps"
	"os"
	"strings"

	golog "github.com/ipfs/go-log/v2"
	"github.com/libp2p/go-libp2p/gologshim"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/logenv"
	"github.com/p2pnode/p2pnode/node"
)

func init() { logenv.Restore() }

// OwnLogger is the name under which the node and its packages log.
const OwnLogger = "p2pnode"

// Log is what a running process can change and read of its log.
type Log struct {
	Levels Levels
	Recent Recent
}

// Start returns the node's logger, which writes to out. It also sends the logs of libp2p, pubsub, the DHT and the standard library
// there, in the same format. If out is a terminal, the format text is one for people, without source lines or JSON.
func Start(cfg node.LogConfig, out io.Writer, terminal bool) (*slog.Logger, *Log, error) {
	if err := setOutput(out); err != nil {
		return nil, nil, err
	}
	rest, named := parseGologLevel(os.Getenv("GOLOG_LOG_LEVEL"))
	logs := &Log{Levels: Levels{format: golog.PlaintextOutput, configured: levelSet{rest: rest, named: named}}}
	if cfg.Format == "json" {
		logs.Levels.format = golog.JSONOutput
	} else if terminal {
		logs.Levels.terminal = out
	}
	if err := logs.Levels.Configure(cfg.Level); err != nil {
		return nil, nil, err
	}
	unlimited := recording{Handler: readable{golog.SlogHandler()}, log: &logs.Recent}
	handler := exempting{limitHandler{unlimited, new(Limiter)}, unlimited, named}
	gologshim.SetDefaultHandler(handler)
	log.SetFlags(0)
	log.SetOutput(slog.NewLogLogger(handler.WithAttrs([]slog.Attr{slog.String("logger", "go")}), slog.LevelDebug).Writer())
	return slog.New(handler).With("logger", OwnLogger), logs, nil
}

// parseGologLevel parses a value of GOLOG_LOG_LEVEL, such as "warn,dht=debug". rest is the level without a name, or nil. Invalid items
// are skipped; go-log has already reported them.
func parseGologLevel(value string) (rest *golog.LogLevel, named map[string]golog.LogLevel) {
	named = map[string]golog.LogLevel{}
	for item := range strings.SplitSeq(value, ",") {
		name, text, hasName := strings.Cut(item, "=")
		if !hasName {
			text = name
		}
		switch level, err := golog.Parse(text); {
		case err != nil || text == "":
		case hasName:
			named[name] = level
		default:
			rest = &level
		}
	}
	return rest, named
}

// gologConfig combines log.level with the result of parseGologLevel. By default the libraries log only errors, because their other
// messages describe ordinary events, such as peers that disconnect.
func gologConfig(own golog.LogLevel, rest *golog.LogLevel, named map[string]golog.LogLevel) golog.Config {
	libraries := golog.LevelError
	switch {
	case rest != nil:
		libraries, own = *rest, min(own, *rest)
	case own == golog.LevelDebug:
		libraries = own
	}
	// p2p-config logs each step of constructing the host at level debug, and repeats the error of a host that fails to start.
	construction := golog.LevelDPanic
	if libraries < golog.LevelError {
		construction = max(libraries, golog.LevelInfo)
	}
	levels := map[string]golog.LogLevel{OwnLogger: own, "p2p-config": construction}
	maps.Copy(levels, named)
	return golog.Config{Format: golog.PlaintextOutput, Level: libraries, URL: sinkScheme + ":", SubsystemLevels: levels}
}

// exempting is a rate-limited handler that lifts the limit for the subsystems that GOLOG_LOG_LEVEL names.
type exempting struct {
	slog.Handler
	unlimited slog.Handler
	named     map[string]golog.LogLevel
}

func (h exempting) WithAttrs(attrs []slog.Attr) slog.Handler {
	for _, a := range attrs {
		if _, ok := h.named[a.Value.String()]; ok && a.Key == "logger" {
			return h.unlimited.WithAttrs(attrs)
		}
	}
	return h.Handler.WithAttrs(attrs)
}

// readable is a handler that converts errors and values of named types to text. Without it, go-log would write {} for
// an error and raw bytes for an ID.
type readable struct{ slog.Handler }

func (h readable) Handle(ctx context.Context, r slog.Record) error {
	out := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	r.Attrs(func(a slog.Attr) bool {
		out.AddAttrs(readableAttr(a))
		return true
	})
	return h.Handler.Handle(ctx, out)
}

func (h readable) WithAttrs(attrs []slog.Attr) slog.Handler {
	out := make([]slog.Attr, len(attrs))
	for i, a := range attrs {
		out[i] = readableAttr(a)
	}
	return readable{h.Handler.WithAttrs(out)}
}

func (h readable) WithGroup(name string) slog.Handler { return readable{h.Handler.WithGroup(name)} }

func readableAttr(a slog.Attr) slog.Attr {
	value := a.Value.Resolve()
	if value.Kind() != slog.KindAny {
		return a
	}
	switch v := value.Any().(type) {
	case error, fmt.Stringer:
		return slog.String(a.Key, fmt.Sprint(v)) // unlike a direct call, this tolerates a nil pointer
	}
	return a
}
