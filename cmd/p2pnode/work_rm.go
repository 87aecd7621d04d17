package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) workRmCommand() *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use:   "rm JOB",
		Short: "Remove a job that this node submitted, with its results",
		Long: `Remove a job that this node submitted, with its results. The job disappears from all connected nodes, and its workers delete
their records. A job that is still running is cancelled first, which needs a confirmation.

To keep this node from working on another node's job, use 'work refuse'.`,
		Example: `  p2pnode work rm genesis
  p2pnode work rm long --yes`,
		Args: exactArgs("JOB"),
		RunE: func(c *cobra.Command, args []string) error {
			var job api.Job
			err := a.ask(c.Context(), func(ctx context.Context, node *api.Client) (err error) {
				job, err = node.Job(ctx, args[0])
				return err
			})
			if err == nil && !job.Ended() && !yes {
				err = a.confirm("job " + plain(args[0]) + " is still running; cancel and remove it?")
			}
			if err != nil {
				return err
			}
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error { return a.removeJob(ctx, node, job) })
		},
	}
	c.Flags().BoolVarP(&yes, "yes", "y", false, "cancel a running job without asking for confirmation")
	return c
}

func (a *app) removeJob(ctx context.Context, c *api.Client, job api.Job) error {
	if !job.Ended() {
		_, err := c.CancelJob(ctx, job.ID)
		if err != nil && answerWithCode(err, node.CodeQuotaExceeded) == nil { // results that are removed need no room
			return err
		}
	}
	job, err := c.RemoveJob(ctx, job.ID)
	switch {
	case err != nil:
		return err
	case a.json:
		return a.writeJSON(job)
	case !a.quiet:
		a.printf("%s removed\n", job.ID)
	}
	return nil
}
