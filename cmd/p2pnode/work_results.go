package main

import (
	"bufio"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/display"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/records"
)

// maxShownFailures is the number of failures that are described beside the outputs of a job.
const maxShownFailures = 10

// resultOptions are the flags of work results.
type resultOptions struct{ failed, withItems bool }

// outputLine is one result as --json writes it.
type outputLine struct {
	Schema string `json:"schema"`
	Type   string `json:"type"` // output
	Job    string `json:"job"`
	api.JobResult
}

func (a *app) workResultsCommand() *cobra.Command {
	var o resultOptions
	c := &cobra.Command{
		Use:   "results JOB",
		Short: "Print the outputs of a job in the order of its input",
		Long: `Print the outputs of a job in the order of its input. For a list, these are the bytes that the program printed for each item.
For a range, each result is a line with its nonce, a tab and its value. Failures go to standard error, with their exit status,
the end of their own standard error, and what a failed item printed. --json prints a line for each item, whether it is done,
failed or pending, with the duration of its run.

--failed prints what is left to do: the items, or the ranges A:B, that have failed or that a failed or cancelled job did not reach.

The exit code is 0 only if the outputs are complete. 'work watch' waits for that.`,
		Example: `  p2pnode work results sums >sums.txt
  p2pnode work results sums --with-items
  p2pnode work results sums --failed >again.txt`,
		Args: exactArgs("JOB"),
		RunE: func(c *cobra.Command, args []string) error {
			var job api.Job
			err := a.ask(c.Context(), func(ctx context.Context, client *api.Client) (err error) {
				job, err = client.Job(ctx, args[0])
				return err
			})
			if err == nil { // without a time limit, since the output may go to a pager
				err = a.talk(c.Context(), 0, func(ctx context.Context, client *api.Client) error {
					defer a.warnOfDisputes(ctx, job, &names{node: client})
					return a.printResults(ctx, client, job, o)
				})
			}
			switch {
			case err != nil || o.failed:
				return err
			case !job.Ended():
				return node.NewError(node.CodeJobRunning, nil, fmt.Sprintf("job %s is still running: %s of %s %ss are done",
					job.ID, group(uint64(job.Done)), group(uint64(job.Total)), unitOf(job)), "to wait for all outputs: "+a.next("work", "watch", job.ID))
			}
			return a.endError(job)
		},
	}
	c.Flags().BoolVar(&o.failed, "failed", false, "print the items or ranges that are left instead, and exit with 0")
	c.Flags().BoolVar(&o.withItems, "with-items", false, "begin each line of an output with its item and a tab")
	return c
}

// resultsOf returns the results of a job, or with failed those that are left to do.
func resultsOf(ctx context.Context, c *api.Client, job api.Job, failed bool) (results []api.JobResult, err error) {
	err = c.Retry(ctx, func(ctx context.Context, c *api.Client) error {
		results = nil
		return each(c.JobResults(ctx, job.ID), func(r api.JobResult) error {
			if left := r.State == api.ResultFailed || r.State == api.ResultPending && job.Ended(); left || !failed {
				results = append(results, r)
			}
			return nil
		})
	})
	return results, err
}

// merged returns the union of ranges in order, with adjacent ones joined.
func merged(ranges []api.Range) (joined []api.Range) {
	var all []nonce.Range
	for _, r := range ranges {
		all = append(all, nonce.Range{Start: uint64(r.Start), End: uint64(r.End)})
	}
	for r := range records.Merge(all) {
		joined = append(joined, api.Range{Start: api.Uint64(r.Start), End: api.Uint64(r.End)})
	}
	return joined
}

func (a *app) printResults(ctx context.Context, c *api.Client, job api.Job, o resultOptions) error {
	results, err := resultsOf(ctx, c, job, o.failed)
	if err != nil {
		return err
	}
	out, terminal := bufio.NewWriter(a.out), isTerminal(a.out)
	var failures []api.JobResult
	var left []api.Range
	for _, r := range results {
		switch {
		case a.json:
			err = a.writeJSON(outputLine{"p2pnode.work.output/v1", "output", job.ID, r})
		case o.failed && !hasList(job):
			left = append(left, r.Range)
		case terminal:
			_, err = out.WriteString(display.PlainLines(o.text(r)))
		default:
			_, err = out.WriteString(o.text(r))
		}
		if err != nil {
			return err
		}
		if r.State == api.ResultFailed {
			failures = append(failures, r)
		}
	}
	for _, r := range merged(left) {
		fmt.Fprintf(out, "%s:%s\n", r.Start, r.End) // Flush reports an error
	}
	if err := out.Flush(); err != nil {
		return err
	}
	who := &names{node: c}
	for i, r := range failures {
		if i == maxShownFailures && !o.failed {
			a.note("and %s more; see %s", group(uint64(len(failures)-i)), a.next("work", "results", job.ID, "--failed"))
			break
		}
		a.noteFailure(ctx, r, who)
	}
	if len(left) > 0 {
		a.note("these are ranges, not items: to continue without the submitter, pass each to 'work submit --range'")
	}
	return nil
}

// text returns what standard output gets for r.
func (o resultOptions) text(r api.JobResult) string {
	output := r.Output + string(r.Binary)
	switch {
	case o.failed:
		return r.Item + "\n"
	case r.Line == 0 && r.State == api.ResultDone:
		return fmt.Sprintf("%s\t%s\n", r.Range.Start, output)
	case !o.withItems:
		return output
	}
	var tagged strings.Builder
	for line := range strings.Lines(output) {
		fmt.Fprintf(&tagged, "%s\t%s\n", r.Item, strings.TrimSuffix(line, "\n"))
	}
	return tagged.String()
}

// partText names a cell, or an item if line is set.
func partText(r api.Range, line int, item string) string {
	if line > 0 {
		return fmt.Sprintf("line %d (%s)", line, cell(item, 60))
	}
	return fmt.Sprintf("cell %s:%s", r.Start, r.End)
}

func (a *app) noteFailure(ctx context.Context, r api.JobResult, who *names) {
	what := partText(r.Range, r.Line, r.Item) + " failed"
	if r.Worker != "" {
		what += " on " + who.of(ctx, r.Worker)
	}
	a.note("%s: %s", what, plain(r.Error))
	for _, line := range stderrLines(r.Stderr) {
		a.note("    %s", line)
	}
	if r.StdoutCut {
		a.note("  standard output, without its end:")
	} else if r.Stdout != "" {
		a.note("  standard output:")
	}
	for _, line := range stderrLines(r.Stdout) {
		a.note("    %s", line)
	}
}
