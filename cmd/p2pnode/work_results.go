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
failed or pending.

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
				err = a.talk(c.Context(), 0, func(ctx context.Context, client *api.Client) error { return a.printResults(ctx, client, job, o) })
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
	c.Flags().BoolVar(&o.failed, "failed", false, "print the failed items or cells instead, and exit with 0; includes the items that an ended job did not reach")
	c.Flags().BoolVar(&o.withItems, "with-items", false, "begin each line of an output with its item and a tab")
	return c
}

func (a *app) printResults(ctx context.Context, c *api.Client, job api.Job, o resultOptions) error {
	out, terminal, failures := bufio.NewWriter(a.out), isTerminal(a.out), []api.JobResult{}
	for r, err := range c.JobResults(ctx, job.ID) {
		switch unfinished := r.State == api.ResultFailed || r.State == api.ResultPending && job.Ended(); {
		case err != nil, o.failed && !unfinished:
		case a.json:
			err = a.writeJSON(outputLine{"p2pnode.work.output/v1", "output", job.ID, r})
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
	return nil
}

// text returns what standard output gets for r.
func (o resultOptions) text(r api.JobResult) string {
	output := r.Output + string(r.Binary)
	switch {
	case o.failed && r.Line > 0:
		return r.Item + "\n"
	case o.failed:
		return fmt.Sprintf("%s:%s\n", r.Range.Start, r.Range.End)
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

func (a *app) noteFailure(ctx context.Context, r api.JobResult, who *names) {
	what := fmt.Sprintf("cell %s:%s failed", r.Range.Start, r.Range.End)
	if r.Line > 0 {
		what = fmt.Sprintf("line %d (%s) failed", r.Line, cell(r.Item, 60))
	}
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
