package main

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) stateDelCommand() *cobra.Command {
	var o api.WriteOptions
	var condition writeCondition
	var prefix string
	var dryRun bool
	c := &cobra.Command{
		Use:   "del KEY|--prefix PREFIX",
		Short: "Delete a key, or all keys with a prefix",
		Long: `Delete a key. A tombstone replaces it, so that the deletion also reaches nodes that are offline. Once the tombstone hides no
value, it stays for at most state.tombstone_ttl, and goes earlier when more than 1,024 newer ones exist.

With --prefix, delete all shared keys, and this node's own ~/ keys, that begin with PREFIX. As in export and apply, a / is
added unless PREFIX ends in one of / . : _ -, so app spares app-eu/. It covers the keys that this node knows at that moment, and
it is not an error if there are none. They go in one atomic write, or in several if they are more than 100,000 or exceed the quota.`,
		Example: `  p2pnode state del app/color
  p2pnode state del --prefix app/ --dry-run
  p2pnode state del --prefix app/ --wait all`,
		Args: func(c *cobra.Command, args []string) error {
			switch {
			case prefix == "" && dryRun:
				return usageError("--dry-run needs --prefix")
			case prefix == "":
				return exactArgs("KEY")(c, args)
			case c.Flags().Changed("if-version"):
				return usageError("--prefix and --if-version are mutually exclusive")
			case c.Flags().Changed("if-match"):
				return usageError("--prefix and --if-match are mutually exclusive")
			}
			return exactArgs()(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error {
			if err := checkWait(o.Wait); err != nil {
				return err
			}
			if prefix != "" {
				if err := a.checkTilde(c, []string{prefix}); err != nil {
					return err
				}
				return a.deletePrefix(c.Context(), withSeparator(prefix), o, dryRun)
			}
			if err := condition.apply(c.Flags(), &o); err != nil {
				return err
			}
			return a.write(c.Context(), o, func(ctx context.Context, node *api.Client, o api.WriteOptions) error {
				w, err := node.Delete(ctx, args[0], o)
				a.warnOf(w.Warning)
				switch {
				case err != nil:
					return err
				case a.json:
					return a.writeJSON(w)
				case !a.quiet:
					a.printf("%s deleted  version %s  %s\n", cell(w.Key, 60), w.Version, reach(w))
				}
				return nil
			})
		},
	}
	c.Flags().Var((*nonEmpty)(&prefix), "prefix", "delete all keys under this prefix")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "with --prefix, list the keys instead of deleting them")
	condition.addFlags(c.Flags(), "delete")
	c.Flags().StringVar(&o.Wait, "wait", "", "wait until this many other members have the change: a number, or all")
	return c
}

func (a *app) deletePrefix(ctx context.Context, prefix string, o api.WriteOptions, dryRun bool) error {
	d, err := deleteInSteps(ctx, func(after string, limit int) (d api.DeletedKeys, err error) {
		if limit > 0 && !a.timeout.set {
			a.timeout = duration{d: stepTimeout, set: true}
		}
		err = a.write(ctx, o, func(ctx context.Context, node *api.Client, o api.WriteOptions) (err error) {
			d, err = node.DeletePrefix(ctx, prefix, api.DeletePrefixOptions{
				After: after, Limit: limit, DryRun: dryRun, Wait: o.Wait, WaitTimeout: o.WaitTimeout,
			})
			return err
		})
		return d, err
	})
	a.warnOf(d.Warning)
	if err == nil && len(d.Keys) == 0 && !a.quiet && !a.json {
		a.note("no key begins with %q", prefix)
	}
	switch {
	case err != nil && len(d.Keys) > 0 && !dryRun:
		a.note("%s deleted before this error; repeat the command for the rest", count(len(d.Keys), "key"))
		return err
	case err != nil:
		return err
	case a.json:
		return a.writeJSON(d)
	case dryRun:
		for _, key := range d.Keys {
			a.printf("%s\n", plain(key))
		}
		a.note("%s would be deleted", count(len(d.Keys), "key"))
	case a.quiet:
	case d.Wait != nil:
		a.printf("%s deleted  %s\n", count(len(d.Keys), "key"), reach(api.Written{Wait: d.Wait}))
	default:
		a.printf("%s deleted\n", count(len(d.Keys), "key"))
	}
	return nil
}

// All are guesses.
const (
	// deleteStep is the number of keys in each write of a deletion that does not fit into one.
	deleteStep = 10_000
	// stepTimeout is the default time limit of such a write. The node is busy with the earlier ones.
	stepTimeout = time.Minute
	// quotaWait is how long such a deletion waits for the quota that its earlier tombstones take. They can go once the writers of the
	// keys have withdrawn their values.
	quotaWait = time.Minute
)

// deleteInSteps deletes all keys in one write, or else in several. After an error, the result lists the keys of the earlier writes.
func deleteInSteps(ctx context.Context, remove func(after string, limit int) (api.DeletedKeys, error)) (api.DeletedKeys, error) {
	all, err := remove("", 0)
	if answerWithCode(err, node.CodeQuotaExceeded) == nil {
		return all, err
	}
	all.Keys = []string{}
	var progressed time.Time
	for after := ""; ; {
		step, err := remove(after, deleteStep)
		if answerWithCode(err, node.CodeQuotaExceeded) != nil && time.Since(progressed) < quotaWait {
			select {
			case <-time.After(time.Second):
				continue
			case <-ctx.Done():
			}
		}
		if err != nil {
			return all, err
		}
		all.Keys, all.DryRun, all.Wait, all.Warning = append(all.Keys, step.Keys...), step.DryRun, cmp.Or(step.Wait, all.Wait), step.Warning
		if len(step.Keys) < deleteStep {
			return all, nil
		}
		after, progressed = step.Keys[len(step.Keys)-1], time.Now()
	}
}
