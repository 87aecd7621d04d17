package main

import (
	"context"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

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
			return a.showConfig(api.Settings{Items: shownSettings(cfg, from, from)}, false, origin)
		},
	}
	show.Flags().BoolVar(&origin, "origin", false, "show the source of each value")
	show.Flags().BoolVar(&offline, "offline", false, "do not ask the running node")
	show.Flags().Var((*nonEmpty)(&file), "config", "configuration file (default: config.toml in the default location, if it exists)")
	addConfigFlags(show.Flags())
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
	return flags.Changed("config") || slices.ContainsFunc(settings(), func(s setting) bool { return flags.Changed(s.tag.Get("flag")) })
}

// shownSettings lists cfg. Its reloadable settings come from loaded, and the others from started.
func shownSettings(cfg node.Config, started, loaded layers) (all []api.Setting) {
	startedLines, loadedLines := linesOf(started.text), linesOf(loaded.text)
	for _, s := range settings() {
		origin := started.origin(s, startedLines)
		if s.reloadable() {
			origin = loaded.origin(s, loadedLines)
		}
		all = append(all, api.Setting{Key: s.key, Value: s.shown(valueOf(reflect.ValueOf(cfg), s.key)), Origin: origin})
	}
	return append(all, shownTables(cfg, loaded.name)...)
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

// origin is where the value of s comes from, and what it hides.
func (l layers) origin(s setting, lines map[string]int) string {
	var said []string
	if l.flags.Exists(s.key) {
		said = append(said, "flag --"+s.tag.Get("flag"))
	}
	if s.key == inviteKey && os.Getenv(envInvite) != "" {
		said = append(said, "env "+envInvite)
	} else if l.env.Exists(s.key) {
		said = append(said, "env "+s.env())
	}
	if l.file.Exists(s.key) {
		said = append(said, fmt.Sprintf("%s:%d", l.name, lines[s.key]))
	}
	if len(said) == 0 {
		return l.defaultOrigin(s.key)
	}
	if len(said) > 1 {
		said[0] += " (hides " + strings.Join(said[1:], ", ") + ")"
	}
	return said[0]
}

// defaultOrigin is the profile when that makes a difference for the setting.
func (l layers) defaultOrigin(key string) string {
	value := func(profile string) any {
		return valueOf(reflect.ValueOf(node.DefaultConfig(profile)), key).Interface()
	}
	for _, other := range []string{node.ProfileLocal, node.ProfileLAN, node.ProfileWAN} {
		if key != "profile" && !reflect.DeepEqual(value(other), value(l.chosen)) {
			return "profile " + l.chosen
		}
	}
	return "default"
}

// shown returns the value v of the setting as TOML, without a secret.
func (s setting) shown(v reflect.Value) string {
	if s.key == "check_headers" && v.Len() > 0 {
		return `"(hidden)"`
	}
	if s.key == inviteKey && v.String() != "" && !strings.HasPrefix(v.String(), "@") {
		return `"(hidden)"`
	}
	return tomlValue(v)
}
