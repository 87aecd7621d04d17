package main

// This file holds 'access log'.

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) accessLogCommand() *cobra.Command {
	var full bool
	c := &cobra.Command{
		Use:   "log",
		Short: "List the recent changes of access, and who made them",
		Long: `List grants, joins, retirements, revocations, write rules, invites and restores, oldest first: when, on which authority, and by
which API token. The log is part of the access list, so every member has it. It keeps about the last thousand entries. The
authority also writes each entry to its own log, with the message "access changed".`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				log, err := node.AccessLog(ctx)
				switch {
				case err != nil:
					return err
				case a.json:
					return a.writeJSON(log)
				}
				return a.showAccessLog(ctx, node, log.Items, full)
			})
		},
	}
	c.Flags().BoolVar(&full, "full", false, "show full peer IDs")
	return c
}

func (a *app) showAccessLog(ctx context.Context, node *api.Client, events []api.AccessEvent, full bool) error {
	list, err := node.Access(ctx)
	if err != nil {
		return err
	}
	known := map[string]string{} // a peer has no name yet when it joins
	for _, e := range events {
		known[e.Peer] = firstOf(e.Name, known[e.Peer])
	}
	for _, r := range list.Rules {
		known[r.Peer] = firstOf(r.Name, known[r.Peer])
	}
	t := a.table("TIME", "ACTION", "PEER", "NAME", "AUTHORITY", "BY", "DETAIL")
	for _, e := range events {
		peer, name := any(none), e.Name
		if e.Peer != "" {
			peer, name = a.id(e.Peer, full), firstOf(e.Name, known[e.Peer])
		}
		authority := nameAndID(known[e.Authority], e.Authority)
		if full {
			authority = e.Authority
		}
		t.row(e.Time.UTC().Format(time.RFC3339), cell(e.Action, 20), peer, cell(firstOf(name, none), 24), authority,
			cell(firstOf(e.Actor, none), 40), cell(firstOf(e.Detail, none), 100))
	}
	return t.write()
}
