package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) workCancelCommand() *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use:   "cancel JOB",
		Short: "Cancel a job that this node submitted",
		Long: `Cancel a job that this node submitted. Its running programs are interrupted. The job keeps its results until 'work rm',
'work results --failed' lists what is left, and 'work retry' continues it.`,
		Args: exactArgs("JOB"),
		RunE: func(c *cobra.Command, args []string) error {
			if !yes {
				if err := a.confirm("cancel job " + plain(args[0]) + "?"); err != nil {
					return err
				}
			}
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				j, err := node.CancelJob(ctx, args[0])
				switch {
				case err != nil:
					return err
				case a.json:
					return a.writeJSON(j)
				case a.quiet:
				case j.State != api.JobCanceled:
					a.note("nothing to cancel: the job has already ended")
					a.showEnd(j)
				default:
					a.printf("%s cancelled with %s of %s %s\n", j.ID, group(uint64(j.Done)), group(uint64(j.Total)), doneUnitOf(j))
				}
				return nil
			})
		},
	}
	yesFlag(c, &yes)
	return c
}
