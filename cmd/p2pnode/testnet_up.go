package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/display"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/testnet"
)

func (a *app) testnetUpCommand(o *testnet.Options) *cobra.Command {
	var n int
	var assignments []string
	c := &cobra.Command{
		Use:   "up -n N",
		Short: "Start N nodes and wait until they converge",
		Long: `Start N nodes as separate processes on free loopback ports, and wait until all of them hold the same state. Without
--timeout, it waits for as long as the nodes make progress, and gives up after at least 30 s without any.

A testnet that is stopped, as after a reboot, is resumed with its data and settings, and without its faults. It keeps its number of
nodes, unless -n is higher. Only 'p2pnode testnet down' erases a testnet.

To run another command against one of them, pass --node nX or --node NAME/nX.

--set writes a key of config.toml for all nodes, such as --set state.max_memory=1GiB --set network.topics=main,logs. The testnet
itself chooses the profile, the names and the addresses.`,
		SuggestFor: []string{"start", "create"},
		Args:       exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			var err error
			if o.Config, err = testnetConfig(assignments, o.Voters); err != nil {
				return err
			}
			if stopped, err := testnet.List(*o); err == nil && len(stopped) > 0 && !c.Flags().Changed("nodes") {
				n = len(stopped)
			}
			r, err := a.upWithProgress(c.Context(), a.testnetOptions(o), n)
			if err != nil {
				return err
			}
			return a.showReport(r)
		},
	}
	c.Flags().IntVarP(&n, "nodes", "n", 5, "number of nodes")
	c.Flags().BoolVar(&o.Coordinates, "coordinates", false, "enable network coordinates on all nodes, for 'p2pnode rtt'")
	c.Flags().IntVar(&o.Voters, "voters", 0, "make the first K nodes the voters of a consensus group, for locks and total order")
	c.Flags().BoolVar(&o.Browsers, "browsers", false, "listen on WebSocket, WebTransport and WebRTC too")
	c.Flags().StringArrayVar(&assignments, "set", nil, "give all nodes a setting, as `KEY=VALUE`; repeatable")
	return c
}

// upWithProgress calls testnet.Up. On a terminal, one line shows its progress until it ends.
func (a *app) upWithProgress(ctx context.Context, o testnet.Options, n int) (testnet.Report, error) {
	const clearLine = "\r\x1b[K"
	if isTerminal(a.err) && os.Getenv("TERM") != "dumb" && !a.quiet {
		o.Progress = func(p testnet.Progress) {
			fmt.Fprintf(a.err, clearLine+"%d of %d nodes are ready, and %d agree", p.Ready, p.Nodes, p.Agreeing)
		}
		defer fmt.Fprint(a.err, clearLine)
	}
	return testnet.Up(ctx, o, n)
}

// testnetSettings are the settings that a testnet chooses itself.
var testnetSettings = []string{"profile", "node.name", "node.identity_file", "network.name", "network.listen", "network.bootstrap", "api.listen"}

// testnetConfig checks the arguments of --set and returns them as the text of a config.toml. Of two values for one key the later wins.
func testnetConfig(assignments []string, voters int) (string, error) {
	all, cfg := config.Settings(), node.DefaultConfig(node.ProfileLocal)
	var keys []string
	for _, s := range all {
		keys = append(keys, s.Key)
	}
	lines := map[string]string{}
	for _, assignment := range assignments {
		key, text, found := strings.Cut(assignment, "=")
		i := slices.Index(keys, key)
		switch {
		case !found:
			return "", usageError("--set %q: must be KEY=VALUE, such as state.max_memory=512", assignment)
		case i < 0:
			return "", usageError("--set %q: no such setting%s", key, display.Suggest(config.LikelyKey(key)))
		case slices.Contains(testnetSettings, key), key == "consensus.voters" && voters > 0:
			return "", usageError("--set %s: the testnet chooses this setting itself", key)
		}
		value, err := all[i].Parse(text)
		if err != nil {
			return "", usageError("--set %s=%q: %v", key, text, err)
		}
		field := config.ValueOf(reflect.ValueOf(&cfg).Elem(), key)
		field.Set(reflect.ValueOf(value).Convert(field.Type()))
		lines[key] = key + " = " + config.TOMLValue(field) + "\n"
	}
	cfg.DataDir, cfg.API.Listen = ".", config.APIOff // each node has its own
	if err := cfg.Validate(); err != nil {
		return "", err
	}
	return strings.Join(slices.Sorted(maps.Values(lines)), ""), nil
}
