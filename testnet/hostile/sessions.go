package main

import (
	"context"
	"crypto/rand"
	mrand "math/rand/v2"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// aged offers unknown owners with proofs of life of various ages.
func aged(e *enemy) turn {
	const batch = 16
	ages := []time.Duration{time.Minute, 12 * time.Hour, 24*time.Hour - time.Second, 25 * time.Hour, 365 * 24 * time.Hour}
	return func(ctx context.Context) error {
		var all []wire.SyncUpdate
		for i := range batch {
			o := newOwner(e.network, 1)
			o.write(wire.Members)
			for _, u := range o.offered(wire.Members) {
				u.Age = ages[i%len(ages)]
				all = append(all, u)
			}
		}
		e.sent(batch)
		return e.teach(ctx, all, nil)
	}
}

// endless starts multi-part updates for owners that are members, and never completes them.
func endless(e *enemy) turn {
	const batch = 4
	return func(ctx context.Context) error {
		var news, parts []wire.SyncUpdate
		for range batch {
			o := newOwner(e.network, 1)
			o.write(wire.Members)
			news = append(news, o.offered(wire.Members)...)
			parts = append(parts, o.begun()...)
		}
		e.sent(len(parts))
		return e.teach(ctx, news, parts)
	}
}

// begun returns the first parts of an update of the maximum size.
func (o *owner) begun() []wire.SyncUpdate {
	d := gossipstate.Digest{
		Owner: o.id, Generation: o.self.Generation, Version: 1 << 40, Root: gossipstate.Root{1}, Entries: wire.MaxEntries, Bytes: wire.MaxBytes,
	}
	signed := wire.Sign(wire.Domain{Network: o.network, Topic: "main"}, &d, o.sign)
	var parts []wire.SyncUpdate
	for part := range gossipstate.Version(4) {
		u := wire.Update{Signed: signed, Digest: d, More: true}
		for i := range gossipstate.Version(4) {
			u.Entries = append(u.Entries, wire.Entry{Key: "k", Value: make([]byte, 60_000), Version: 1 + 4*part + i, Clock: 1})
		}
		parts = append(parts, wire.SyncUpdate{Update: u})
	}
	return parts
}

// sketches claims to hold different owners than the node, and responds with sketch cells and hashes that cannot be
// decoded. It lists fake owners and never sends them.
func sketches(e *enemy) turn {
	e.host.SetStreamHandler(e.protocol("sync"), func(s network.Stream) {
		defer s.Reset()
		_ = e.confuse(newTalk(s))
	})
	return func(ctx context.Context) error {
		t, err := e.greet(ctx)
		if err != nil {
			return err
		}
		defer t.Reset()
		list := inventedItems(wire.MaxOwners)
		e.sent(len(list))
		for i := 0; i < len(list); i += wire.MaxFrameItems {
			end := i + wire.MaxFrameItems
			if err := t.say(&wire.SyncFrame{Items: &wire.SyncItems{Topic: "main", Items: list[i:end], More: end < len(list)}}); err != nil {
				return err
			}
		}
		_, err = t.hear() // the node requests all of them
		return err
	}
}

// inventedItems returns n sorted items for fake owners.
func inventedItems(n int) []wire.Item {
	items := make([]wire.Item, n)
	for i := range items {
		rand.Read(items[i].Owner[:])
		items[i].Generation, items[i].Version, items[i].Root = 1<<62, 1, gossipstate.Root(items[i].Owner)
	}
	slices.SortFunc(items, func(a, b wire.Item) int { return a.Owner.Compare(b.Owner) })
	return items
}

// confuse sends undecodable responses in a sync that the node has opened.
func (e *enemy) confuse(t *talk) error {
	hello := &wire.SyncHello{}
	for _, topic := range []string{wire.Members, "main"} {
		hello.Topics = append(hello.Topics, wire.SyncSummary{Topic: topic, Owners: wire.MaxOwners, Fingerprint: mrand.Uint64()})
	}
	if _, err := t.hear(); err != nil {
		return err
	}
	answer := &wire.SyncFrame{Hello: hello}
	for {
		if err := t.say(answer); err != nil {
			return err
		}
		f, err := t.hear()
		if err != nil {
			return err
		}
		e.sent(1)
		switch {
		case f.Ask != nil && f.Ask.Cells > 0:
			cells := make([]byte, min(f.Ask.Cells, wire.MaxOwners)*wire.CellBytes)
			rand.Read(cells)
			answer = &wire.SyncFrame{Cells: &wire.SyncCells{Cells: cells}}
		case f.Ask != nil:
			answer = &wire.SyncFrame{Hashes: &wire.SyncHashes{Hashes: inventedHashes()}}
		default:
			answer = &wire.SyncFrame{Wants: &wire.SyncWants{Topic: "main", Wants: []wire.Want{{Owner: gossipstate.ID{1}}}}}
		}
	}
}

// inventedHashes returns the maximum number of random hashes, in ascending order.
func inventedHashes() []byte {
	hashes := make([]uint64, wire.MaxOwners)
	for i := range hashes {
		hashes[i] = mrand.Uint64()
	}
	slices.Sort(hashes)
	var b []byte
	for _, h := range hashes {
		b = append(b, binary8(h)...)
	}
	return b
}
