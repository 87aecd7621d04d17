package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) restoreCommand() *cobra.Command {
	var o api.RestoreOptions
	c := &cobra.Command{
		Use:   "restore FILE|-",
		Short: "Restore a backup, also onto new machines",
		Long: `Restore the output of 'p2pnode backup', and print what was restored and what was not. Start the new authority and voters first,
and run the command on the authority, or on any voter of a network without one. The file may be gzipped. Use - to read standard input.
The whole file is verified first, so a damaged one changes nothing.

This node joins the backup's topics, and takes over their shared keys and finished jobs. The saved rules are added to the access list.
The records keep their numbers, so nothing must have been sent to the new log yet. Later fencing tokens are larger
than the saved ones.

Keys, jobs and rules that were changed or removed since the backup are skipped and reported. With --overwrite, keys
get their saved values all the same, which undoes a mistaken delete or prune. Keys created since stay.

With --topic or --prefix, only those keys are restored. Use them with --no-keys to divide a backup among several nodes.

The exit code is 5 if a part was not restored. Fix the cause and repeat the command; it skips what is already there.`,
		Args: exactArgs("FILE"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.talk(c.Context(), 0, func(ctx context.Context, client *api.Client) error {
				in, name, err := a.open(ctx, args[0])
				if err != nil {
					return readError(name, err)
				}
				defer in.Close()
				report, err := client.Restore(ctx, in, o)
				if err != nil {
					return uploadError(name, err)
				}
				return a.showRestore(name, report)
			})
		},
	}
	f := c.Flags()
	f.BoolVar(&o.DryRun, "dry-run", false, "report what would happen without changing anything")
	f.BoolVar(&o.Overwrite, "overwrite", false, "also restore the values that were changed or removed since the backup")
	f.StringVar(&o.Topic, "topic", "", "restore only the keys of this topic")
	f.StringVar(&o.Prefix, "prefix", "", "restore only the keys with this prefix")
	f.BoolVar(&o.NoKeys, "no-keys", false, "restore only the access list, the log and the fencing tokens")
	f.BoolVar(&o.AccessOnly, "access-only", false, "restore only the access list, on a new authority of running members")
	f.StringVar(&o.FromNetwork, "from-network", "", "the network of the backup, if it is not that of this node")
	return c
}

func (a *app) showRestore(name string, r api.RestoreReport) error {
	if a.json {
		if err := a.writeJSON(r); err != nil {
			return err
		}
	} else {
		if !a.quiet {
			a.showRestored(r)
		}
		skipped := 0
		for _, t := range r.Topics {
			a.showConflicts(name, &t.Keys)
			skipped += t.Keys.Kept
		}
		if skipped > 0 {
			a.warn("skipped "+count(skipped, "key")+" that the network has changed or removed",
				"to bring back the saved values, add --overwrite, and choose the keys with --topic or --prefix")
		}
		for _, m := range r.Backup.Missing {
			a.warn("not in the backup: "+plain(m.Detail), "")
		}
	}
	if a.warnMissing("not restored", r.Missing); len(r.Missing) > 0 {
		return node.NewError(node.CodeRestoreIncomplete, nil, count(len(r.Missing), "part")+" of the backup could not be restored", "")
	}
	return nil
}

func (a *app) showRestored(r api.RestoreReport) {
	did := "restored from"
	if r.DryRun {
		did = "would restore from"
	}
	a.showBackupTitle(did, r.Backup)
	for _, t := range r.Topics {
		name := plain(t.Name)
		if t.Joined {
			name += " (joined)"
		}
		a.printf("  topic %s: %s", name, count(t.Keys.Written, "key"))
		a.endCounts([]namedCount{
			{t.Keys.Unchanged, "already present"}, {t.Keys.Kept, "skipped (changed or removed since)"},
			{t.Keys.Deleted, "deleted as in the backup"},
			{t.Keys.Gone, "deleted or expired"}, {t.Keys.Skipped, "skipped (~/ of other nodes)"},
		})
		if t.Jobs+t.Unfinished+t.RemovedJobs > 0 {
			a.printf("    %s", count(t.Jobs, "finished job"))
			a.endCounts([]namedCount{{t.Unfinished, "unfinished (submit again)"}, {t.RemovedJobs, "skipped (removed since)"}})
		}
		for _, prefix := range t.Allowed {
			a.printf("    this node is now a writer of %s\n", ruleSubject(prefix))
		}
	}
	if r.Access != nil {
		a.printf("  access list: %s added", count(r.Access.Added, "rule"))
		a.endCounts([]namedCount{{r.Access.Kept, "changed in the network and left so"}})
	}
	switch r.Log {
	case "restored":
		a.printf("  log: %s\n", savedRecords(r.Backup.Log))
	case "present":
		a.printf("  log: already present\n")
	}
	if r.Tokens {
		a.printf("  fencing tokens: continue above %s\n", r.Backup.Log.Token)
	}
	a.showExcluded(r.Backup)
}
