package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

// maxInput is the most bytes read for a value. It exceeds the value limit, so that an error can say by how much a file
// is too large.
const maxInput = 16 << 20

func (a *app) stateSetCommand() *cobra.Command {
	var o api.WriteOptions
	var file string
	var ttl duration
	var condition writeCondition
	c := &cobra.Command{
		Use:   "set KEY VALUE|-",
		Short: "Set a key",
		Long: `Set a key to a value. Use - to read the value from standard input, or --file to read it from a file; the bytes are stored as is.

The command returns once this node has stored the change, which then replicates in the background. Use --wait to wait for other
members. Conditions are checked against this node's copy only; they do not provide consensus. Concurrent writes on two nodes can
have the same version, so use --if-match to replace only the value that you have read.

Keys that begin with ~/ belong to this node, and no other node can write them. Quote such a key, as in '~/role', so that the shell
does not expand the ~. The same ownership applies under work/, where jobs are stored. All other keys are shared.`,
		Args: func(c *cobra.Command, args []string) error {
			if c.Flags().Changed("file") {
				return exactArgs("KEY")(c, args)
			}
			if len(args) != 2 && len(args) > 0 && strings.Contains(args[0], "=") {
				return node.NewError(node.CodeBadUsage, nil, exactArgs("KEY", "VALUE")(c, args).Error(), assignmentHint)
			}
			return exactArgs("KEY", "VALUE")(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error {
			if err := checkWait(o.Wait); err != nil {
				return err
			}
			if err := condition.apply(c.Flags(), &o); err != nil {
				return err
			}
			value, err := a.readInput(c.Context(), append(args[1:], "")[0], file, "value", wire.MaxValue, "store the data elsewhere and set the key to its hash")
			if err != nil {
				return err
			}
			o.TTL = ttl.d
			return a.write(c.Context(), o, func(ctx context.Context, node *api.Client, o api.WriteOptions) error {
				w, err := node.Set(ctx, args[0], value, o)
				if err != nil {
					return err
				}
				if strings.HasPrefix(w.Key, gossipstate.WorkPrefix) && !a.json {
					a.warn("keys under work/ are not shared: each node has its own, and jobs are stored there", "use another prefix for a key that all nodes can write")
				}
				a.warnIfTakenLiterally(c, args)
				return a.showWritten(ctx, node, w)
			})
		},
	}
	f := c.Flags()
	f.Var((*nonEmpty)(&file), "file", "read the value from this file")
	f.Var(&ttl, "ttl", "delete the key after this time, such as 1h")
	condition.addFlags(f, "write")
	f.BoolVar(&condition.absent, "if-absent", false, "write only if the key does not exist")
	f.StringVar(&o.Wait, "wait", "", "wait until this many other members have stored the change: a number, or all")
	f.StringVar(&o.ContentType, "content-type", "", "media type stored with the value (default: text/plain for text)")
	return c
}

const assignmentHint = "write KEY VALUE without =; to set several keys, pass lines of KEY=VALUE to 'p2pnode state apply -'"

// warnIfTakenLiterally points out arguments that have a special meaning in other tools. Arguments after -- are meant literally.
func (a *app) warnIfTakenLiterally(c *cobra.Command, args []string) {
	if len(args) != 2 || c.ArgsLenAtDash() >= 0 {
		return
	}
	if file, ok := strings.CutPrefix(args[1], "@"); ok && file != "" {
		a.warn("the value begins with @ and was taken literally: no file was read", "use --file FILE to read a file, or put -- before the value if it is intended")
	} else if strings.Contains(args[0], "=") && strings.Contains(args[1], "=") {
		a.warn(fmt.Sprintf("the arguments were taken literally: one key was set, named %q", args[0]), assignmentHint)
	}
}

// checkWait checks that --wait is a positive number or "all".
func checkWait(s string) error {
	if s == "" || s == "all" {
		return nil
	}
	if n, err := strconv.Atoi(s); err != nil || n < 1 {
		return usageError("--wait %q: must be a number of members, or all", s)
	}
	return nil
}

// readInput returns the content of file if that is not "", standard input if arg is "-", and otherwise arg. what and hint are for the
// error about more than limit bytes.
func (a *app) readInput(ctx context.Context, arg, file, what string, limit int, hint string) (data []byte, err error) {
	if file == "" && arg != "-" {
		data = []byte(arg)
	} else if data, _, err = a.readBytes(ctx, firstOf(file, arg), maxInput+1); err != nil {
		return nil, err
	}
	if len(data) <= limit {
		return data, nil
	}
	has := size(len(data))
	switch {
	case len(data) > maxInput:
		has = "more than " + size(maxInput)
	case has == size(limit):
		has = fmt.Sprintf("%d bytes", len(data))
	}
	return nil, node.NewError(node.CodeValueTooLarge, nil, fmt.Sprintf("%s is %s, the limit is %s", what, has, size(limit)), hint)
}

// write calls f with --timeout as its limit. With --wait the node times out first, so that its response can report how
// many members confirmed the write.
func (a *app) write(ctx context.Context, o api.WriteOptions, f func(context.Context, *api.Client, api.WriteOptions) error) error {
	limit := requestTimeout
	if a.timeout.set {
		limit = a.timeout.d
	}
	if o.Wait == "" {
		return a.ask(ctx, func(ctx context.Context, c *api.Client) error { return f(ctx, c, o) })
	}
	o.WaitTimeout = limit
	ctx, cancel := context.WithTimeout(ctx, limit+2*time.Second)
	defer cancel()
	c, err := a.client()
	if err != nil {
		return err
	}
	defer c.Close()
	return f(ctx, c.WithStaleWarning(a.warnStale), o)
}

func (a *app) showWritten(ctx context.Context, node *api.Client, w api.Written) error {
	a.warnOf(w.Warning)
	switch {
	case a.json:
		return a.writeJSON(w)
	case a.quiet:
		return nil
	}
	who := names{node: node}
	a.printf("%s = %s  version %s  (%s, owner %s) %s\n", cell(w.Key, 60), quoted(w.Value, 60), w.Version, size(w.Size), who.of(ctx, w.Owner), reach(w))
	return nil
}

// warnOf prints the warning that came with a response, if any.
func (a *app) warnOf(p *api.Problem) {
	if p != nil {
		a.warn(plain(p.Detail), plain(p.Hint))
	}
}

// quoted returns the value's text in quotes, truncated to width, or "(binary)".
func quoted(v api.Value, width int) string {
	if v.Text == nil {
		return "(binary)"
	}
	return `"` + cell(*v.Text, width) + `"`
}
