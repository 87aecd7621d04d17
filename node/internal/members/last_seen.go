package members

// This file keeps the time at which each missing permanent member was last seen. The replica forgets that together with the member.
//
// Every node records what it has seen itself, so that the times do not depend on a running authority. Authorities also announce
// theirs, for the nodes that were not running then.

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/storage"
)

// LastSeenFile is the name of the file in the data directory that holds this node's records.
const LastSeenFile = "last-seen.json"

const (
	absentName   = "absent" // of the announcement
	maxAnnounced = 512      // members in one announcement, which then takes 34 KiB
)

// lastSeen describes a member at its last proof of life.
type lastSeen struct {
	Name       string                 `json:"name"`
	Generation gossipstate.Generation `json:"generation,string"`
	At         time.Time              `json:"at"`
}

// seenRecords holds the records by the text of the peer ID. The map is replaced, never modified.
type seenRecords struct {
	mu      sync.Mutex
	byID    map[string]lastSeen // nil until the file has been read
	unsaved bool                // only the review uses it
}

// records returns this node's records. A damaged file costs only the times.
func (o *Monitor) records() map[string]lastSeen {
	o.seen.mu.Lock()
	defer o.seen.mu.Unlock()
	if o.seen.byID != nil {
		return o.seen.byID
	}
	var stored map[string]lastSeen
	if _, err := storage.LoadChanges(o.Dir, LastSeenFile, &stored); err != nil {
		o.Log.Warn("cannot read when the absent members were last seen", "file", LastSeenFile, "error", err)
		stored = nil
	}
	o.seen.byID = map[string]lastSeen{}
	maps.Copy(o.seen.byID, stored)
	return o.seen.byID
}

// recordMissing updates the records, and stores them if they have changed.
func (o *Monitor) recordMissing(members []replica.Member) error {
	permanent := o.permanent()
	if len(permanent) == 0 { // the network is not private, or its list has yet to arrive
		return nil
	}
	before := o.records()
	after := updatedRecords(before, permanent, members)
	if maps.Equal(before, after) && !o.seen.unsaved {
		return nil
	}
	o.seen.mu.Lock()
	o.seen.byID = after
	o.seen.mu.Unlock()
	err := storage.StoreChanges(o.Dir, LastSeenFile, after, len(after) > 0)
	o.seen.unsaved = err != nil
	return err
}

// updatedRecords returns the records of the permanent members that are not running.
func updatedRecords(before map[string]lastSeen, permanent map[peer.ID]gossipstate.Rule, members []replica.Member) map[string]lastSeen {
	after := maps.Clone(before)
	maps.DeleteFunc(after, func(text string, _ lastSeen) bool {
		id, _ := peer.Decode(text) // a malformed one is no member
		_, stays := permanent[id]
		return !stays
	})
	for _, m := range members {
		if _, is := permanent[m.ID]; !is {
			continue
		}
		switch id := m.ID.String(); {
		case m.Status == "alive":
			delete(after, id)
		case feature.Running(m):
		case after[id].Generation == m.Generation: // keep the first time, because Heard skips this node's own downtime
		default:
			after[id] = lastSeen{Name: m.Name, Generation: m.Generation, At: cmp.Or(m.Heard, m.Since).UTC().Truncate(time.Second)}
		}
	}
	return after
}

// knownRecords returns this node's records, with the later times that authorities have announced.
func (o *Monitor) knownRecords(ctx context.Context) (map[string]lastSeen, error) {
	all := maps.Clone(o.records())
	for _, authority := range o.Gate.List().Authorities() {
		id := replica.PeerOf(authority)
		announced, err := o.announcements(ctx, absentName, id)
		if err != nil {
			return nil, err
		}
		for member, seconds := range decodeAbsent(announced[id], time.Now()) {
			if r, at := all[member], time.Unix(seconds, 0).UTC(); at.After(r.At) {
				r.At = at
				all[member] = r
			}
		}
	}
	return all, nil
}

// decodeAbsent returns Unix times by the text of the peer ID. It ignores a malformed value, and times that cannot be true.
func decodeAbsent(value []byte, now time.Time) (times map[string]int64) {
	if json.Unmarshal(value, &times) != nil || len(times) > maxAnnounced {
		return nil
	}
	maps.DeleteFunc(times, func(_ string, seconds int64) bool { return seconds <= 0 || seconds > now.Unix() })
	return times
}

// announceMissing publishes, on an authority, the times of the members that are absent or will soon be.
func (o *Monitor) announceMissing(ctx context.Context, members []replica.Member) error {
	self := o.Replica.Host().ID()
	if owner, err := replica.OwnerOf(self); err != nil || !o.Gate.Private() || !o.Gate.List().Authority(owner) {
		return err
	}
	known, err := o.knownRecords(ctx)
	if err != nil {
		return err
	}
	announced, err := o.announcements(ctx, absentName, self)
	if err != nil {
		return err
	}
	missing := o.permanent()
	for _, m := range members {
		if feature.Running(m) {
			delete(missing, m.ID)
		}
	}
	times := map[string]int64{}
	for _, id := range slices.Sorted(maps.Keys(missing)) {
		if r, ok := known[id.String()]; ok && time.Since(r.At) >= o.ForgetAfter/2 && len(times) < maxAnnounced {
			times[id.String()] = r.At.Unix()
		}
	}
	if maps.Equal(times, decodeAbsent(announced[self], time.Now())) || !o.absentRate.Allow() {
		return nil
	}
	value, _ := json.Marshal(times) // strings and numbers always have a JSON form
	return o.Replica.Announce(ctx, absentName, string(value))
}
