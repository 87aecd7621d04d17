package main

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/records"
)

func (a *app) stateLsCommand() *cobra.Command {
	var o api.ListOptions
	var sort string
	var userKeys bool
	c := &cobra.Command{
		Use:   "ls [PREFIX]",
		Short: "List keys",
		Long: `List keys. If any key has a time to live, the EXPIRES column shows the remaining time.

An owner shown as "a via b" means that a wrote the key and b adopted it after a died or left.

The table leaves out the keys in which jobs are stored, unless PREFIX begins with work/. --json and --quiet list them,
unless --user-keys is given.`,
		Args: argsBetween(0, "PREFIX"),
		RunE: func(c *cobra.Command, args []string) error {
			order, ok := entryOrders[sort]
			if !ok {
				return usageError("--sort %q: must be key, updated or size", sort)
			}
			if len(args) == 1 {
				o.Prefix = args[0]
			}
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				if a.quiet && !a.json {
					node = node.WithoutValues()
				}
				entries, err := listEntries(ctx, node, o)
				if err != nil {
					return err
				}
				if userKeys && !gossipstate.Internal(o.Prefix+"/") {
					entries = slices.DeleteFunc(entries, func(e api.Value) bool { return gossipstate.Internal(e.Key) })
				}
				slices.SortStableFunc(entries, order)
				if a.json {
					return a.writeJSON(struct {
						Schema  string      `json:"schema"`
						Entries []api.Value `json:"entries"`
					}{"p2pnode.state/v1", orEmpty(entries)})
				}
				if a.quiet {
					var keys strings.Builder
					for _, e := range entries {
						keys.WriteString(plain(e.Key) + "\n")
					}
					a.printf("%s", &keys)
					return nil
				}
				return a.showEntries(ctx, a.withoutJobKeys(entries, o.Prefix), &names{node: node}, time.Now())
			})
		},
	}
	c.Flags().Var((*nonEmpty)(&o.Owner), "owner", "list only this owner's entries: a name, peer ID or ID suffix")
	c.Flags().BoolVar(&o.Tombstones, "tombstones", false, "include deleted keys whose tombstones are still stored")
	c.Flags().BoolVar(&o.LiveOwners, "live", false, "list only keys whose writer is alive or suspect")
	c.Flags().BoolVar(&o.AtRisk, "at-risk", false, "list only shared keys whose writer is gone and that no node has adopted")
	c.Flags().StringVar(&sort, "sort", "key", "sort order: key, updated (newest first) or size (largest first)")
	userKeysFlag(c, &userKeys)
	return c
}

func userKeysFlag(c *cobra.Command, value *bool) {
	c.Flags().BoolVar(value, "user-keys", false, "leave out p2pnode's own keys under work/ and ~/.p2pnode/, unless PREFIX asks for them")
}

// withoutJobKeys removes the keys of jobs from entries, unless prefix asks for them, and says how many it removed.
func (a *app) withoutJobKeys(entries []api.Value, prefix string) []api.Value {
	if strings.HasPrefix(prefix+"/", nonce.Prefix) {
		return entries
	}
	all := len(entries)
	entries = slices.DeleteFunc(entries, func(e api.Value) bool { return records.IsKey(e.Key) })
	if hidden := all - len(entries); hidden > 0 {
		a.note("not shown: %s of jobs; see %s", count(hidden, "key"), a.next("state", "ls", nonce.Prefix))
	}
	return entries
}

var entryOrders = map[string]func(x, y api.Value) int{
	"key":     func(x, y api.Value) int { return cmp.Or(cmp.Compare(x.Key, y.Key), cmp.Compare(x.Owner, y.Owner)) },
	"updated": func(x, y api.Value) int { return y.Written.Compare(x.Written.Time) },
	"size":    func(x, y api.Value) int { return cmp.Compare(y.Size, x.Size) },
}

func (a *app) showEntries(ctx context.Context, entries []api.Value, who *names, now time.Time) error {
	if len(entries) == 0 {
		a.note("no keys")
		return nil
	}
	headings := []string{"KEY", "VER", "OWNER", "SIZE", "UPDATED"}
	expiring := slices.ContainsFunc(entries, func(e api.Value) bool { return !e.Expires.IsZero() })
	if expiring {
		headings = append(headings, "EXPIRES")
	}
	t := a.table(append(headings, "VALUE")...)
	for _, e := range entries {
		bytes, value := size(e.Size), "(binary)"
		switch {
		case e.Deleted:
			bytes, value = none, "(deleted)"
		case e.Text != nil:
			value = cell(*e.Text, 32)
		}
		row := []any{cell(e.Key, 48), e.Version, who.writer(ctx, e), bytes, age(e.Written.Time, now)}
		if expiring {
			row = append(row, remaining(e.Expires.Time, now))
		}
		t.row(append(row, value)...)
	}
	return t.write()
}

// remaining formats the time from now until an expiry. It returns the placeholder none for the zero time.
func remaining(expires, now time.Time) string {
	switch {
	case expires.IsZero():
		return none
	case expires.After(now):
		return "in " + span(expires.Sub(now))
	}
	return "now"
}

// writer returns the name of v's author, and that of its keeper if it was adopted.
func (n *names) writer(ctx context.Context, v api.Value) string {
	if v.Author == "" {
		return n.of(ctx, v.Owner)
	}
	return n.of(ctx, v.Author) + " via " + n.of(ctx, v.Owner)
}

// listEntries takes a snapshot where the options allow it, so that a write between two pages is not shown in part.
func listEntries(ctx context.Context, client *api.Client, o api.ListOptions) ([]api.Value, error) {
	if o == (api.ListOptions{Prefix: o.Prefix}) {
		return client.Snapshot(ctx, o.Prefix)
	}
	return client.List(ctx, o)
}
