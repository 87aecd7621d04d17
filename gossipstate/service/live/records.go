// This file decodes the keys of one owner, and applies the write rules to them.

package live

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
)

// keyChanges holds the new values of one owner's keys. A deleted key has the value nil.
type keyChanges map[string][]byte

// takeChanges returns the changes of each owner. If snapshot is true, all other keys are gone.
func takeChanges(ctx context.Context, t *replica.Tracker) (all map[peer.ID]keyChanges, snapshot bool, err error) {
	events, err := t.Take(ctx)
	if err != nil {
		return nil, false, err
	}
	all = map[peer.ID]keyChanges{}
	set := func(v replica.Value, value []byte) {
		if all[v.Owner] == nil {
			all[v.Owner] = keyChanges{}
		}
		all[v.Owner][v.Key] = value
	}
	for e := range events {
		switch {
		case e.Kind == replica.Lagged:
			snapshot = true
		case e.Kind == replica.Deleted:
			set(e.New, nil)
		case e.Kind == replica.Put && e.New.Value == nil:
			set(e.New, []byte{})
		case e.Kind == replica.Put:
			set(e.New, e.New.Value)
		}
	}
	return all, snapshot, nil
}

// records is the valid content of one owner's keys. The zero value is empty.
type records struct {
	byID        map[string]*decoded
	maintenance bool // of the whole node
	reason      string
}

type decoded struct {
	service.Record
	value []byte
}

// apply takes in changes, and returns the IDs that they name. It decodes only values that differ.
func (r *records) apply(changes keyChanges, snapshot bool) (ids []string) {
	old := r.byID
	if snapshot || r.byID == nil {
		*r = records{byID: map[string]*decoded{}}
	}
	for key, value := range changes {
		if key == service.MaintenanceKey {
			r.reason = string(value)
			r.maintenance = value != nil && service.CheckReason(r.reason) == nil
			continue
		}
		id := strings.TrimPrefix(key, service.Prefix)
		ids = append(ids, id)
		if d := old[id]; d != nil && bytes.Equal(d.value, value) {
			r.byID[id] = d
		} else if record, err := service.Decode(id, value); err == nil {
			r.byID[id] = &decoded{record, value}
		} else {
			delete(r.byID, id)
		}
	}
	return ids
}

// ids returns the IDs of the instances that count, sorted.
func (r *records) ids() []string {
	return slices.Sorted(maps.Keys(r.byID))[:min(len(r.byID), service.MaxInstances)]
}

// get returns the record of an instance, or the zero value.
func (r *records) get(id string) service.Record {
	if d := r.byID[id]; d != nil {
		return d.Record
	}
	return service.Record{}
}

// entry returns one of the records as readers see it while the owner is in generation g.
func (r *records) entry(record service.Record, g gossipstate.Generation) service.Entry {
	e := record.At(g)
	if r.maintenance && !e.Maintenance {
		e.Maintenance, e.Reason = true, r.reason
	}
	return e
}

func (s *Services) self() peer.ID { return s.replica.Host().ID() }

// mayOffer reports whether the access list lets owner offer a name. A rule for that name overrides the rule for all services.
func (s *Services) mayOffer(owner peer.ID, name string) bool {
	return !s.replica.HasAuthorities() || s.replica.ContributesUnder(owner, service.Prefix+name, service.Prefix)
}
