package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// greet opens a sync stream and sends the hello frame.
func (e *enemy) greet(ctx context.Context) (*talk, error) {
	t, err := e.open(ctx, e.protocol("sync"))
	if err != nil {
		return nil, err
	}
	hello := &wire.SyncHello{Topics: []wire.SyncSummary{{Topic: wire.Members}, {Topic: "main"}}}
	if err := t.say(&wire.SyncFrame{Hello: hello}); err != nil {
		return nil, err
	}
	_, err = t.hear()
	return t, err
}

// teach sends updates to the node in a sync, those for members first, and waits until the node has accepted them.
func (e *enemy) teach(ctx context.Context, members, main []wire.SyncUpdate) error {
	t, err := e.greet(ctx)
	if err != nil {
		return err
	}
	defer t.Reset()
	if err := t.teach(wire.Members, members); err != nil {
		return err
	}
	if err := t.teach("main", main); err != nil {
		return err
	}
	return t.over()
}

// teach runs a one-way sync of a topic: it lists the updates, and sends those that the node requests.
func (t *talk) teach(topic string, updates []wire.SyncUpdate) error {
	if len(updates) == 0 {
		return nil
	}
	// Mark the list as partial, or the node would send everything that it holds.
	if err := t.say(&wire.SyncFrame{Items: &wire.SyncItems{Topic: topic, Partial: true, Items: items(updates)}}); err != nil {
		return err
	}
	wanted := map[wire.ID]bool{}
	for done := false; !done; {
		f, err := t.hear()
		if err != nil {
			return err
		}
		if done = f.Done; f.Wants != nil {
			for _, w := range f.Wants.Wants {
				wanted[w.Owner] = true
			}
		}
	}
	for i := range updates {
		if !wanted[updates[i].Update.Digest.Owner] {
			continue
		}
		updates[i].Topic = topic
		if err := t.say(&wire.SyncFrame{Update: &updates[i]}); err != nil {
			return err
		}
	}
	return t.say(&wire.SyncFrame{Done: true})
}

// items returns the sync items for updates, one per owner.
func items(updates []wire.SyncUpdate) []wire.Item {
	var all []wire.Item
	for _, u := range updates {
		d := u.Update.Digest
		all = append(all, wire.Item{Owner: d.Owner, Generation: d.Generation, Version: d.Version, Root: d.Root})
	}
	slices.SortFunc(all, func(a, b wire.Item) int { return a.Owner.Compare(b.Owner) })
	return slices.Compact(all)
}

// offered returns an owner's whole state on a topic as sync updates.
func (o *owner) offered(topic string) []wire.SyncUpdate {
	var all []wire.SyncUpdate
	for _, u := range o.all(topic) {
		all = append(all, wire.SyncUpdate{Update: u})
	}
	return all
}

// synced sends the node batch new owners per turn over sync. Each has the given number of values, of size bytes each.
func synced(batch, values, size int) func(*enemy) turn {
	return func(e *enemy) turn {
		return func(ctx context.Context) error {
			var members, main []wire.SyncUpdate
			for range batch {
				o := newOwner(e.network, 1)
				o.write(wire.Members, set("node.name", []byte(o.id.String())))
				var writes []gossipstate.Mutation
				for i := range values {
					writes = append(writes, set(fmt.Sprintf("~/%d", i), make([]byte, size)))
				}
				o.write("main", writes...)
				members, main = append(members, o.offered(wire.Members)...), append(main, o.offered("main")...)
			}
			e.sent(batch)
			return e.teach(ctx, members, main)
		}
	}
}
