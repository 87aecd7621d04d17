package main

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) linkCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "link [TOPIC]",
		Short: "Print the link with which any peer can subscribe to a topic",
		Long: `Print the link to a published topic, or to any topic of an open network. It holds the network's name, the topic, the
authorities and the addresses of up to three members, and no secret. It works for as long as one of those members keeps its
address, so give them fixed ports.

Pass it to 'p2pnode run --link', to subscriber.Open in Go, or to follow in JavaScript.`,
		Example: `  p2pnode link prices >prices.link
  p2pnode run --link "$(cat prices.link)"`,
		Args: argsBetween(0, "TOPIC"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				link, err := node.Link(ctx, firstOf(args...))
				if err != nil {
					return err
				}
				if a.json {
					return a.writeJSON(link)
				}
				a.showLink(link.Link)
				return nil
			})
		},
	}
}

// showLink prints a link on a line of its own, and notes where it leads.
func (a *app) showLink(text string) {
	a.printf("%s\n", plain(text))
	if link, err := invite.ParseLink(text); err == nil { // otherwise a later release has made it
		a.note("addresses in the link: %s", plain(strings.Join(invite.Token{Peers: link.Peers}.Endpoints(), ", ")))
	}
}
