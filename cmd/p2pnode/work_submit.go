package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/input"
	"github.com/p2pnode/p2pnode/nonce"
)

// allNonces is the default range of a sha256d job.
const allNonces = "0:4294967296"

func (a *app) workSubmitCommand() *cobra.Command {
	var spec api.JobSpec
	var span, payload string
	var chunk count64
	var wait bool
	var exec execFlags
	c := &cobra.Command{
		Use:   "submit (--payload HEX|@FILE|- | --program NAME) [--range A:B | --input FILE]",
		Short: "Submit a range of nonces to search, or a batch of program runs",
		Long: `Submit a range of nonces to search, or a batch of program runs.

For sha256d, the payload is a block header in hex: 76 bytes without the nonce, or 80 bytes whose nonce is ignored. It may
have 0x or quotes, or be bitcoind's JSON-RPC reply to getblockheader.

The range includes A and excludes B. The target is the largest hash that counts as a result; by default
it comes from the header. The work of a failed or partitioned node is reassigned, so a nonce may be searched more than once.

` + execHelp + `

With --wait, print the result when the job ends, also if the node restarts meanwhile. The exit code is 0, or 4 if --stop is first
and no nonce meets the target.`,
		Example: `  p2pnode work submit --payload @header.hex --wait
  p2pnode work submit --payload @header.hex --range 0:1000000000 --stop all --priority 5 --name first-billion
  p2pnode work submit --program render --range 0:240 --chunk 10 --verify 2
  p2pnode work submit --program sum --input files.txt --attempts 5 --wait >sums.txt`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if spec.Stop != "first" && spec.Stop != "all" {
				return usageError("--stop %q: must be first or all", spec.Stop)
			}
			if c.Flags().Changed("priority") && (spec.Priority < 1 || spec.Priority > nonce.MaxPriority) {
				return usageError("--priority %d: must be 1 to %d", spec.Priority, nonce.MaxPriority)
			}
			spec.Chunk = api.Uint64(chunk)
			if isExec(c.Flags(), &spec) {
				if err := a.completeExec(c.Context(), c.Flags(), &spec, exec, span, payload); err != nil {
					return err
				}
				return a.submit(c.Context(), spec, wait)
			}
			read := a.readPayload
			if spec.Kind != "sha256d" {
				read = a.readHex
			} else if !c.Flags().Changed("payload") {
				return usageError("--payload is missing")
			}
			if !c.Flags().Changed("range") {
				span = allNonces
			}
			if spec.Range, err = parseRange(span); err != nil {
				return err
			}
			if spec.Payload, err = read(c.Context(), payload); err != nil {
				return err
			}
			spec.Target = bareHex(spec.Target)
			return a.submit(c.Context(), spec, wait)
		},
	}
	f := c.Flags()
	f.StringVar(&spec.Kind, "algo", "sha256d", "kind of search: sha256d, or one that an embedded node adds")
	f.StringVar(&payload, "payload", "", "block header in hex, or text for the program; @FILE reads it from a file, - from standard input")
	f.StringVar(&span, "range", "", "nonces to search, A:B, such as 0:1000000 (default for sha256d: all, 0:2^32)")
	f.StringVar(&spec.Target, "target", "", "largest hash that counts as a result, in hex (default: from the header's bits field)")
	f.Var(&chunk, "chunk", "number of nonces per cell, the unit of work, such as 1Mi (default: chosen by the node)")
	f.StringVar(&spec.Stop, "stop", "first", "when to stop: first (at the first result) or all (after the whole range)")
	f.StringVar(&spec.Name, "name", "", "human-readable name of the job")
	f.IntVar(&spec.Priority, "priority", 0, "weight with which running jobs share the workers, 1 to 100 (default 1)")
	f.BoolVar(&wait, "wait", false, "wait for the result")
	addExecFlags(f, &spec, &exec)
	return c
}

func (a *app) submit(ctx context.Context, spec api.JobSpec, wait bool) error {
	var job api.Job
	err := a.ask(ctx, func(ctx context.Context, c *api.Client) (err error) {
		if job, err = c.SubmitJob(ctx, spec); err != nil {
			return err
		}
		if job.Kind == "sha256d" && job.Proof == string(nonce.ProofNone) {
			a.note("the job has too many cells for shares, so workers' reports are not verified; use a larger --chunk to change that")
		}
		if !wait && !a.quiet {
			job = awaitAnswer(ctx, c, job)
			a.noteWaiting(ctx, job.Waiting, &names{node: c})
		}
		return nil
	})
	if err != nil {
		return err
	}
	if wait {
		return a.awaitJob(ctx, job.ID)
	}
	switch {
	case a.json:
		return a.writeJSON(job)
	case a.quiet:
		a.printf("%s\n", job.ID)
	default:
		a.printf("%s submitted: %s, %s %ss\n", job.ID, job.Kind, group(uint64(job.Total)), unitOf(job))
		if hasList(job) && job.Exec.Room/job.Exec.Items < nonce.MaxItemOutput {
			a.note("the outputs may take %s in all, about %s for each item", size(job.Exec.Room), size(job.Exec.Room/job.Exec.Items))
		}
		a.note("next: %s", a.next("work", "watch", job.ID))
	}
	return nil
}

// payloadText returns the value of --payload, or up to limit+1 bytes of the file or standard input that it names, and its origin.
func (a *app) payloadText(ctx context.Context, s string, limit int64) (text, name string, err error) {
	file, isFile := strings.CutPrefix(s, "@")
	if !isFile && s != "-" {
		return s, "the payload", nil
	}
	data, name, err := a.readBytes(ctx, file, limit+1)
	return string(data), name, err
}

// readHex returns the payload for a kind that only the node knows. The node checks the digits.
func (a *app) readHex(ctx context.Context, s string) (string, error) {
	const limit = 4 * nonce.MaxPayload // allows for white space
	text, name, err := a.payloadText(ctx, s, limit)
	if len(text) > limit {
		return "", node.NewError(node.CodeValueTooLarge, nil, name+" is too large for a payload in hex", "")
	}
	return bareHex(text), err
}

// parseRange parses a nonce range of the form A:B.
func parseRange(s string) (api.Range, error) {
	bad := func(format string, args ...any) (api.Range, error) {
		return api.Range{}, node.NewError(node.CodeBadRange, nil, fmt.Sprintf("range %q ", s)+fmt.Sprintf(format, args...), "use --range A:B, which includes A and excludes B, such as 0:2^32")
	}
	first, last, ok := strings.Cut(s, ":")
	if !ok {
		return bad("is not A:B")
	}
	start, err := input.Int[uint64](first)
	if err != nil {
		return bad("starts with %q, which %v", first, err)
	}
	end, err := input.Int[uint64](last)
	if err != nil {
		return bad("ends with %q, which %v", last, err)
	}
	switch {
	case start == end:
		return bad("is empty")
	case start > end:
		return bad("is reversed")
	}
	return api.Range{Start: api.Uint64(start), End: api.Uint64(end)}, nil
}

// count64 is a flag of a number above zero.
type count64 uint64

func (n *count64) String() string {
	if *n == 0 {
		return ""
	}
	return strconv.FormatUint(uint64(*n), 10)
}

func (n *count64) Set(s string) error {
	v, err := input.Int[uint64](s)
	if err != nil || v == 0 {
		return fmt.Errorf("must be a number above zero, such as 4096, 64Ki or 1Mi")
	}
	*n = count64(v)
	return nil
}

func (n *count64) Type() string { return "count" }
