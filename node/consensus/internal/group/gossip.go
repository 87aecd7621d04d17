// This file connects a group to the replica: it reads the records and the failure detector, and publishes this node's record.

package group

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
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

// watchRecords keeps g.records and g.notices up to date. The keys are owned, so the latest event about one is its state.
func (g *Group) watchRecords(ctx context.Context) error {
	records, notices, synced := map[peer.ID]record{}, map[peer.ID]notice{}, false
	for e, err := range g.topic.Watch(ctx, Key) {
		switch {
		case err != nil:
			return err
		case e.Kind == replica.Lagged:
			records, notices, synced = map[peer.ID]record{}, map[peer.ID]notice{}, false
		case e.Kind == replica.Synced:
			synced = true
			g.republish.raise()
		case e.New.Key != Key && e.New.Key != noticeKey:
			continue
		case e.New.Owner == g.self: // an old record can come back from peers after the state was lost
			g.republish.raise()
		case e.New.Key == noticeKey:
			var n notice
			if _, err := cutFixed(e.New.Value, &n); err == nil {
				notices[e.New.Owner] = n
			} else {
				delete(notices, e.New.Owner)
			}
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
			g.records, g.notices = maps.Clone(records), maps.Clone(notices)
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

// publish writes this node's record and notice whenever they differ from the stored ones.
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
	g.mu.Lock()
	own, notice, decided := g.own, g.known.accepted.history.notice(), g.known.seen != nil
	g.mu.Unlock()
	if !decided {
		return nil
	}
	err := g.publishKey(ctx, Key, own)
	if _, full := errors.AsType[*gossipstate.QuotaError](err); full && own != nil { // the stored record may be one without a tail
		err = errors.Join(err, g.publishKey(ctx, Key, own[:len(own)-binary.Size(recordTail{})]))
	}
	return errors.Join(err, g.publishKey(ctx, noticeKey, notice))
}

// publishKey sets one of this node's keys to value, or deletes it if value is nil.
func (g *Group) publishKey(ctx context.Context, key string, value []byte) error {
	stored, err := g.topic.Get(ctx, key, g.self)
	switch {
	case err != nil && !errors.Is(err, replica.ErrNotFound):
	case bytes.Equal(value, stored.Value):
		return nil
	case value != nil:
		_, err = g.topic.Set(ctx, key, value, replica.WriteOptions{})
	default:
		_, err = g.topic.Delete(ctx, key, replica.WriteOptions{})
	}
	return err
}
