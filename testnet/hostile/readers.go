package main

// This file holds the assaults on a private network that publishes the topic main.

import (
	"context"
	"errors"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// asReaders has the identities of each assault become readers first, and adds a flood of readers.
func asReaders(chosen []assault) []assault {
	all := []assault{
		{name: "readers", prepare: idleReaders, kept: 4 * crowd},
		{name: "downloads", prepare: downloads, kept: crowd},
	}
	for _, a := range chosen {
		prepare := a.prepare
		a.prepare = func(e *enemy) turn {
			next := prepare(e)
			return func(ctx context.Context) error {
				_ = idleReaders(e)(ctx) // it goes on even if the node is full
				return next(ctx)
			}
		}
		all = append(all, a)
	}
	return all
}

func (e *enemy) openFeed(ctx context.Context) (*talk, error) {
	t, err := e.open(ctx, e.protocol("feed"))
	if err != nil {
		return nil, err
	}
	e.sent(1)
	return t, t.say(&wire.SyncFrame{Hello: &wire.SyncHello{Topics: []wire.SyncSummary{{Topic: "main"}}}})
}

// idleReaders takes a slot and keeps it.
func idleReaders(e *enemy) turn {
	return func(ctx context.Context) error {
		t, err := e.openFeed(ctx)
		if err != nil {
			return err
		}
		return errors.Join(t.over(), errDone)
	}
}

// downloads requests the node's whole state over and over, and reads nothing of it.
func downloads(e *enemy) turn {
	owner := wire.ID([]byte(e.node.ID)[len(e.node.ID)-len(wire.ID{}):])
	return func(ctx context.Context) error {
		t, err := e.openFeed(ctx)
		for i := 0; err == nil && i < 1000; i++ {
			err = t.say(&wire.SyncFrame{Wants: &wire.SyncWants{Topic: "main", Wants: []wire.Want{{Owner: owner}}}})
		}
		return err
	}
}
