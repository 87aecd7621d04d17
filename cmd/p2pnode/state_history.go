package main

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) stateHistoryCommand() *cobra.Command {
	var owner, prefix string
	c := &cobra.Command{
		Use:   "history KEY | --prefix PREFIX",
		Short: "List the versions of a key, or the changes under a prefix",
		Long: `List the known versions of a key, newest first: the current value, values of other nodes that lost a conflict, and up to 64 that
were replaced or deleted. 'p2pnode state get KEY --at VERSION' reads a version, and 'p2pnode state revert KEY VERSION' restores it.

With --prefix, list all changes of the keys that begin with it, oldest first. TIME is when a change took effect on this node, and
'p2pnode state revert --prefix PREFIX --to TIME' undoes that change and all later ones.

Each node keeps its own history on its disk, up to state.history_size for each topic. Both lists show where it has gaps.`,
		Example: `  p2pnode state history app/mode
  p2pnode state history --prefix app/`,
		Args: argsOrPrefix("KEY"),
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return a.talk(c.Context(), historyTimeout, func(ctx context.Context, node *api.Client) error {
					return a.showPrefixHistory(ctx, node, prefix)
				})
			}
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				versions, err := node.History(ctx, args[0], owner)
				if err != nil {
					return err
				}
				return a.showVersions(ctx, versions, &names{node: node})
			})
		},
	}
	c.Flags().Var((*nonEmpty)(&owner), "owner", "for a per-owner key such as ~/role, the owner: a name, peer ID or ID suffix")
	c.Flags().StringVar(&prefix, "prefix", "", "list the changes of all keys that begin with this text; '' selects every key")
	return c
}

// argsOrPrefix accepts either the named arguments, or none and the flag --prefix.
func argsOrPrefix(names ...string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if !c.Flags().Changed("prefix") {
			return exactArgs(names...)(c, args)
		}
		if len(args) > 0 {
			return usageError("--prefix cannot be used with %s", names[0])
		}
		return refuseFlags(c, "--prefix", "owner")
	}
}

// refuseFlags returns an error if one of the named flags was given. with names what excludes them.
func refuseFlags(c *cobra.Command, with string, names ...string) error {
	for _, name := range names {
		if c.Flags().Changed(name) {
			return usageError("--%s cannot be used with %s", name, with)
		}
	}
	return nil
}

func (a *app) showVersions(ctx context.Context, versions api.Versions, who *names) error {
	if a.json {
		return a.writeJSON(struct {
			Schema   string           `json:"schema"`
			Versions []api.PastValue  `json:"versions"`
			Cut      bool             `json:"cut"`
			Cause    string           `json:"cause,omitempty"`
			Gaps     []api.HistoryGap `json:"gaps,omitempty"`
		}{"p2pnode.history/v1", orEmpty(versions.Items), versions.Cut, versions.Cause, versions.Gaps})
	}
	if a.quiet {
		for _, v := range versions.Items {
			a.printf("%s\n", v.Version)
		}
		return nil
	}
	t := a.table("VER", "WRITER", "SIZE", "WRITTEN", "VALUE", "")
	for _, v := range versions.Items {
		bytes, cause, note := size(v.Size), "", ""
		if v.Deleted {
			bytes = none
		}
		if v.Current {
			cause, note = versions.Cause, "now"
		}
		t.row(v.Version, who.recorded(ctx, v.Value, v.Writer), bytes, historyTime(v.Written.Time), valueCell(v.Value, cause), note)
	}
	if err := t.write(); err != nil {
		return err
	}
	if versions.Cut {
		a.note("older versions are not listed; 'p2pnode state history --prefix KEY' has all that are stored")
	}
	for _, g := range versions.Gaps[max(0, len(versions.Gaps)-maxGapNotes):] {
		a.note("%s", describeGap(g))
	}
	if earlier := len(versions.Gaps) - maxGapNotes; earlier > 0 {
		a.note("and %s, which --prefix lists", count(earlier, "earlier gap"))
	}
	return nil
}

// maxGapNotes is how many gaps follow the versions of a key. Every restart adds one.
const maxGapNotes = 3

// historyTime formats t in the local zone, as --to accepts it.
func historyTime(t time.Time) string {
	if t.IsZero() {
		return none
	}
	return t.Local().Format("2006-01-02T15:04:05.000Z07:00")
}

// valueCell abbreviates a value. cause is why a value that is gone was removed, or "" for a delete.
func valueCell(v api.Value, cause string) string {
	switch {
	case v.Deleted:
		return cmp.Or(endingNotes[cause], "(deleted)")
	case v.Text != nil:
		return cell(*v.Text, 32)
	}
	return "(binary)"
}

// recorded returns the name that the writer of v had, or else its present one.
func (n *names) recorded(ctx context.Context, v api.Value, name string) string {
	if name != "" {
		return cell(name, 32)
	}
	return n.writer(ctx, v)
}

func describeGap(g api.HistoryGap) string {
	if g.From.IsZero() {
		return "gap before " + historyTime(g.To.Time) + ": " + plain(g.Detail)
	}
	return "gap from " + historyTime(g.From.Time) + " to " + historyTime(g.To.Time) + ": " + plain(g.Detail)
}
