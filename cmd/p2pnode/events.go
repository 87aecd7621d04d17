package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/input"
)

// eventTypes are the values of events --type.
var eventTypes = []string{"member", "peer", "state", "broadcast", "job", "problem"}

func (a *app) eventsCommand() *cobra.Command {
	var types []string
	c := &cobra.Command{
		Use:   "events",
		Short: "Print what happens on the node, as it happens",
		Long: `Print one line for each event until interrupted. If the node restarts, the command reconnects and prints what has changed.

  member     a member joined, or changed its status or tags
  peer       a connection to a peer was opened or closed, or changed between relayed and direct
  state      a key was set or deleted, or a value lost a conflict
  broadcast  a broadcast event was delivered
  job        a job was submitted, found a result, ended or was removed
  problem    a problem of 'p2pnode status' appeared or cleared; existing problems are printed first

Peers, jobs and problems are sampled once a second, so shorter changes can be missed. Events of different types are not ordered.
With --json, each line has the fields time, type, text and data.`,
		Example: `  p2pnode events
  p2pnode events --type member,problem --json`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			types = input.List(types...)
			for i, t := range types {
				if types[i] = input.Word(t); !slices.Contains(eventTypes, types[i]) {
					return usageError("--type %q: must be one of %s", t, strings.Join(eventTypes, ", "))
				}
			}
			sources := eventSources()
			maps.DeleteFunc(sources, func(t string, _ eventSource) bool { return len(types) > 0 && !slices.Contains(types, t) })
			return a.printEvents(c.Context(), sources)
		},
	}
	c.Flags().StringArrayVar(&types, "type", nil, "print only these types of events (comma-separated or repeated; default: all)")
	c.Flags().Bool("reconnect", false, "has no effect: this command always reconnects")
	a.topicFlag(c.Flags())
	return c
}

// nodeEvent is one event as --json writes it.
type nodeEvent struct {
	Time api.Time `json:"time"`
	Type string   `json:"type"`
	Text string   `json:"text"`
	Data any      `json:"data"`
}

// printEvents runs all sources.
func (a *app) printEvents(ctx context.Context, sources map[string]eventSource) error {
	var output sync.Mutex
	return a.reconnecting(ctx, func(ctx context.Context, node *api.Client) error {
		if a.terminal() {
			a.note("waiting for events; press Ctrl-C to stop")
		}
		g, ctx := errgroup.WithContext(ctx)
		for kind, source := range sources {
			g.Go(func() error {
				return source(ctx, node, func(text string, data any) error {
					output.Lock()
					defer output.Unlock()
					if a.json {
						return a.writeJSON(nodeEvent{api.Time{Time: time.Now()}, kind, text, data})
					}
					_, err := fmt.Fprintf(a.out, "%s  %-9s  %s\n", time.Now().Format(time.TimeOnly), kind, text)
					return err
				})
			})
		}
		return g.Wait()
	})
}
