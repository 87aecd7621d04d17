package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) accessPublishCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "publish TOPIC",
		Short: "Let any peer read a topic",
		Long: `Let any peer read the keys and events of a topic. Only members can write them. Run this on an authority; every
member that holds the topic then serves it. The last line of the output is the topic's link, as from 'p2pnode link'.

Use a topic of its own: one that holds jobs, services, locks, rings or gauges cannot be published, nor can members.`,
		Args: exactArgs("TOPIC"),
		RunE: a.changePublished("is published: any peer can read it"),
	}
}

func (a *app) accessUnpublishCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "unpublish TOPIC",
		Short: "Restrict a published topic to members again",
		Long:  "Restrict a published topic to members again. Its readers get no further changes, but keep what they have.",
		Args:  exactArgs("TOPIC"),
		RunE:  a.changePublished("is not published: only members can read it"),
	}
}

func (a *app) changePublished(result string) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
			done, err := node.ChangeAccessOutcome(ctx, api.AccessChange{Do: c.Name(), Topic: args[0]})
			if err != nil {
				return err
			}
			a.warnAfterPublishing(ctx, node, c.Name(), args[0], done)
			switch {
			case a.json:
				return a.writeJSON(done)
			case a.quiet:
			case done.Changed:
				a.printf("topic %s %s\n", args[0], result)
			default:
				a.printf("topic %s %s (no change)\n", args[0], result)
			}
			if done.Link != "" && !a.quiet {
				a.showLink(done.Link)
			}
			return nil
		})
	}
}
