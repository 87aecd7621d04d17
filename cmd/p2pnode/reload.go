package main

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/logging"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) reloadCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "reload",
		Short: "Apply changes of config.toml to a running node",
		Long: `Make a running node read its configuration file again. These settings take effect at once:
` + reloadableKeys() + `

The node joins the topics that were added and leaves those that were removed. If 'p2pnode topics leave' would refuse that, nothing
changes. A list with another first topic needs a restart. The API's token file and certificate are read again.

Other settings that have changed are listed in a warning, and take effect at the next start. The flags and the environment with
which the node was started still override the file, and so do changes made with 'p2pnode tags'. Changes made with 'p2pnode log
level' are discarded. If the file is invalid, nothing changes and the exit code is 2.

SIGHUP does not reload: it stops the node. In a systemd unit, use this command as ExecReload.`,
		Example: `  p2pnode reload
  p2pnode reload --home /var/lib/p2pnode --json`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				r, err := node.Reload(ctx)
				if err != nil {
					return err
				}
				return a.showReloaded(r)
			})
		},
	}
}

func (a *app) showReloaded(r api.Reloaded) error {
	if a.json {
		return a.writeJSON(struct {
			Schema string `json:"schema"`
			api.Reloaded
		}{"p2pnode.reloaded/v1", r})
	}
	keys := func(keys []string) string { return plain(strings.Join(keys, ", ")) }
	switch {
	case a.quiet:
	case r.File == "" && len(r.Applied) == 0:
		a.printf("nothing to reload: the node has no configuration file\n")
	default:
		a.printf("reloaded %s: applied %s\n", firstOf(plain(r.File), "the defaults"), firstOf(keys(r.Applied), "no changes"))
	}
	if len(r.Overridden) > 0 {
		a.warn("the node's flags or environment override the file for "+keys(r.Overridden), "")
	}
	if len(r.Restart) > 0 {
		a.warn("a restart is needed to apply "+keys(r.Restart), "")
	}
	return nil
}

// reloadableKeys lists the reloadable settings for the help text.
func reloadableKeys() (lines string) {
	for _, s := range config.SettingsAndTables() {
		if s.Reloadable() {
			lines += "\n  " + s.Key
		}
	}
	return lines
}

// process is the part of a running node's program that the API can control.
type process struct {
	node   *node.Node
	server *api.Server
	log    *slog.Logger
	logs   *logging.Log
	load   func() (node.Config, config.Layers, error) // reads the configuration as at the start

	reloading sync.Mutex                  // guards loaded
	started   config.Layers               // the sources of the settings that a reload does not change
	loaded    config.Layers               // those of the others
	running   atomic.Pointer[node.Config] // the settings in effect
}

// operations returns the functions for the API.
func (p *process) operations() api.Process {
	return api.Process{
		Reload:    p.reload,
		Settings:  p.settings,
		LogLevels: p.logs.Levels.Change,
		Describe: func() (map[string]string, []api.LogRecord) {
			return publicSettings(*p.running.Load()), p.logs.Recent.All()
		},
	}
}

func (p *process) reload(ctx context.Context) (api.Reloaded, error) {
	p.reloading.Lock()
	defer p.reloading.Unlock()
	read, from, err := p.load()
	if err != nil {
		return api.Reloaded{}, p.notReloaded(err)
	}
	next, r := planReload(*p.running.Load(), read, from)
	serving := apiConfig(&next)
	if err := serving.CheckFiles(); err != nil {
		return api.Reloaded{}, p.notReloaded(err)
	}
	if err := p.node.Reload(ctx, next); err != nil {
		return api.Reloaded{}, p.notReloaded(err)
	}
	p.running.Store(&next)
	p.loaded = from
	err = errors.Join(p.server.Reload(serving), p.logs.Levels.Configure(next.Log.Level))
	p.log.Info("configuration reloaded", "file", r.File, "applied", r.Applied, "needs_restart", r.Restart)
	return r, err
}

func (p *process) settings() api.Settings {
	p.reloading.Lock()
	defer p.reloading.Unlock()
	running := *p.running.Load()
	s := api.Settings{Items: config.Shown(running, p.started, p.loaded), Pending: []string{}}
	if read, from, err := p.load(); err == nil { // 'config check' explains an invalid file
		_, r := planReload(running, read, from)
		s.Pending = append(r.Applied, r.Restart...)
	}
	return s
}

// notReloaded logs a failed reload and gives an invalid configuration a code that the API can send. The error is not logged, since
// it may quote the file.
func (p *process) notReloaded(err error) error {
	p.log.Warn("the configuration was not reloaded; the previous settings stay in effect")
	if e, ok := errors.AsType[*node.Error](err); ok && e.Exit == node.ExitUsage {
		return node.NewError(node.CodeValidation, nil, "nothing was reloaded: "+e.Detail, e.Hint)
	}
	return err
}

// planReload returns running with the reloadable settings of read, and a report of the differences.
func planReload(running, read node.Config, from config.Layers) (node.Config, api.Reloaded) {
	r := api.Reloaded{File: from.File(), Applied: []string{}, Restart: []string{}, Overridden: []string{}}
	for _, s := range config.SettingsAndTables() {
		key := s.Key
		old, now := config.ValueOf(reflect.ValueOf(&running).Elem(), key), config.ValueOf(reflect.ValueOf(read), key)
		if s.Reloadable() && from.Overridden(key) {
			r.Overridden = append(r.Overridden, key)
		}
		switch {
		case sameSetting(old, now):
		case key == "network.topics" && running.Network.Topics[0] != firstOf(read.Network.Topics...):
			r.Restart = append(r.Restart, key)
		case s.Reloadable():
			old.Set(now)
			r.Applied = append(r.Applied, key)
		default:
			r.Restart = append(r.Restart, key)
		}
	}
	return running, r
}

// sameSetting reports whether two values of a setting are equal. An empty list or table equals a nil one.
func sameSetting(x, y reflect.Value) bool {
	empty := func(v reflect.Value) bool {
		return (v.Kind() == reflect.Slice || v.Kind() == reflect.Map) && v.Len() == 0
	}
	return empty(x) && empty(y) || reflect.DeepEqual(x.Interface(), y.Interface())
}
