package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) workWatchCommand() *cobra.Command {
	return a.reconnectFlag(&cobra.Command{
		Use:   "watch JOB",
		Short: "Show the progress of a job until it ends",
		Long: `Show the progress of a job until it ends. The exit codes are those of 'work submit --wait'. Ctrl-C does not cancel the job.

The line begins with a map of the job's range: ` + mapLegend,
		Args: exactArgs("JOB"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.watching(c.Context(), func(ctx context.Context, node *api.Client) error {
				return a.follow(ctx, node, args[0])
			})
		},
	})
}
