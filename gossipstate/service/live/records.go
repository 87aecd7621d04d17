// This file decodes the keys of one owner, and applies the write rules to them.

package live

import (
	"bytes"
	"context"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
)

// records is the valid content of one owner's keys. It is immutable.
type records struct {
	sorted      []*decoded
	byID        map[string]*decoded
	maintenance bool // of the whole node
	reason      string
}

type decoded struct {
	service.Record
	value []byte
}

// next returns the records among values, which are sorted by key. It decodes only those that differ from r.
func (r records) next(values []replica.Value) records {
	next := records{byID: make(map[string]*decoded, len(r.byID))}
	for _, v := range values {
		if v.Key == service.MaintenanceKey && service.CheckReason(string(v.Value)) == nil {
			next.maintenance, next.reason = true, string(v.Value)
		}
		if len(next.sorted) == service.MaxInstances {
			continue
		}
		id := strings.TrimPrefix(v.Key, service.Prefix)
		d := r.byID[id]
		if d == nil || !bytes.Equal(d.value, v.Value) {
			record, err := service.Decode(id, v.Value)
			if err != nil {
				continue
			}
			d = &decoded{record, v.Value}
		}
		next.sorted, next.byID[id] = append(next.sorted, d), d
	}
	return next
}

// get returns the record of an instance, or the zero value.
func (r records) get(id string) service.Record {
	if d := r.byID[id]; d != nil {
		return d.Record
	}
	return service.Record{}
}

// entry returns one of the records as readers see it while the owner is in generation g.
func (r records) entry(d *decoded, g gossipstate.Generation) service.Entry {
	e := d.At(g)
	if r.maintenance && !e.Maintenance {
		e.Maintenance, e.Reason = true, r.reason
	}
	return e
}

func (s *Services) self() peer.ID { return s.replica.Host().ID() }

func (s *Services) ownValues(ctx context.Context) ([]replica.Value, error) {
	return s.topic.List(ctx, replica.ListOptions{Prefix: service.Prefix, Owner: s.self()})
}

// mayOffer reports whether the access list lets owner offer a name. A rule for that name overrides the rule for all services.
func (s *Services) mayOffer(owner peer.ID, name string) bool {
	return !s.replica.HasAuthorities() || s.replica.ContributesUnder(owner, service.Prefix+name, service.Prefix)
}
