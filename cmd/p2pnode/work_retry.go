package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) workRetryCommand() *cobra.Command {
	var wait bool
	c := &cobra.Command{
		Use:   "retry JOB",
		Short: "Continue a job that has failed or was cancelled",
		Long: `Continue a job that was cancelled, or a job with --program that has failed. Run this on the submitter. The cells or items that
are left run again, each with its full number of attempts. For a job that is done, the command does nothing.

The job keeps its ID and its results. Only if groups of workers have contradicted each other under --verify, it starts over.`,
		Example: `  p2pnode work retry thumbnails
  p2pnode work retry thumbnails --wait >outputs.txt`,
		Args: exactArgs("JOB"),
		RunE: func(c *cobra.Command, args []string) error {
			var job api.Job
			err := a.ask(c.Context(), func(ctx context.Context, node *api.Client) (err error) {
				job, err = node.RetryJob(ctx, args[0])
				return err
			})
			switch {
			case err != nil:
				return err
			case wait:
				return a.awaitJob(c.Context(), job.ID)
			case a.json:
				return a.writeJSON(job)
			case a.quiet:
				a.printf("%s\n", job.ID)
			case job.Ended():
				a.printf("%s is %s: nothing is left to run\n", job.ID, plain(job.State))
			default:
				a.printf("%s retried: %s of %s %ss run again\n", job.ID, group(uint64(job.Total-job.Done)), group(uint64(job.Total)), unitOf(job))
				a.note("next: %s", a.next("work", "watch", job.ID))
			}
			return nil
		},
	}
	c.Flags().BoolVar(&wait, "wait", false, "wait for the job to end, and print all its results")
	return c
}
