// This file holds what a process announces beside its records: a restart, and failures that it cannot write.

package live

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
)

const (
	announcementName = "services"
	announcementKey  = replica.AnnouncementPrefix + announcementName

	// Both are guesses.
	restartWindow = time.Minute // how long an announced restart may take
	maxAnnounced  = 128         // IDs in an announcement
)

// announcement is the value of announcementKey. The zero value has no effect.
type announcement struct {
	Generation   gossipstate.Generation `json:"generation,string"`
	RestartUntil int64                  `json:"restart_until,omitempty"` // Unix ms
	Failing      []string               `json:"failing,omitempty"`
	AllFailing   bool                   `json:"all_failing,omitempty"` // replaces a list that is too long
}

// inRestart reports whether the time for a restart is running. An end that is too far ahead comes from a wrong clock.
func (a announcement) inRestart(now time.Time) bool {
	return now.UnixMilli() < a.RestartUntil && a.RestartUntil <= now.Add(2*restartWindow).UnixMilli()
}

// amend returns the record as it counts at now, while its owner is in generation g.
func (a announcement) amend(r service.Record, g gossipstate.Generation, now time.Time) service.Record {
	return r.MapChecks(func(_ string, c service.Record) service.Record { return a.amendCheck(c, g, now) })
}

func (a announcement) amendCheck(r service.Record, g gossipstate.Generation, now time.Time) service.Record {
	if r.Checked == 0 || r.Checked != a.Generation {
		return r
	}
	if !r.Failing && (a.AllFailing || slices.Contains(a.Failing, r.ID)) {
		r.Failing, r.Output = true, "a check has failed, and the node cannot store the result"
	}
	if a.inRestart(now) {
		r.Checked = max(r.Checked, g)
	}
	return r
}

// announcementOf returns the zero value if the owner has none, or an invalid one.
func (s *Services) announcementOf(ctx context.Context, owner peer.ID) (a announcement, err error) {
	values, err := s.members.List(ctx, replica.ListOptions{Prefix: announcementKey, Owner: owner, Limit: 1})
	if len(values) == 0 || values[0].Key != announcementKey {
		return a, err
	}
	if json.Unmarshal(values[0].Value, &a) != nil || len(a.Failing) > maxAnnounced {
		return announcement{}, nil
	}
	return a, nil
}

// AnnounceRestart tells all members that this node is about to stop, and will be back within a minute. For that long
// its instances keep their status, and the next process continues from it. Call it just before Replica.Leave.
//
// Errors: those of Replica.Announce.
func (s *Services) AnnounceRestart(ctx context.Context) error {
	return s.registry.do(ctx, func(ctx context.Context, r *registry) error {
		if len(r.own.byID) == 0 {
			return nil
		}
		a := r.announced
		a.RestartUntil = time.Now().Add(restartWindow).UnixMilli()
		return r.announce(ctx, a)
	})
}

// announceFailing publishes the IDs of the instances that fail although their records say otherwise.
func (r *registry) announceFailing(ctx context.Context, ids []string) error {
	a := r.announced
	slices.Sort(ids)
	if a.Failing, a.AllFailing = ids, len(ids) > maxAnnounced; a.AllFailing {
		a.Failing = nil
	}
	if a.AllFailing == r.announced.AllFailing && slices.Equal(a.Failing, r.announced.Failing) {
		return nil
	}
	return r.announce(ctx, a)
}

func (r *registry) announce(ctx context.Context, a announcement) error {
	a.Generation = r.generation
	value, _ := json.Marshal(a) // every field has a JSON form
	err := r.s.replica.Announce(ctx, announcementName, string(value))
	if err == nil {
		r.announced = a
	}
	return err
}
