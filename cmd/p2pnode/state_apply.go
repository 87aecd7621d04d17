package main

// This file holds "state apply", and its inverse, "state export --format".

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/kvfile"
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/input"
)

// maxKeyFile limits the file of "state apply", in bytes. It is half of the largest quota.
const maxKeyFile = 32 << 20

var applyLimits = fmt.Sprintf("%s keys and %s", group(replica.MaxTxnKeys), size(maxKeyFile))

func (a *app) stateApplyCommand() *cobra.Command {
	var o api.WriteOptions
	var prefix, format string
	var prune, dryRun, relative bool
	c := &cobra.Command{
		Use:   "apply FILE|-",
		Short: "Set the keys of a JSON or .env file in one atomic write",
		Long: `Set the keys of a file, or of standard input, in one atomic write: every node shows all of the changes or none. Keys that already
have their value are not rewritten. If a line is bad, the error names it and nothing is written.

The format is detected from the content:
  json    an object; {"db": {"port": 5432}} sets db/port, an array is stored as JSON, and null deletes the key
  env     lines of NAME=VALUE, with optional export, quotes and # comments; $ is never expanded
  consul  the output of 'consul kv export'; if its keys already begin with --prefix, that is not added again

The file is compared with this node's copy only; use 'p2pnode lock run' if several nodes may apply files at the same time. One
file can have up to ` + applyLimits + `, within the node's quota. 'p2pnode state export --format' is the inverse.`,
		Example: `  p2pnode state apply app.env --prefix app/
  p2pnode state apply app.json --prefix app/ --prune --dry-run
  consul kv export | p2pnode state apply -`,
		Args: exactArgs("FILE"),
		RunE: func(c *cobra.Command, args []string) error {
			if err := errors.Join(checkWait(o.Wait), checkKeyFormat(format)); err != nil {
				return err
			}
			if prune && prefix == "" {
				return usageError("--prune needs --prefix, which limits the keys that it deletes")
			}
			reading := kvfile.Options{Format: format, Prefix: withSeparator(prefix), Relative: relative, MaxKeys: replica.MaxTxnKeys}
			txn, err := a.readTxn(c.Context(), args[0], reading, prune)
			if err != nil {
				return err
			}
			return a.write(c.Context(), o, func(ctx context.Context, client *api.Client, o api.WriteOptions) error {
				r, err := client.Transact(ctx, txn, api.TxnOptions{DryRun: dryRun, Wait: o.Wait, WaitTimeout: o.WaitTimeout})
				if err != nil {
					return err
				}
				return a.showApplied(r)
			})
		},
	}
	f := c.Flags()
	f.Var((*nonEmpty)(&prefix), "prefix", "put this before every key; a / is added unless it ends in one of / . : _ -")
	f.BoolVar(&prune, "prune", false, "also delete the keys under the prefix that are not in the file, whichever node wrote them")
	f.BoolVar(&relative, "relative", false, "put --prefix before the keys of a Consul export even if they begin with it")
	f.BoolVar(&dryRun, "dry-run", false, "list the changes, but write nothing")
	f.StringVar(&format, "format", "", "format of the file: json, env or consul (default: detected)")
	f.StringVar(&o.Wait, "wait", "", "wait until this many other members have the change: a number, or all")
	return c
}

func checkKeyFormat(format string) error {
	if !slices.Contains([]string{"", kvfile.JSON, kvfile.Env, kvfile.Consul}, format) {
		return usageError("--format %q: must be json, env or consul", format)
	}
	return nil
}

// withSeparator ends a prefix with a separator, so that pruning "app" spares "apple".
func withSeparator(prefix string) string {
	if prefix == "" || strings.ContainsAny(prefix[len(prefix)-1:], "/.:_-") {
		return prefix
	}
	return prefix + "/"
}

// readKeyFile parses a file, or standard input for "-". It also returns the name for messages.
func (a *app) readKeyFile(ctx context.Context, path string, o kvfile.Options) (file kvfile.File, name string, err error) {
	in, name, err := a.open(ctx, path)
	if err != nil {
		return file, "", readError(name, err)
	}
	defer in.Close()
	text, err := input.ReadAll(in, maxKeyFile)
	if err == nil {
		file, err = kvfile.Parse(text, o)
	}
	if errors.Is(err, input.ErrTooLarge) || errors.Is(err, kvfile.ErrTooManyKeys) {
		return file, "", node.NewError(node.CodeValueTooLarge, err, plain(name)+" is too large: a file can have up to "+applyLimits,
			"nothing was written; split the file by prefix")
	}
	return file, plain(name), readError(name, err)
}

// readTxn returns the transaction that applies a file.
func (a *app) readTxn(ctx context.Context, path string, o kvfile.Options, prune bool) (txn api.Txn, err error) {
	file, name, err := a.readKeyFile(ctx, path, o)
	if err != nil {
		return txn, err
	}
	if prune && len(file.Entries) == 0 && file.Format != kvfile.JSON { // most likely the output of a command that failed
		return txn, node.NewError(node.CodeBadUsage, nil, name+" has no keys, so --prune would delete everything under the prefix",
			"if that is intended: "+a.next("state", "del", "--prefix", o.Prefix))
	}
	if prune {
		txn.Prune = o.Prefix
	}
	for _, warning := range file.Warnings {
		a.warn(name+": "+plain(warning.Error()), "")
	}
	for _, e := range file.Entries {
		switch {
		case strings.HasPrefix(e.Key, gossipstate.WorkPrefix), strings.HasPrefix(e.Key, gossipstate.LayerPrefix):
			return txn, node.NewError(node.CodeReservedKey, nil, fmt.Sprintf("%s: line %d: %q is under a prefix that p2pnode uses itself", name, e.Line, e.Key),
				"nothing was written; choose another place with --prefix")
		case e.Null:
			txn.Delete = append(txn.Delete, e.Key)
		default:
			txn.Set = append(txn.Set, api.NewTxnSet(e.Key, e.Value))
		}
	}
	return txn, nil
}

func (a *app) showApplied(r api.TxnResult) error {
	written := api.Written{PeersSent: r.PeersSent, Wait: r.Wait, Warning: r.Warning}
	a.warnOf(written.Warning)
	summary := fmt.Sprintf("%d created, %d updated, %d deleted, %d unchanged", len(r.Created), len(r.Updated), len(r.Deleted), r.Unchanged)
	switch {
	case a.json:
		return a.writeJSON(r)
	case r.DryRun:
		a.printf("%s%s%s", changeLines("create", r.Created), changeLines("update", r.Updated), changeLines("delete", r.Deleted))
		a.note("dry run, nothing was written: %s", summary)
	case a.quiet:
	case r.Wait == nil && len(r.Created)+len(r.Updated)+len(r.Deleted) == 0:
		a.printf("%s\n", summary)
	default:
		a.printf("%s  %s\n", summary, reach(written))
	}
	return nil
}

func changeLines(change string, keys []string) string {
	var b strings.Builder
	for _, key := range keys {
		b.WriteString(change + " " + plain(key) + "\n")
	}
	return b.String()
}

// exportKeys writes the keys under prefix, without it, in a format that "state apply" reads.
func (a *app) exportKeys(ctx context.Context, client *api.Client, prefix, format string, out io.Writer) error {
	prefix = withSeparator(prefix)
	values, err := client.Snapshot(ctx, prefix)
	if err != nil {
		return err
	}
	var self string // owned keys are exported only if the prefix asks for them
	if strings.HasPrefix(prefix, gossipstate.OwnedPrefix) {
		info, err := client.Node(ctx)
		if err != nil {
			return err
		}
		self = info.ID
	}
	var entries []kvfile.Entry
	expiring := 0
	for _, v := range values {
		if v.Owner == self || gossipstate.Shared(a.topic, v.Key) {
			entries = append(entries, kvfile.Entry{Key: strings.TrimPrefix(v.Key, prefix), Value: v.Value, Relative: prefix != ""})
			if !v.Expires.IsZero() {
				expiring++
			}
		}
	}
	text, err := kvfile.Marshal(entries, format)
	switch {
	case err != nil:
		return node.NewError(node.CodeBadUsage, err, err.Error(), "--format consul holds any key and value")
	case len(entries) == 0 && prefix != "":
		a.warnOfEmptyExport(prefix)
	case expiring > 0:
		a.warn("the time to live of "+count(expiring, "key")+" is not exported", "applying this file makes them permanent")
	}
	if isTerminal(out) { // values are written by other nodes
		lines := strings.Split(string(text), "\n")
		for i := range lines {
			lines[i] = plain(lines[i])
		}
		text = []byte(strings.Join(lines, "\n"))
	}
	_, err = out.Write(text)
	return err
}
