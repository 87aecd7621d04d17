// This file connects a group to the replica: it reads the records and the failure detector, and publishes this node's record.

package group

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// member is what the failure detector knows about a peer. The status is "" for one that it does not know.
type member struct{ name, status string }

func (m member) suspected() bool { return m.status == "suspect" || m.down() }
func (m member) down() bool      { return m.status == "dead" || m.status == "left" }

func (g *Group) member(p peer.ID) member {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.members[p]
}

func (g *Group) named(p peer.ID) Voter { return Voter{p, g.member(p).name} }

// watchRecords keeps g.records up to date. Each owner has one key, so the latest event about it is its state.
func (g *Group) watchRecords(ctx context.Context) error {
	records, synced := map[peer.ID]record{}, false
	for e, err := range g.topic.Watch(ctx, Key) {
		switch {
		case err != nil:
			return err
		case e.Kind == replica.Lagged:
			records, synced = map[peer.ID]record{}, false
		case e.Kind == replica.Synced:
			synced = true
			g.republish.raise()
		case e.New.Key != Key:
			continue
		case e.New.Owner == g.self: // an old record can come back from peers after the state was lost
			g.republish.raise()
		case e.Kind == replica.Deleted:
			delete(records, e.New.Owner)
		case e.Kind == replica.Put:
			if records[e.New.Owner], err = decodeRecord(e.New.Value); err != nil {
				delete(records, e.New.Owner)
				g.counters.malformed.Add(1)
			}
		}
		if synced {
			g.mu.Lock()
			g.records = maps.Clone(records)
			g.mu.Unlock()
			g.wake.raise()
		}
	}
	return nil
}

// watchMembers keeps g.members up to date.
func (g *Group) watchMembers(ctx context.Context) error {
	for t, err := range g.replica.WatchMembers(ctx) {
		if err != nil {
			return err
		}
		if t.ID == "" { // transitions were missed
			g.loadMembers(ctx)
			continue
		}
		g.mu.Lock()
		if g.members[t.ID] = (member{t.Name, t.To}); t.To == "forgotten" {
			delete(g.members, t.ID)
		}
		v := g.voter
		g.mu.Unlock()
		if g.wake.raise(); v != nil {
			v.wake.raise()
		}
	}
	return nil
}

// loadMembers reads all members. Transitions carry neither the members of before the watch nor changes of names.
func (g *Group) loadMembers(ctx context.Context) {
	all, err := g.replica.Members(ctx)
	if err != nil {
		return
	}
	members := make(map[peer.ID]member, len(all))
	for _, m := range all {
		members[m.ID] = member{m.Name, m.Status}
	}
	g.mu.Lock()
	g.members = members
	g.mu.Unlock()
	g.wake.raise()
}

// publish writes g.own whenever it differs from the stored record.
func (g *Group) publish(ctx context.Context) error {
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-g.republish:
		case <-retry:
		}
		if retry = nil; g.publishOnce(ctx) != nil {
			retry = time.After(g.cfg.ElectionTimeout)
		}
	}
}

func (g *Group) publishOnce(ctx context.Context) error {
	stored, err := g.topic.Get(ctx, Key, g.self)
	if err != nil && !errors.Is(err, replica.ErrNotFound) {
		return err
	}
	g.mu.Lock()
	own, decided := g.own, g.known.seen != nil
	g.mu.Unlock()
	switch {
	case !decided || bytes.Equal(own, stored.Value):
		return nil
	case own != nil:
		_, err = g.topic.Set(ctx, Key, own, replica.WriteOptions{})
	default:
		_, err = g.topic.Delete(ctx, Key, replica.WriteOptions{})
	}
	return err
}
