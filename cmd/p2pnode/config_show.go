package main

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) configCommand() *cobra.Command {
	var file string
	var origin, offline bool
	show := &cobra.Command{
		Use:   "show",
		Short: "Show the effective settings",
		Long: `Show the settings of the running node, including those from its flags and its environment. With --origin, also show the source of each value and the
sources that it overrides. Flags override environment variables, which override config.toml, which overrides the profile.

If no node is running, or with --offline, --config or a flag of 'p2pnode run', show the settings that 'p2pnode run' would use here
with the same flags. With --node, they include those that the testnet passes.`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			if !offline && !hasConfigFlags(c.Flags()) {
				if shown, running := a.runningSettings(c.Context()); running {
					return a.showConfig(shown, true, origin)
				}
			}
			cfg, from, err := a.loadLayers(file, c.Flags())
			if err != nil {
				return err
			}
			return a.showConfig(api.Settings{Items: config.Shown(cfg, from, from)}, false, origin)
		},
	}
	show.Flags().BoolVar(&origin, "origin", false, "show the source of each value")
	show.Flags().BoolVar(&offline, "offline", false, "do not ask the running node")
	show.Flags().Var((*nonEmpty)(&file), "config", "configuration file (default: config.toml in the default location, if it exists)")
	config.AddFlags(show.Flags())
	return parent("config", "Show or check the configuration", show, a.configCheckCommand())
}

// runningSettings returns the settings of the running node. It reports false if there is none that answers.
func (a *app) runningSettings(ctx context.Context) (s api.Settings, running bool) {
	err := a.ask(ctx, func(ctx context.Context, client *api.Client) (err error) {
		s, err = client.Settings(ctx)
		return err
	})
	if err == nil {
		return s, true
	}
	if e := explain(err, a); e.Code != node.CodeAPINotRunning || a.namedAPI() != "" {
		a.warn("these settings lack the running node's flags and environment: "+e.Detail, "")
	}
	return s, false
}

// hasConfigFlags reports whether the command line gives a setting or a file.
func hasConfigFlags(flags *pflag.FlagSet) bool {
	return flags.Changed("config") || slices.ContainsFunc(config.Settings(), func(s config.Setting) bool { return flags.Changed(s.Tag.Get("flag")) })
}

func (a *app) showConfig(shown api.Settings, running, origin bool) error {
	all := shown.Items
	if len(shown.Pending) > 0 {
		a.warn("the running node has not applied the file's changes of "+plain(strings.Join(shown.Pending, ", ")), a.next("reload"))
	}
	if a.json {
		return a.writeJSON(struct {
			Schema   string        `json:"schema"`
			Settings []api.Setting `json:"settings"`
			Running  bool          `json:"running"` // the settings are those of a running node
		}{"p2pnode.config/v1", all, running})
	}
	headings := []string{"KEY", "VALUE", "ORIGIN"}
	if !origin {
		headings = headings[:2]
	}
	t := a.table(headings...)
	for _, s := range all {
		if origin {
			t.row(plain(s.Key), cell(s.Value, 48), plain(s.Origin))
		} else {
			t.row(plain(s.Key), plain(s.Value))
		}
	}
	return t.write()
}
