package main

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) handlersCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "handlers",
		Short: "List the node's handlers and how often they ran",
		Long: `List the handlers of the node, with their counters since it started. A handler runs a program on broadcast events, queries,
member changes or state changes. To add one, put a table like this into config.toml and run 'p2pnode reload':

` + verbatim(config.HandlerExample) + `

DENIED counts triggers from peers that from does not allow. MISSED counts gaps, and triggers that were dropped or given up.`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				all, err := node.Handlers(ctx)
				if err != nil {
					return err
				}
				return a.showHandlers(all, time.Now())
			})
		},
	}
}

func (a *app) showHandlers(all []api.HandlerStatus, now time.Time) error {
	switch {
	case a.json:
		return a.writeJSON(struct {
			Schema   string              `json:"schema"`
			Handlers []api.HandlerStatus `json:"handlers"`
		}{"p2pnode.handlers/v1", orEmpty(all)})
	case a.quiet:
		for _, h := range all {
			a.printf("%s\n", plain(h.Name))
		}
		return nil
	case len(all) == 0:
		a.note("no handlers are configured; see 'p2pnode handlers --help'")
		return nil
	}
	t := a.table("NAME", "ON", "PROGRAM", "FROM", "OK", "FAILED", "TIMEOUT", "DENIED", "MISSED", "WAITING", "LAST RUN")
	for _, h := range all {
		name, from, last := cell(h.Name, 24), "this node", age(h.LastRun.Time, now)
		if h.Name == h.On {
			name = none
		}
		if slices.Contains(h.From, "*") {
			from = "any member"
		} else if len(h.From) > 0 {
			from = count(len(h.From), "peer")
		}
		if h.Running {
			last = a.status("running")
		}
		t.row(name, cell(h.On, 32), cell(h.Program, 32), from, h.Succeeded, h.Failed, h.TimedOut, h.Denied, h.Dropped+h.Gaps+h.Abandoned, h.Waiting, last)
	}
	if err := t.write(); err != nil {
		return err
	}
	for _, h := range all {
		if h.LastAbandoned != "" {
			a.printf("%s gave up %s\n", plain(h.Name), plain(h.LastAbandoned))
		}
		if h.LastError != "" {
			a.printf("last run of %s: %s\n", plain(h.Name), plain(h.LastError))
		}
	}
	return nil
}
