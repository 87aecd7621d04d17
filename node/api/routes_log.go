package api

// This file holds what the routes of broadcasts do for order=total.

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/consensus"
)

// OrderTotal is the order of the records of the total-order log.
const OrderTotal = "total"

// EventReset is the event of GET /v1/broadcast?order=total that says that the voter group was replaced. Records that were delivered may
// be lost, and the stream continues at the start of the new group's log.
const EventReset = "reset"

// OrderParam selects the total-order log instead of a topic's events.
type OrderParam struct {
	Order string `query:"order" enum:"total" doc:"total: the total-order log, which all topics share; default: the topic's FIFO and causal events"`
}

func parseFence(given string) (f consensus.Fence, err error) {
	if given == "" {
		return f, nil
	}
	lock, token, _ := strings.Cut(given, ":")
	if f.Token, err = strconv.ParseUint(token, 10, 64); err != nil || lock == "" {
		return f, invalid("query.fence", given, "must be LOCK:TOKEN")
	}
	f.Lock = lock
	return f, nil
}

func appendRecord(ctx context.Context, c *consensus.Client, in *broadcastInput) (BroadcastSent, error) {
	fence, err := parseFence(in.Fence)
	if err != nil {
		return BroadcastSent{}, err
	}
	if in.Wait != "" {
		return BroadcastSent{}, invalid("query.wait", in.Wait, "cannot be combined with order=total, which waits for a majority of the voters")
	}
	a, err := c.Append(ctx, in.Name, in.RawBody, consensus.AppendOptions{ID: in.ID, Fence: fence})
	if errors.Is(err, consensus.ErrNotHolder) {
		err = fmt.Errorf("the record was refused by its fence %s: %w", in.Fence, err)
	}
	return BroadcastSent{ID: a.Cursor.String(), Seq: Uint64(a.Seq), Name: in.Name, Order: OrderTotal, Size: len(in.RawBody), Duplicate: a.Duplicate}, err
}

func (s *Server) watchLog(ctx context.Context, in *subscribeInput) (func(huma.Context), error) {
	after, err := in.start(ctx, s.node)
	if err != nil {
		return nil, s.lockError(err)
	}
	read := func(ctx context.Context) iter.Seq2[*consensus.Delivery, error] {
		return func(yield func(*consensus.Delivery, error) bool) {
			if !yield(nil, nil) {
				return
			}
			// A consumer has the zero cursor while this node knows no group. Read reports no gap before its first record.
			unplaced := in.Consumer != "" && after == consensus.Cursor{}
			for d, err := range s.node.Consensus().Read(ctx, after) {
				if unplaced && d.Cursor.Seq > 1 {
					dropped := consensus.Cursor{Group: d.Cursor.Group, Seq: d.Cursor.Seq - 1}
					if !yield(&consensus.Delivery{Cursor: dropped, Gap: consensus.Gap{From: 1, To: dropped.Seq}}, nil) {
						return
					}
				}
				unplaced = false
				if !yield(&d, err) {
					return
				}
			}
		}
	}
	return func(hc huma.Context) {
		relay(s, hc, read, func(out *sender, d *consensus.Delivery) (bool, error) { return false, in.writeRecord(out, after, d) })
	}, nil
}

// start returns the position in the log at which a subscription starts.
func (in *subscribeInput) start(ctx context.Context, n *node.Node) (consensus.Cursor, error) {
	switch {
	case n.Consensus().Status().State == consensus.StateOff:
		return consensus.Cursor{}, consensus.ErrNotConfigured
	case in.After != "" && (in.Replay || in.Consumer != ""):
		return consensus.Cursor{}, invalid("query.after", in.After, "cannot be combined with replay or consumer")
	case in.LastEventID != "":
		return parseLogCursor("header."+lastEventID, in.LastEventID)
	case in.After != "":
		return parseLogCursor("query.after", in.After)
	case in.Consumer != "":
		consumer, err := n.LogConsumers().Get(in.Consumer)
		return consumer.Cursor, err
	case in.Replay:
		return consensus.Cursor{}, nil
	}
	return n.Consensus().Head(ctx)
}

func parseLogCursor(location, given string) (consensus.Cursor, error) {
	cursor, err := consensus.ParseCursor(given)
	if err != nil {
		return cursor, invalid(location, given, "is "+err.Error())
	}
	return cursor, nil
}

// writeRecord sends one delivery of the log. nil stands for the start of the subscription.
func (in *subscribeInput) writeRecord(out *sender, start consensus.Cursor, d *consensus.Delivery) error {
	if d == nil {
		return out.sendAt(EventSubscribed, start.String(), broadcastMark{})
	}
	out.position = d.Cursor.String
	switch id, r := d.Cursor.String(), d.Record; {
	case d.Reset:
		return out.sendAt(EventReset, id, broadcastMark{id})
	case r == nil:
		return out.sendAt(EventGap, id, BroadcastGap{ID: id, From: Uint64(d.Gap.From), To: Uint64(d.Gap.To)})
	case in.Name == "" || in.Name == r.Name:
		return out.sendAt(EventBroadcast, id, BroadcastEvent{
			ID: id, Author: text(r.Author), Seq: Uint64(r.Seq), Name: r.Name, Order: OrderTotal, Time: stamp(r.Time),
			Payload: append([]byte{}, r.Payload...), Text: printed(r.Payload),
		})
	case in.Consumer != "":
		return out.sendAt(EventSkipped, id, broadcastMark{id})
	}
	return nil
}

func logConsumerOf(c node.LogConsumer) Consumer { return Consumer{c.Name, c.Pending} }

func (s *Server) listLogConsumers() (*output[Page[Consumer]], error) {
	all, err := s.node.LogConsumers().List()
	if err != nil {
		return nil, s.lockError(err)
	}
	return &output[Page[Consumer]]{Page[Consumer]{Items: list(all, logConsumerOf)}}, nil
}

// changeLogConsumer applies change to the consumers of the log, and responds with the consumer that it returns.
func (s *Server) changeLogConsumer(change func(*node.LogConsumers) (node.LogConsumer, error)) (*output[Consumer], error) {
	c, err := change(s.node.LogConsumers())
	if err != nil {
		return nil, s.lockError(err)
	}
	return &output[Consumer]{logConsumerOf(c)}, nil
}

func (s *Server) ackRecords(ctx context.Context, in *ackInput) (*output[Consumer], error) {
	cursors := make([]consensus.Cursor, len(in.Body.IDs))
	for i, given := range in.Body.IDs {
		var err error
		if cursors[i], err = parseLogCursor(fmt.Sprintf("body.ids[%d]", i), given); err != nil {
			return nil, err
		}
	}
	return s.changeLogConsumer(func(c *node.LogConsumers) (node.LogConsumer, error) { return c.Ack(ctx, in.Name, cursors...) })
}
