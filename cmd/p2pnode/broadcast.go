package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/gossipstate/broadcast"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) broadcastCommand() *cobra.Command {
	consumer := parent("consumer", "List and delete the stored positions of 'broadcast watch --consumer'", a.consumerLsCommand(), a.consumerDelCommand())
	c := parent("broadcast", "Send events to all members, and receive them in order", a.broadcastSendCommand(), a.broadcastWatchCommand(), consumer)
	a.topicFlag(c.PersistentFlags())
	return c
}

func (a *app) broadcastSendCommand() *cobra.Command {
	var o api.BroadcastOptions
	var file string
	var tags []string
	c := &cobra.Command{
		Use:   "send NAME [PAYLOAD|-]",
		Short: "Send an event to all members",
		Long: `Send an event with an optional payload of up to 16 KiB. Use - to read the payload from standard input, or --file to read it from a
file. NAME is 1 to 64 characters of a-z, 0-9, '.', '_' and '-'.

The command returns once this node has stored the event, which then spreads in the background and is kept for broadcast.retention.
Use --wait to wait until other members have it.

With --tag, only the members that have all of the tags run their handlers. Every member still receives the event, and watches show it.

With --order fifo, subscribers get the event after this node's earlier events. With --order causal, they also get it after all
causal events that this node had received, so that a reply never arrives before its question.

With --order total, the voters give the event the next number of one log, which all subscribers see in the same order. The command
returns once a majority of them has stored it, and keeps waiting through a change of leader. If it fails, the event may still be
committed: with --id it can be repeated safely.`,
		Example: `  p2pnode broadcast send deploy v1.4.2
  p2pnode broadcast send deploy v1.5.0 --tag role=web --tag canary
  p2pnode broadcast send chat 'me too' --order causal --wait all
  p2pnode broadcast send ledger 'pay 5' --order total --id payment-17`,
		Args: func(c *cobra.Command, args []string) error {
			if c.Flags().Changed("file") {
				return exactArgs("NAME")(c, args)
			}
			return argsBetween(1, "NAME", "PAYLOAD")(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error {
			if err := checkWait(o.Wait); err != nil {
				return err
			}
			for i, tag := range tags {
				if tags[i] = strings.Join(strings.Fields(tag), " "); tags[i] == "" {
					return usageError("--tag is empty: give NAME or NAME=VALUE")
				}
			}
			o.Tags = broadcast.Selector(strings.Join(tags, " "))
			if err := checkOrder(o); err != nil {
				return err
			}
			payload, err := a.readInput(c.Context(), append(args[1:], "")[0], file, "payload", broadcast.MaxPayload, "store the data elsewhere and send its hash or key")
			if err != nil {
				return err
			}
			send := func(ctx context.Context, node *api.Client) error {
				sent, err := node.Broadcast(ctx, args[0], payload, o)
				if err != nil {
					return err
				}
				a.warnIfNoneSelected(ctx, node, o.Tags)
				return a.showSent(sent)
			}
			if o.Order == api.OrderTotal {
				return a.talk(c.Context(), consensusTimeout, send)
			}
			return a.write(c.Context(), api.WriteOptions{Wait: o.Wait}, func(ctx context.Context, node *api.Client, w api.WriteOptions) error {
				o.WaitTimeout = w.WaitTimeout
				return send(ctx, node)
			})
		},
	}
	f := c.Flags()
	f.Var((*nonEmpty)(&file), "file", "read the payload from this file")
	f.StringArrayVar(&tags, "tag", nil, "run handlers only on members with this tag, given as `NAME[=VALUE]` (repeatable: all must match)")
	f.StringVar(&o.Order, "order", "fifo", "delivery order: fifo, causal or total")
	f.Var((*nonEmpty)(&o.ID), "id", "with --order total: do nothing if an event with this name and ID has been committed")
	f.Var((*nonEmpty)(&o.Fence), "fence", "with --order total: LOCK:TOKEN; commit the event only if the token holds the lock")
	f.StringVar(&o.Wait, "wait", "", "wait until this many other members have the event: a number, or all")
	return c
}

// warnIfNoneSelected points out tags that are probably mistyped.
func (a *app) warnIfNoneSelected(ctx context.Context, node *api.Client, tags broadcast.Selector) {
	if tags == "" {
		return
	}
	members, err := node.Members(ctx, api.MemberFilter{})
	if err == nil && !slices.ContainsFunc(members, func(m api.Member) bool { return tags.Matches(m.Tags) }) {
		a.warn("no member has the tags "+plain(string(tags))+", so no handler runs", "p2pnode members")
	}
}

func checkOrder(o api.BroadcastOptions) error {
	_, err := broadcast.ParseOrder(o.Order)
	switch {
	case o.Order == api.OrderTotal && o.Wait != "":
		return usageError("--wait cannot be combined with --order total, which waits for a majority of the voters")
	case o.Order == api.OrderTotal && o.Tags != "":
		return usageError("--tag cannot be combined with --order total, which runs no handlers")
	case o.Order == api.OrderTotal:
	case err != nil:
		return usageError("--order %q: must be fifo, causal or total", o.Order)
	case o.ID != "" || o.Fence != "":
		return usageError("--id and --fence need --order total")
	}
	return nil
}

// totalOrder is the flag --order of the commands that read: it selects the total-order log instead of a topic's events.
type totalOrder bool

func (t *totalOrder) register(c *cobra.Command) *cobra.Command {
	c.Flags().Var(t, "order", "total: use the total-order log instead of the FIFO and causal events")
	return c
}

func (t *totalOrder) String() string {
	if *t {
		return api.OrderTotal
	}
	return ""
}

func (t *totalOrder) Set(order string) error {
	if *t = order == api.OrderTotal; !*t {
		return errors.New("must be total; without the flag, both FIFO and causal events are read")
	}
	return nil
}

func (t *totalOrder) Type() string { return "string" }

func (t totalOrder) of(client *api.Client) *api.Client {
	if t {
		return client.WithTotalOrder()
	}
	return client
}

func (a *app) showSent(sent api.BroadcastSent) error {
	switch {
	case a.json:
		return a.writeJSON(sent)
	case a.quiet:
		return nil
	case sent.Duplicate:
		a.printf("%s was already sent as event %d\n", sent.Name, sent.Seq)
		return nil
	}
	line := fmt.Sprintf("sent %s as event %d  (%s, %s)", sent.Name, sent.Seq, size(sent.Size), sent.Order)
	if sent.Wait != nil {
		line += " " + reach(api.Written{Wait: sent.Wait})
	}
	a.printf("%s\n", line)
	return nil
}

func (a *app) consumerLsCommand() *cobra.Command {
	var total totalOrder
	return total.register(&cobra.Command{
		Use:   "ls",
		Short: "List the consumers, with the number of events that each has yet to acknowledge",
		Args:  exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				all, err := total.of(node).Consumers(ctx)
				switch {
				case err != nil:
					return err
				case a.json:
					return a.writeJSON(struct {
						Schema    string         `json:"schema"`
						Consumers []api.Consumer `json:"consumers"`
					}{"p2pnode.consumers/v1", orEmpty(all)})
				case len(all) == 0 && bool(total):
					a.note("no consumers of the total-order log; create one with: %s", a.next("broadcast", "watch", "--order", "total", "--consumer", "NAME"))
					return nil
				case len(all) == 0:
					a.note("no consumers; create one with: %s", a.next("broadcast", "watch", "--consumer", "NAME"))
					a.note("consumers of the total-order log are listed with --order total")
					return nil
				}
				t := a.table("NAME", "PENDING")
				for _, consumer := range all {
					t.row(plain(consumer.Name), consumer.Pending)
				}
				return t.write()
			})
		},
	})
}

func (a *app) consumerDelCommand() *cobra.Command {
	var total totalOrder
	return total.register(&cobra.Command{
		Use:   "del NAME",
		Short: "Delete a consumer",
		Args:  exactArgs("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				switch err := total.of(node).DeleteConsumer(ctx, args[0]); {
				case err != nil:
					return err
				case a.json:
					return a.writeJSON(api.Consumer{Name: args[0]})
				case !a.quiet:
					a.printf("deleted consumer %s\n", args[0])
				}
				return nil
			})
		},
	})
}
