package docs_test

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-msgio"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/subscriber"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file holds the snippets of subscribing.md and internals/readers.md. subscribing_workloads_test.go runs them.

func follow(ctx context.Context, link string, cfg subscriber.Config, out io.Writer) error {
	topic, err := subscriber.Open(ctx, link, cfg)
	if err != nil {
		return err
	}
	defer topic.Close()
	for event, err := range topic.Watch(ctx, "") { // the current keys, then their changes
		switch {
		case err != nil:
			return err
		case event.Kind == replica.Put:
			fmt.Fprintf(out, "set %s %s\n", event.New.Key, event.New.Value)
		case event.Kind == replica.Deleted:
			fmt.Fprintf(out, "deleted %s\n", event.New.Key)
		case event.Kind == replica.Lagged: // this loop was too slow; all current keys follow again
			fmt.Fprintln(out, "reset")
		}
	}
	return nil
}

func keepView(ctx context.Context, topic *replica.Reader, use func(view map[string]string)) error {
	changes, err := topic.Track(ctx, "flags/")
	if err != nil {
		return err
	}
	view := map[string]string{}
	for {
		events, err := changes.Take(ctx)
		if err != nil {
			return err
		}
		for event := range events {
			switch event.Kind {
			case replica.Lagged: // all current keys follow
				clear(view)
			case replica.Put:
				view[event.New.Key] = string(event.New.Value)
			case replica.Deleted:
				delete(view, event.New.Key)
			}
		}
		use(view)
		select {
		case <-changes.Changed():
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func readRumors(ctx context.Context, ps *pubsub.PubSub, network string, out io.Writer) error {
	topic, err := ps.Join(replica.GossipTopic(network, "main"), pubsub.WithTopicMessageIdFn(replica.MessageID))
	if err != nil {
		return err
	}
	rumors, err := topic.Subscribe()
	if err != nil {
		return err
	}
	newest := map[wire.ID]wire.Digest{}        // by owner
	winners := map[string]gossipstate.Record{} // by key, including tombstones
	for {
		m, err := rumors.Next(ctx)
		if err != nil {
			return err
		}
		u, err := wire.UnmarshalUpdate(m.GetData())
		if err != nil || m.GetFrom() != replica.PeerOf(u.Digest.Owner) {
			continue // the entries are authentic only if their owner signed the pubsub message
		}
		if _, err := wire.Verify(wire.Domain{Network: network, Topic: "main", Large: true}, u); err != nil {
			continue
		}
		owner := u.Digest.Owner
		if last := newest[owner]; u.Digest.Compare(&last) > 0 {
			if u.Previous > last.Version { // a message was lost, or the changes did not fit into one
				fmt.Fprintf(out, "gap %s %d-%d\n", m.GetFrom(), last.Version+1, u.Previous)
			}
			newest[owner] = u.Digest
		}
		for _, e := range u.Entries {
			// The merge rule: the higher clock wins, then the larger owner, then that owner's later version.
			w, held := winners[e.Key]
			held = held && (w.Live() || w.Entry.Version > newest[w.Owner].Floor) // owners drop old tombstones
			if !gossipstate.Shared("main", e.Key) ||
				held && cmp.Or(cmp.Compare(e.Clock, w.Entry.Clock), owner.Compare(w.Owner), cmp.Compare(e.Version, w.Entry.Version)) <= 0 {
				continue
			}
			winners[e.Key] = gossipstate.Record{Owner: owner, Entry: &e}
			if e.Tombstone {
				fmt.Fprintf(out, "deleted %s\n", e.Key)
			} else {
				fmt.Fprintf(out, "set %s %s\n", e.Key, e.Value)
			}
		}
	}
}

// fetch brings state up to date with one node. If more is true, the node has reached its limit for one stream: call fetch again.
func fetch(ctx context.Context, h host.Host, node peer.ID, domain wire.Domain, state *gossipstate.State) (more bool, err error) {
	s, err := h.NewStream(ctx, node, replica.SyncProtocol(domain.Network))
	if err != nil {
		return false, err
	}
	defer s.Close()
	defer context.AfterFunc(ctx, func() { s.Reset() })()
	send := func(f wire.SyncFrame) error { return msgio.NewVarintWriter(s).WriteMsg(wire.MarshalSyncFrame(&f)) }
	hello := &wire.SyncHello{Topics: []wire.SyncSummary{{Topic: domain.Topic}}}
	rand.Read(hello.Salt[:])
	items := &wire.SyncItems{Topic: domain.Topic, Items: state.Items()} // empty at first; one frame holds 2,048
	if err := errors.Join(send(wire.SyncFrame{Hello: hello}), send(wire.SyncFrame{Items: items})); err != nil {
		return false, err
	}
	for frames := msgio.NewVarintReaderSize(bufio.NewReader(s), wire.MaxFrame); ; {
		b, err := frames.ReadMsg()
		if err != nil {
			return false, err
		}
		switch f, err := wire.UnmarshalSyncFrame(b); {
		case err != nil:
			return false, err
		case f.Done:
			return f.More, send(wire.SyncFrame{Done: true})
		case f.Update != nil:
			verified, err := wire.Verify(domain, f.Update.Update)
			if err != nil {
				return false, err
			}
			if _, err := state.Apply(&verified, wire.ID{}, time.Now()); err != nil { // joins the parts and checks the Merkle root
				return false, err
			}
		}
	}
}
