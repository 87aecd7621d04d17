package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/bootstrap/atomicfile"
	"github.com/p2pnode/p2pnode/bootstrap/errno"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) stateExportCommand() *cobra.Command {
	var file, format, prefix string
	c := &cobra.Command{
		Use:   "export [PREFIX]",
		Short: "Export the signed state, or keys and values as JSON or .env",
		Long: `With --format, write the shared keys under PREFIX and their values, as they were at one moment. PREFIX is removed from the keys,
so that 'p2pnode state apply --prefix PREFIX' is the inverse. Only the format consul can hold binary values.

Otherwise, export the signed state of every owner that the node holds; 'p2pnode backup' covers the whole network. It is NDJSON: a
header, one line for each owner and topic, and a trailer that reveals truncation. 'p2pnode state verify' checks an export offline,
and 'p2pnode state import' loads it into a node of the same network.

An owner signs its state as a whole, so a part of it cannot be verified. PREFIX therefore selects owners, not keys: an owner
that has a key or a tombstone under PREFIX is exported with all its keys. With --topic, the export holds that topic and the
state of its owners on the topic members.

Owners that had been silent for a long time when this node started are omitted until the node hears from them again.

With -o, the file is replaced only after the export is complete.`,
		Args: argsBetween(0, "PREFIX"),
		RunE: func(c *cobra.Command, args []string) error {
			if err := checkKeyFormat(format); err != nil {
				return err
			}
			if len(args) == 1 && prefix != "" {
				return usageError("PREFIX and --prefix are mutually exclusive")
			}
			if len(args) == 1 {
				prefix = args[0]
			}
			return a.talk(c.Context(), 0, func(ctx context.Context, node *api.Client) error {
				export := func(out io.Writer) error { return a.export(ctx, node, prefix, out) }
				if format != "" {
					export = func(out io.Writer) error { return a.exportKeys(ctx, node, prefix, format, out) }
				}
				if file == "" || file == "-" {
					return export(a.out)
				}
				return replaceFile(file, export)
			})
		},
	}
	c.Flags().StringVarP(&file, "output", "o", "", "file to write, with mode 0600 (default: standard output)")
	c.Flags().StringVar(&format, "format", "", "write keys and values as json, env or consul (default: the signed state)")
	c.Flags().Var((*nonEmpty)(&prefix), "prefix", "the same as PREFIX")
	return c
}

// export writes an export to out. It warns if prefix selects nothing, since a file name is easily passed in its place.
func (a *app) export(ctx context.Context, node *api.Client, prefix string, out io.Writer) error {
	const headerAndTrailer = 2
	var lines lineCounter
	if err := node.Export(ctx, prefix, io.MultiWriter(out, &lines)); err != nil {
		return err
	}
	if prefix != "" && lines <= headerAndTrailer {
		a.warnOfEmptyExport(prefix)
	}
	return nil
}

func (a *app) warnOfEmptyExport(prefix string) {
	a.warn(fmt.Sprintf("the export is empty: no key begins with %q", prefix), "the argument is a key prefix; name the file to write with -o FILE")
}

// lineCounter counts the lines that are written to it.
type lineCounter int

func (n *lineCounter) Write(p []byte) (int, error) {
	*n += lineCounter(bytes.Count(p, []byte("\n")))
	return len(p), nil
}

// replaceFile atomically replaces the file at path with the output of write.
func replaceFile(path string, write func(io.Writer) error) error {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return writeTo(path, write) // a device or a pipe
	}
	return fileError(path, atomicfile.Replace(path, write))
}

func writeTo(path string, write func(io.Writer) error) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return fileError(path, err)
	}
	return fileError(path, errors.Join(write(f), f.Close()))
}

// fileError converts a file system error on path to a user-facing error. It returns other errors unchanged.
func fileError(path string, err error) error {
	var where *fs.PathError
	switch {
	case errno.Is(err, syscall.ENOSPC):
		return node.NewError(node.CodeDiskFull, err, "no space left to write "+plain(path), "the existing file is unchanged")
	case errors.As(err, &where):
		return usageError("cannot write %s: %v", plain(path), where.Err)
	}
	return err
}

// verifyExport verifies every line of an export and reports those that fail.
func (a *app) verifyExport(ctx context.Context, in io.Reader, name, network string) error {
	r, err := api.NewExportReader(in)
	if bad := (*api.LineError)(nil); errors.As(err, &bad) {
		return node.NewError(node.CodeNotVerified, err, plain(name)+": "+bad.Error(), "create an export with 'p2pnode state export'")
	}
	if err != nil {
		return readError(name, err)
	}
	if network != "" && r.Head.Network != network {
		return node.NewError(node.CodeNotVerified, nil, fmt.Sprintf("%s is an export of network %s, not %s", plain(name), plain(r.Head.Network), network), "")
	}
	r.Options.Keep = func(_, _ string) bool { return false }
	sum := exportSummary{Schema: "p2pnode.verified-export/v1", Network: r.Head.Network, Topics: map[string]int{}}
	for ctx.Err() == nil {
		s, err := r.Next()
		var bad *api.LineError
		switch {
		case errors.Is(err, io.EOF):
			return a.showExport(name, sum)
		case errors.As(err, &bad):
			sum.Bad++
			a.showBadLine(name, bad)
			if bad.Fatal {
				return a.showExport(name, sum)
			}
		case err != nil:
			return readError(name, err)
		default:
			sum.Owners++
			sum.Topics[s.Topic()]++
		}
	}
	return ctx.Err()
}

// exportSummary is the --json summary of a verified export.
type exportSummary struct {
	Schema  string         `json:"schema"`
	Network string         `json:"network"`
	Topics  map[string]int `json:"topics"` // verified lines per topic
	Owners  int            `json:"owners"` // verified lines in all topics
	Bad     int            `json:"bad"`
}

// badLine is the --json report of a line that failed verification.
type badLine struct {
	Type   string `json:"type"` // bad
	Line   int    `json:"line"`
	Detail string `json:"detail"`
}

func (a *app) showBadLine(name string, bad *api.LineError) {
	if a.json {
		_ = a.writeJSON(badLine{"bad", bad.Line, bad.Err.Error()})
		return
	}
	fmt.Fprintf(a.err, "%s: %s\n", plain(name), plain(bad.Error()))
}

func (a *app) showExport(name string, sum exportSummary) error {
	switch {
	case a.json:
		if err := a.writeJSON(sum); err != nil {
			return err
		}
	case !a.quiet:
		a.printf("%s verified for network %s: %s\n", count(sum.Owners, "line"), plain(sum.Network), perTopic(sum.Topics))
	}
	if sum.Bad > 0 {
		return node.NewError(node.CodeNotVerified, nil, fmt.Sprintf("%s: %s failed verification", plain(name), count(sum.Bad, "line")),
			"'p2pnode state import' skips these lines and imports the rest")
	}
	return nil
}
