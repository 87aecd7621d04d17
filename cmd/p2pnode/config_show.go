package main

import (
	"fmt"
	"os"
	"reflect"
	"strings"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node"
)

func (a *app) configCommand() *cobra.Command {
	var file string
	var origin bool
	show := &cobra.Command{
		Use:   "show",
		Short: "Show the effective settings",
		Long: `Show the settings that 'p2pnode run' would use with the same flags. With --origin, also show the source of each value and the
sources that it overrides. Flags override environment variables, which override config.toml, which overrides the profile.

The command does not ask a running node, so it does not know that node's flags. With --node, it includes those that the testnet passes.`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, from, err := a.loadLayers(file, c.Flags())
			if err != nil {
				return err
			}
			return a.showConfig(cfg, from, origin)
		},
	}
	show.Flags().BoolVar(&origin, "origin", false, "show the source of each value")
	show.Flags().Var((*nonEmpty)(&file), "config", "configuration file (default: config.toml in the default location, if it exists)")
	addConfigFlags(show.Flags())
	return parent("config", "Show or check the configuration", show, a.configCheckCommand())
}

// shownSetting is a setting as --json writes it.
type shownSetting struct {
	Key    string `json:"key"`
	Value  string `json:"value"` // as in config.toml
	Origin string `json:"origin"`
}

func (a *app) showConfig(cfg node.Config, from layers, origin bool) error {
	lines := linesOf(from.text)
	all := make([]shownSetting, 0, len(lines))
	for _, s := range settings() {
		all = append(all, shownSetting{s.key, s.shown(valueOf(reflect.ValueOf(cfg), s.key)), from.origin(s, lines)})
	}
	all = append(all, shownTables(cfg, from.name)...)
	if a.json {
		return a.writeJSON(struct {
			Schema   string         `json:"schema"`
			Settings []shownSetting `json:"settings"`
		}{"p2pnode.config/v1", all})
	}
	headings := []string{"KEY", "VALUE", "ORIGIN"}
	if !origin {
		headings = headings[:2]
	}
	t := a.table(headings...)
	for _, s := range all {
		if origin {
			t.row(s.Key, cell(s.Value, 48), plain(s.Origin))
		} else {
			t.row(s.Key, plain(s.Value))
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
