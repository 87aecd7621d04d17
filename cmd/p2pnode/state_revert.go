package main

// This file holds "state revert".

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/input"
)

func (a *app) stateRevertCommand() *cobra.Command {
	var o api.WriteOptions
	var ttl duration
	var condition writeCondition
	var r prefixRevert
	c := &cobra.Command{
		Use:   "revert KEY VERSION | --prefix PREFIX --to TIME",
		Short: "Restore an earlier value of a key, or undo the changes under a prefix",
		Long: `Set a key to the value that it had at one of the versions that 'p2pnode state history KEY' lists. This writes a new version and
does not remove any version from the history.

With --prefix, undo in one atomic write all changes of the keys that begin with it, from TIME on: changed and deleted keys get their
old values, and new keys are deleted. The command lists the keys and asks first. It writes nothing if one of them changes meanwhile,
or if a gap in this node's history hides the state at TIME.

TIME is a time from 'p2pnode state history --prefix', a local time such as '2027-01-10 14:30' or 14:30, or an age such as 10m.`,
		Example: `  p2pnode state revert app/mode 3
  p2pnode state revert --prefix app/ --to 10m --dry-run`,
		Args: argsOrPrefix("KEY", "VERSION"),
		RunE: func(c *cobra.Command, args []string) error {
			if err := checkWait(o.Wait); err != nil {
				return err
			}
			if err := condition.apply(c.Flags(), &o); err != nil {
				return err
			}
			if len(args) == 0 {
				if err := refuseFlags(c, "--prefix", "ttl", "if-version", "if-match"); err != nil {
					return err
				}
				return a.revertPrefix(c.Context(), r, o)
			}
			if err := refuseFlags(c, "KEY", "to", "dry-run"); err != nil {
				return err
			}
			o.TTL = ttl.d
			return a.revertKey(c.Context(), args[0], args[1], o)
		},
	}
	f := c.Flags()
	f.Var(&ttl, "ttl", "delete the key after this time, such as 1h")
	condition.addFlags(f, "write")
	f.StringVar(&o.Wait, "wait", "", "wait until this many other members have the change: a number, or all")
	f.Var((*nonEmpty)(&r.prefix), "prefix", "undo the changes of all keys that begin with this text")
	f.Var((*nonEmpty)(&r.to), "to", "with --prefix, undo the changes at or after this `TIME`")
	f.BoolVar(&r.dryRun, "dry-run", false, "with --prefix, list the changes, but write nothing")
	yesFlag(c, &r.yes)
	return c
}

func (a *app) revertKey(ctx context.Context, key, version string, o api.WriteOptions) error {
	to, err := input.Int[uint64](version)
	if err != nil || to == 0 {
		return usageError("VERSION %q: must be a positive integer", version)
	}
	return a.write(ctx, o, func(ctx context.Context, node *api.Client, o api.WriteOptions) error {
		w, err := node.Revert(ctx, key, to, o)
		if err != nil {
			return err
		}
		return a.showWritten(ctx, node, w)
	})
}

// prefixRevert holds the flags of "state revert --prefix".
type prefixRevert struct {
	prefix, to  string
	dryRun, yes bool
}

func (a *app) revertPrefix(ctx context.Context, r prefixRevert, o api.WriteOptions) error {
	if r.to == "" {
		return usageError("--prefix needs --to TIME; 'p2pnode state history --prefix' shows the times of the changes")
	}
	to, err := parsePastTime(r.to, time.Now())
	if err != nil {
		return usageError("--to %q: %v", r.to, err)
	}
	var shown api.RevertPlan
	var preview api.TxnResult
	if err := a.ask(ctx, func(ctx context.Context, client *api.Client) (err error) {
		if shown, err = client.PlanRevert(ctx, r.prefix, to); err == nil {
			preview, err = client.Transact(ctx, shown.Txn, api.TxnOptions{DryRun: true})
		}
		return changedMeanwhile(err)
	}); err != nil {
		return err
	}
	a.warnOfSkipped(shown.Skipped)
	if r.dryRun {
		return a.showApplied(preview)
	}
	if !r.yes && len(shown.Txn.If) > 0 {
		if err := a.confirmRevert(preview, to); err != nil {
			return err
		}
	}
	return a.write(ctx, o, func(ctx context.Context, client *api.Client, o api.WriteOptions) error {
		plan, err := client.PlanRevert(ctx, r.prefix, to) // the question may have taken long, and times to live have run on
		if err != nil {
			return err
		}
		if plan.Changes != shown.Changes || !slices.Equal(plan.Txn.If, shown.Txn.If) {
			return errChangedMeanwhile("keys under " + shellWord(r.prefix) + " have changed meanwhile")
		}
		result, err := client.Transact(ctx, plan.Txn, api.TxnOptions{Wait: o.Wait, WaitTimeout: o.WaitTimeout})
		if err != nil {
			return changedMeanwhile(err)
		}
		return a.showApplied(result)
	})
}

func errChangedMeanwhile(detail string) error {
	return node.NewError(node.CodeVersionConflict, nil, "nothing was written: "+detail,
		"look at the new changes with 'p2pnode state history --prefix', and repeat the command")
}

// changedMeanwhile explains a failed condition of a revert, which the user has not given. It returns any other error unchanged.
func changedMeanwhile(err error) error {
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == node.CodeVersionConflict {
		return errChangedMeanwhile(shellWord(e.Key) + " has changed meanwhile")
	}
	return err
}

// maxKeysShown is how many keys of each kind a question or a warning names.
const maxKeysShown = 10

func (a *app) warnOfSkipped(keys []string) {
	if len(keys) > 0 {
		named := plain(strings.Join(keys[:min(len(keys), maxKeysShown)], ", "))
		a.warn("leaving "+count(len(keys), "key")+" alone, because another node owns it or its old value has expired: "+named, "")
	}
}

func (a *app) confirmRevert(preview api.TxnResult, to time.Time) error {
	what := fmt.Sprintf("going back to %s would create %d, update %d and delete %s",
		historyTime(to), len(preview.Created), len(preview.Updated), count(len(preview.Deleted), "key"))
	if a.canAsk() {
		first := func(keys []string) []string { return keys[:min(len(keys), maxKeysShown)] }
		fmt.Fprint(a.err, changeLines("create", first(preview.Created)), changeLines("update", first(preview.Updated)),
			changeLines("delete", first(preview.Deleted)))
	}
	return a.confirmRisk(what, "--dry-run lists all of them")
}

// parsePastTime parses a time in RFC 3339, a date and time or a time of today in the zone of now, or an age.
func parsePastTime(text string, now time.Time) (time.Time, error) {
	text = strings.TrimSpace(text)
	dated := strings.Replace(text, " ", "T", 1)
	for _, candidate := range []string{dated, now.Format(time.DateOnly) + "T" + text} {
		for _, layout := range []string{time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly} {
			if t, err := time.ParseInLocation(layout, candidate, now.Location()); err == nil {
				return t, nil
			}
		}
	}
	if age, err := input.Duration(strings.TrimSuffix(text, " ago")); err == nil && age > 0 {
		return now.Add(-age), nil
	}
	return time.Time{}, errors.New("must be a time such as 2027-01-10T14:30:00Z or 14:30, or an age such as 10m")
}
