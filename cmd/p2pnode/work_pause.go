package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) workPauseCommand() *cobra.Command {
	var drain bool
	c := a.holdCommand("pause", "Pause this node's work on a job",
		`Other workers go on, and the cells that this node has finished still count. The job stays paused across restarts, until
'work resume'.

Running programs are interrupted. With --drain the node starts no further ones, and pauses when the running ones have ended.
That wait has no default --timeout, and Ctrl-C leaves the node working.`,
		func(c *api.Client, ctx context.Context, job string) (api.Job, error) {
			if drain {
				return c.DrainJob(ctx, job)
			}
			return c.PauseJob(ctx, job)
		})
	c.Flags().BoolVar(&drain, "drain", false, "let the running programs finish first")
	return c
}

func (a *app) workRefuseCommand() *cobra.Command {
	return a.holdCommand("refuse", "Refuse to work on a job on this node",
		`This works like 'work pause', but tells the submitter not to expect this node to take part. 'work resume' undoes it.`,
		(*api.Client).RefuseJob)
}

func (a *app) workResumeCommand() *cobra.Command {
	return a.holdCommand("resume", "Let this node work on a paused or refused job again",
		"The node must also have work.enabled set and accept jobs from the submitter.", (*api.Client).ResumeJob)
}

// holdCommand returns a command that stops or restarts this node's work on one job.
func (a *app) holdCommand(verb, short, more string, do func(*api.Client, context.Context, string) (api.Job, error)) *cobra.Command {
	return &cobra.Command{
		Use:     verb + " JOB",
		Short:   short,
		Long:    short + ".\n\n" + more,
		Example: "  p2pnode work " + verb + " genesis",
		Args:    exactArgs("JOB"),
		RunE: func(c *cobra.Command, args []string) error {
			limit := requestTimeout
			if drain, _ := c.Flags().GetBool("drain"); drain { // only pause has the flag
				limit = 0
			}
			return a.talk(c.Context(), limit, func(ctx context.Context, node *api.Client) error {
				j, err := do(node, ctx, args[0])
				switch {
				case err != nil:
					return err
				case a.json:
					return a.writeJSON(j)
				case a.quiet:
				case j.Ended():
					a.note("nothing to %s: the job has already ended", verb)
				default:
					a.printf("%s %sd on this node\n", j.ID, verb)
				}
				return nil
			})
		},
	}
}
