package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) broadcastWatchCommand() *cobra.Command {
	var o api.SubscribeOptions
	var limit uint
	var total totalOrder
	c := &cobra.Command{
		Use:   "watch [NAME]",
		Short: "Print events as they are delivered",
		Long: `Print the events named NAME, or all events, until interrupted. Each event is printed once and in order. If some can no longer be
delivered, a gap is reported in their place. The watch starts at the present or, with --replay, at the oldest retained event.

With --consumer, the node stores how far the events have been printed, and the next watch with that name continues there, also
after a restart of the node. If either is killed, the last events may be printed again. --replay then applies only when the
consumer is new.

Each line has the author's time, the name, the author, its sequence number and the payload, which is escaped and cut at 200
characters. Use --json for the complete payload.

With --order total, the watch prints the total-order log instead, whose sequence numbers count the events of all authors.`,
		Example: `  p2pnode broadcast watch --replay
  p2pnode broadcast watch deploy --consumer deployer --json
  p2pnode broadcast watch ready --count 1 --timeout 1m
  p2pnode broadcast watch ledger --order total --replay`,
		Args: argsBetween(0, "NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 1 {
				if o.Name = args[0]; o.Name == "" {
					return usageError("NAME is empty")
				}
			}
			if c.Flags().Changed("count") && limit == 0 {
				return usageError("--count must be at least 1")
			}
			return a.watching(c.Context(), func(ctx context.Context, node *api.Client) error {
				if node = total.of(node); o.Consumer == "" {
					return a.watchBroadcast(ctx, node, o, limit, func(string) {})
				}
				return a.consume(ctx, node, o, limit)
			})
		},
	}
	f := c.Flags()
	f.BoolVar(&o.Replay, "replay", false, "start at the oldest retained event")
	f.Var((*nonEmpty)(&o.Consumer), "consumer", "resume at the position that the node stores under this name")
	f.UintVar(&limit, "count", 0, "exit after this many events")
	return a.reconnectFlag(total.register(c))
}

// watchBroadcast prints deliveries until it has printed limit events, or without end if limit is 0. It calls printed with the ID of each
// delivery that was written.
func (a *app) watchBroadcast(ctx context.Context, node *api.Client, o api.SubscribeOptions, limit uint, printed func(id string)) error {
	who := &names{node: node}
	var events uint
	for d, err := range node.WatchBroadcast(ctx, o) {
		if err == nil {
			err = a.showDelivery(ctx, d, who)
		}
		if err != nil {
			return err
		}
		if d.ID != "" {
			printed(d.ID)
		}
		if d.Event != nil {
			if events++; events == limit {
				return nil
			}
		}
	}
	return ended(ctx)
}

func (a *app) showDelivery(ctx context.Context, d api.Delivery, who *names) (err error) {
	switch e := d.Event; {
	case d.Type == api.EventSkipped:
	case a.json:
		err = a.writeJSON(d)
	case d.Type == api.EventSubscribed && a.terminal():
		a.note("waiting for events; press Ctrl-C to stop")
	case d.Type == api.EventReset:
		a.warn("the voter group was replaced, and events may have been lost; its log follows from the start", "")
	case d.Gap != nil && *d.Gap == api.BroadcastGap{}:
		a.warn("gap: events may have been missed while the watch was disconnected", "")
	case d.Gap != nil && d.Gap.Author == "":
		a.warn(fmt.Sprintf("gap: events %d to %d are no longer retained", d.Gap.From, d.Gap.To), "")
	case d.Gap != nil && d.Gap.From == 0:
		a.warn("gap: some events of "+who.of(ctx, d.Gap.Author)+" may have been missed", "")
	case d.Gap != nil:
		a.warn(fmt.Sprintf("gap: events %d to %d of %s were missed", d.Gap.From, d.Gap.To, who.of(ctx, d.Gap.Author)), "")
	case e != nil:
		if len(e.Missing) > 0 {
			a.warn(fmt.Sprintf("event %d of %s is delivered without %s", e.Seq, who.of(ctx, e.Author), count(len(e.Missing), "cause")), "")
		}
		_, err = fmt.Fprintf(a.out, "%s  %s\n", e.Time.Local().Format(time.TimeOnly), describeBroadcast(ctx, e, who))
	}
	return err
}

// describeBroadcast returns one line with an event's name, author, sequence number and payload.
func describeBroadcast(ctx context.Context, e *api.BroadcastEvent, who *names) string {
	payload := "(binary, " + size(len(e.Payload)) + ")"
	if e.Text != nil {
		payload = cell(*e.Text, 200)
	}
	if len(e.Tags) > 0 {
		payload += "  (for " + cell(strings.Join(e.Tags, " "), 64) + ")"
	}
	return fmt.Sprintf("%s  %s #%d  %s", plain(e.Name), who.of(ctx, e.Author), e.Seq, payload)
}

// ackBatch bounds the deliveries that are printed but not acknowledged, and so the repeats after a crash, to twice its value.
const ackBatch = 256

// consume watches as a stored consumer. It acknowledges in the background, so that printing does not wait for the node's disk.
func (a *app) consume(ctx context.Context, node *api.Client, o api.SubscribeOptions, limit uint) error {
	if _, err := node.CreateConsumer(ctx, o.Consumer, o.Replay); err != nil {
		return err
	}
	o.Replay = false
	watching, stop := context.WithCancel(ctx)
	defer stop()
	ids, acked := make(chan string, ackBatch), make(chan error, 1)
	go func() {
		acked <- acknowledge(ctx, node, o.Consumer, ids)
		stop()
	}()
	err := a.watchBroadcast(watching, node, o, limit, func(id string) {
		select {
		case ids <- id:
		case failure := <-acked:
			acked <- failure
		}
	})
	close(ids)
	return cmp.Or(err, <-acked)
}

// acknowledge sends the IDs to the node in batches, until ids is closed or a request fails. The end of ctx only ends the wait
// for a node that is gone, so what was printed just before Ctrl-C is still acknowledged.
func acknowledge(ctx context.Context, node *api.Client, consumer string, ids <-chan string) error {
	for id := range ids {
		batch := []string{id}
		for len(batch) < ackBatch && len(ids) > 0 {
			batch = append(batch, <-ids)
		}
		err := node.Retry(ctx, func(ctx context.Context, node *api.Client) error {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
			defer cancel()
			_, err := node.Ack(ctx, consumer, batch...)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
