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
		Short: "Run the failed cells of a job again",
		Long: `Run the failed cells or items of a job again, each with its full number of attempts. The job keeps its ID and its results.
Run this on the submitter, once a job with --program has failed. For a job that is done, it does nothing.`,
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
				return a.talk(c.Context(), 0, func(ctx context.Context, node *api.Client) error { return a.follow(ctx, node, job.ID) })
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
