package main

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/input"
)

func (a *app) stateHistoryCommand() *cobra.Command {
	var owner string
	c := &cobra.Command{
		Use:   "history KEY",
		Short: "List the known versions of a key",
		Long: `List the known versions of a key, newest first: the current value, values of other nodes that lost a conflict, and values that
were replaced or deleted since this node started. The node keeps up to state.history earlier values of each key. The history is
held in memory and is lost on restart.

'p2pnode state get KEY --at VERSION' reads a version, and 'p2pnode state revert KEY VERSION' restores it.`,
		Args: exactArgs("KEY"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				versions, err := node.History(ctx, args[0], owner)
				if err != nil {
					return err
				}
				return a.showVersions(ctx, versions, &names{node: node}, time.Now())
			})
		},
	}
	c.Flags().Var((*nonEmpty)(&owner), "owner", "for a per-owner key such as ~/role, the owner: a name, peer ID or ID suffix")
	return c
}

func (a *app) showVersions(ctx context.Context, versions api.Versions, who *names, now time.Time) error {
	if a.json {
		return a.writeJSON(struct {
			Schema   string          `json:"schema"`
			Versions []api.PastValue `json:"versions"`
			Cut      bool            `json:"cut"`
			Cause    string          `json:"cause,omitempty"`
		}{"p2pnode.history/v1", orEmpty(versions.Items), versions.Cut, versions.Cause})
	}
	if a.quiet {
		for _, v := range versions.Items {
			a.printf("%s\n", v.Version)
		}
		return nil
	}
	t := a.table("VER", "OWNER", "SIZE", "WRITTEN", "VALUE", "")
	for _, v := range versions.Items {
		bytes, value, note := size(v.Size), "(binary)", ""
		switch {
		case v.Deleted:
			bytes, value = none, cmp.Or(endingNotes[versions.Cause], "(deleted)")
		case v.Text != nil:
			value = cell(*v.Text, 32)
		}
		if v.Current {
			note = "now"
		}
		t.row(v.Version, who.writer(ctx, v.Value), bytes, age(v.Written.Time, now), value, note)
	}
	if err := t.write(); err != nil {
		return err
	}
	if versions.Cut {
		a.note("older versions are no longer stored")
	}
	return nil
}

func (a *app) stateRevertCommand() *cobra.Command {
	var o api.WriteOptions
	var ttl duration
	var condition writeCondition
	c := &cobra.Command{
		Use:   "revert KEY VERSION",
		Short: "Restore an earlier value of a key",
		Long: `Set a key to the value that it had at one of the versions that 'p2pnode state history KEY' lists. This writes a new version and
does not remove any version from the history.`,
		Args: exactArgs("KEY", "VERSION"),
		RunE: func(c *cobra.Command, args []string) (err error) {
			if err := checkWait(o.Wait); err != nil {
				return err
			}
			to, err := input.Int[uint64](args[1])
			if err != nil || to == 0 {
				return usageError("VERSION %q: must be a positive integer", args[1])
			}
			if err := condition.apply(c.Flags(), &o); err != nil {
				return err
			}
			o.TTL = ttl.d
			return a.write(c.Context(), o, func(ctx context.Context, node *api.Client, o api.WriteOptions) error {
				w, err := node.Revert(ctx, args[0], to, o)
				if err != nil {
					return err
				}
				return a.showWritten(ctx, node, w)
			})
		},
	}
	f := c.Flags()
	f.Var(&ttl, "ttl", "delete the key after this time, such as 1h")
	condition.addFlags(f, "write")
	f.StringVar(&o.Wait, "wait", "", "wait until this many other members have the change: a number, or all")
	return c
}
