package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) stateImportCommand() *cobra.Command {
	var adopt bool
	var o replica.AdoptOptions
	c := &cobra.Command{
		Use:   "import FILE|-",
		Short: "Import an export file",
		Long: `Import the output of 'p2pnode state export' into a node of the same network. The file may be gzipped. Use - to read
standard input.

A plain import verifies each line and applies it like an update from a peer: newer state is kept, and a second import changes
nothing. The keys still belong to their original owners, and are dropped once those have been silent for
membership.forget_after. A trusted network keeps their shared keys.

With --adopt, restore a backup of any age: this node writes the shared keys as its own, and also the keys under ~/ and work/
that its identity signed. Deleted and expired keys are not restored. Keys that were changed or removed since
are skipped and listed, unless --overwrite is given. Nothing is written if a line is damaged, a write rule forbids a
key, or the keys exceed this node's quota. Use --prefix to divide the keys among several nodes.

The exit code is 5 if a line was not imported. With exit code 0 or 5, everything reported as imported is on this node's disk.`,
		Args: exactArgs("FILE"),
		RunE: func(c *cobra.Command, args []string) error {
			if a.topic != "" {
				return usageError("--topic cannot be used with import: the file determines the topics")
			}
			if o.Prefix != "" && !adopt {
				return usageError("--prefix needs --adopt: a plain import applies each owner's state as a whole")
			}
			if o.Overwrite && !adopt {
				return usageError("--overwrite needs --adopt: a plain import never replaces newer state")
			}
			return a.talk(c.Context(), 0, func(ctx context.Context, node *api.Client) error {
				in, name, err := a.open(ctx, args[0])
				if err != nil {
					return readError(name, err)
				}
				defer in.Close()
				var report api.ImportReport
				if adopt {
					report, err = node.Adopt(ctx, in, o)
				} else {
					report, err = node.Import(ctx, in, o.DryRun)
				}
				if err != nil {
					return uploadError(name, err)
				}
				return a.showImport(name, report)
			})
		},
	}
	c.Flags().BoolVar(&adopt, "adopt", false, "write the export's shared keys as this node's own, regardless of their age")
	c.Flags().StringVar(&o.Prefix, "prefix", "", "with --adopt, import only the keys with this prefix")
	c.Flags().BoolVar(&o.Overwrite, "overwrite", false, "with --adopt, also write the values changed or removed since")
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "report what would happen without changing anything")
	return c
}

func (a *app) showImport(name string, r api.ImportReport) error {
	if a.json {
		if err := a.writeJSON(r); err != nil {
			return err
		}
	} else {
		a.showImportLines(name, r)
	}
	if r.Complete() {
		return nil
	}
	n := len(r.Problems) + r.Omitted
	return node.NewError(node.CodeImportIncomplete, nil, fmt.Sprintf("%s: %s not imported", plain(name), plural(n, "line was", "lines were")), "")
}

func (a *app) showImportLines(name string, r api.ImportReport) {
	for _, p := range r.Problems {
		of := ""
		if p.Owner != "" {
			of = fmt.Sprintf("%s on %s: ", shortID(p.Owner), plain(p.Topic))
		}
		fmt.Fprintf(a.err, "%s: line %d: %s%s\n", plain(name), p.Line, of, plain(p.Detail))
	}
	if r.Omitted > 0 {
		fmt.Fprintf(a.err, "%s: and %s more\n", plain(name), plural(r.Omitted, "line", "lines"))
	}
	if r.Adopted != nil {
		a.showConflicts(name, r.Adopted)
	}
	for _, w := range r.Warnings {
		a.warn(plain(w.Detail), plain(w.Hint))
	}
	switch {
	case a.quiet:
	case r.Adopted != nil:
		a.showAdopted(r.Adopted, r.DryRun)
	default:
		a.showImported(r)
	}
}

func (a *app) showConflicts(name string, r *api.AdoptReport) {
	for _, c := range r.Conflicts {
		what := "kept the value by"
		switch {
		case c.Removed:
			what = "skipped the removed value of"
		case c.Deleted:
			what = "kept the deletion by"
		}
		fmt.Fprintf(a.err, "%s: %s on %s: %s %s\n", plain(name), plain(c.Key), plain(c.Topic), what, shortID(c.Owner))
	}
	if more := r.Kept - len(r.Conflicts); more > 0 {
		fmt.Fprintf(a.err, "%s: and %s more\n", plain(name), count(more, "key"))
	}
}

func (a *app) showAdopted(r *api.AdoptReport, dryRun bool) {
	did := "adopted"
	if dryRun {
		did = "would adopt"
	}
	a.printf("%s %s", did, count(r.Written, "key"))
	a.endCounts([]namedCount{
		{r.Unchanged, "already owned"}, {r.Kept, "newer in the network"}, {r.Deleted, "deleted as in the export"},
		{r.Gone, "deleted or expired before the import"}, {r.Skipped, "skipped (~/ and work/ of other nodes)"},
	})
}

func (a *app) showImported(r api.ImportReport) {
	did := "imported"
	if r.DryRun {
		did = "would import"
	}
	a.printf("%s %s, %d already present", did, plural(r.Applied, "state", "states"), r.Stale)
	a.endCounts([]namedCount{
		{r.Forgotten, "forgotten"}, {r.OwnerUnknown, "of unknown owners"}, {r.OwnChanged, "of this node itself, changed since"},
		{r.Refused, "refused"}, {r.UnknownTopic, "of other topics"}, {r.Bad, "bad"},
	})
}

type namedCount struct {
	n    int
	what string
}

// endCounts ends a line with the counts that are not zero.
func (a *app) endCounts(counts []namedCount) {
	for _, c := range counts {
		if c.n > 0 {
			a.printf(", %d %s", c.n, c.what)
		}
	}
	a.printf("\n")
}

// perTopic lists topics with their counts.
func perTopic(topics map[string]int) string {
	if len(topics) == 0 {
		return "no owners"
	}
	var all []string
	for _, topic := range slices.Sorted(maps.Keys(topics)) {
		all = append(all, fmt.Sprintf("%s on %s", count(topics[topic], "owner"), plain(topic)))
	}
	return strings.Join(all, ", ")
}

// plural formats n followed by the singular or plural noun.
func plural(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}
