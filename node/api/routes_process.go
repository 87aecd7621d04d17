package api

// This file holds the routes that act on the process around the node, and their client methods.

import (
	"bytes"
	"context"
	"net/http"
	"runtime/pprof"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/node"
)

const (
	reloadPath    = "/v1/reload"
	logLevelsPath = "/v1/node/log-levels"
	debugPath     = "/v1/debug"
	settingsPath  = "/v1/config"
)

// Process holds the operations that only the program around a node can carry out, because it owns the configuration file and the
// log. Each function must be safe for concurrent use. If one is nil, its route responds with not-found.
type Process struct {
	// Reload reads the configuration again and applies what can change at run time.
	Reload func(ctx context.Context) (Reloaded, error)
	// LogLevels applies a change, which may be empty, and returns the levels in effect.
	LogLevels func(LogLevelChange) (LogLevels, error)
	// Describe returns the settings in effect and the recent log. Neither may contain secrets or users' data.
	Describe func() (settings map[string]string, log []LogRecord)
	// Settings returns the settings in effect, for an administrator.
	Settings func() Settings
}

// Settings are the settings with which a node runs.
type Settings struct {
	Items   []Setting `json:"items"`
	Pending []string  `json:"pending" doc:"the settings that have changed in the file, and wait for a reload or a restart"`
}

// Setting is one key of config.toml.
type Setting struct {
	Key    string `json:"key"`
	Value  string `json:"value" doc:"as TOML; invites and the headers of checks are hidden"`
	Origin string `json:"origin" doc:"the flag, variable, line or profile that sets it"`
}

// Reloaded is the result of a reload. Its lists hold keys of config.toml.
type Reloaded struct {
	File       string   `json:"file" doc:"the configuration file that was read; empty if there is none"`
	Applied    []string `json:"applied" doc:"the settings that changed and are now in effect"`
	Restart    []string `json:"needs_restart" doc:"the settings that differ from those in effect, but change only at the next start"`
	Overridden []string `json:"overridden" doc:"the settings of the file that a flag or an environment variable of the node overrides"`
}

// LogLevels are the minimum levels that a node logs.
type LogLevels struct {
	Node       string            `json:"node" doc:"the level of the node itself, the subsystem p2pnode"`
	Libraries  string            `json:"libraries" doc:"the level of the libraries that subsystems does not list"`
	Subsystems map[string]string `json:"subsystems" doc:"the subsystems that were given a level by name"`
}

// LogLevelChange is a change to the log levels. It lasts until the node reloads or stops.
type LogLevelChange struct {
	Reset      bool              `json:"reset,omitempty" doc:"discard all earlier changes first"`
	Level      string            `json:"level,omitempty" maxLength:"16" doc:"debug, info, warn or error, with the meaning of log.level"`
	Subsystems map[string]string `json:"subsystems,omitempty" maxProperties:"64" doc:"levels by subsystem, such as p2pnode, dht or pubsub"`
}

// LogRecord is one message of the node's log.
type LogRecord struct {
	Time    Time              `json:"time"`
	Level   string            `json:"level"`
	Message string            `json:"msg"`
	Fields  map[string]string `json:"fields,omitempty"`
}

// Diagnostics describes the process of a node. It holds no secrets and no users' data.
type Diagnostics struct {
	Settings   map[string]string `json:"settings" doc:"the settings in effect, as TOML values; commands are shown without their arguments; empty without the scope admin"`
	Log        []LogRecord       `json:"log" doc:"the node's recent messages of level info and above, oldest first, without the fields that may hold users' data"`
	Goroutines string            `json:"goroutines" doc:"the goroutine profile, as text"`
	Heap       []byte            `json:"heap" doc:"the heap profile, for go tool pprof; it holds sizes and call stacks, but no contents"`
}

func (s *Server) registerProcess(api huma.API) {
	route(api, operation(api, http.MethodPost, reloadPath, "reload", "Read the configuration again and apply it"), s.reload)
	route(api, operation(api, http.MethodGet, logLevelsPath, "log-levels", "Get the log levels"),
		func(ctx context.Context, _ *struct{}) (*output[LogLevels], error) {
			return s.logLevels(ctx, &logLevelsInput{})
		})
	route(api, operation(api, http.MethodPatch, logLevelsPath, "log-levels-change", "Change the log levels until the next reload or start"), s.logLevels)
	route(api, operation(api, http.MethodGet, debugPath, "debug", "Get the settings, the recent log and profiles of the process"), s.diagnostics)
	route(api, operation(api, http.MethodGet, settingsPath, "config", "Get the settings in effect, and their origins"), s.settings)
}

func notOffered() *Error {
	return problem(node.CodeNotFound, "the program that runs this node does not offer the operation", "set it in api.Config.Process")
}

func (s *Server) reload(ctx context.Context, _ *struct{}) (*output[Reloaded], error) {
	if s.cfg.Process.Reload == nil {
		return nil, notOffered()
	}
	r, err := s.cfg.Process.Reload(ctx)
	if err != nil {
		return nil, s.fail(err, "")
	}
	return &output[Reloaded]{r}, nil
}

func (s *Server) settings(context.Context, *struct{}) (*output[Settings], error) {
	if s.cfg.Process.Settings == nil {
		return nil, notOffered()
	}
	return &output[Settings]{s.cfg.Process.Settings()}, nil
}

type logLevelsInput struct{ Body LogLevelChange }

func (s *Server) logLevels(_ context.Context, in *logLevelsInput) (*output[LogLevels], error) {
	if s.cfg.Process.LogLevels == nil {
		return nil, notOffered()
	}
	levels, err := s.cfg.Process.LogLevels(in.Body)
	if err != nil {
		return nil, s.fail(err, "")
	}
	return &output[LogLevels]{levels}, nil
}

// diagnostics does not call the node, so that it also works while the node is stuck.
func (s *Server) diagnostics(ctx context.Context, _ *struct{}) (*output[Diagnostics], error) {
	if s.cfg.Process.Describe == nil {
		return nil, notOffered()
	}
	var goroutines, heap bytes.Buffer
	if err := pprof.Lookup("goroutine").WriteTo(&goroutines, 1); err != nil { // level 2 would print the arguments of calls
		return nil, s.fail(err, "")
	}
	if err := pprof.WriteHeapProfile(&heap); err != nil {
		return nil, s.fail(err, "")
	}
	d := Diagnostics{Goroutines: goroutines.String(), Heap: heap.Bytes()}
	d.Settings, d.Log = s.cfg.Process.Describe()
	if rightsOf(ctx).scope < scopeAdmin {
		d.Settings = map[string]string{}
	}
	return &output[Diagnostics]{d}, nil
}
