// This file holds Reader.List, which reads a topic in the order of its keys, as a whole or in pages.

package replica

import (
	"context"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/borrow"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
)

// List returns the entries that o selects, sorted by key and then owner. To read a large topic in pages, set Limit, and then After and
// AfterOwner from the last entry of each page. A page takes time in proportion to the entries that it passes, wherever it begins.
func (t *Reader) List(ctx context.Context, o ListOptions) ([]Value, error) {
	id, err := t.r.ownerOrSelf(o.Owner)
	if err != nil {
		return nil, err
	}
	var found capture
	if err := t.read(ctx, func(tb *loop, tt *topicState) { found = tt.capture(t.selectRecords(tb, tt, &o, id)) }); err != nil {
		return nil, err
	}
	values := slices.Grow([]Value(nil), len(found.records))
	borrows := borrow.Allowed(ctx)
	for _, rec := range found.records {
		v := found.value(rec)
		if !borrows {
			v = v.owned()
		}
		values = append(values, v)
	}
	return values, nil
}

// endedEarlierPage reports whether rec has the key o.After, and an earlier page has listed it.
func (o *ListOptions) endedEarlierPage(topic string, rec gossipstate.Record) bool {
	switch {
	case rec.Entry.Key != o.After:
		return false
	case gossipstate.Shared(topic, o.After): // it is listed once, even if another node has written it since
		return true
	}
	return o.AfterOwner == "" || PeerOf(rec.Owner) <= o.AfterOwner
}

// selectRecords returns the records that o selects, as readers see them. owner is that of o.Owner.
func (t *Reader) selectRecords(l *loop, tt *topicState, o *ListOptions, owner gossipstate.ID) (records []gossipstate.Record) {
	isLive := func(owner gossipstate.ID) bool {
		return owner == tt.Self || l.view.Live.Status(owner) != 0 && !l.view.GoneFrom(owner, tt.Name)
	}
	for rec := range l.candidates(tt, o, owner) {
		if o.endedEarlierPage(tt.Name, rec) || o.LiveOwners && !isLive(rec.Author()) {
			continue
		}
		if lifetime.IsLegacyMark(rec.Entry.Key) || t.hides(rec.Entry.Key, o.Prefix) {
			continue
		}
		if rec = tt.State.Visible(rec); o.Tombstones || rec.Live() {
			if records = append(records, rec); len(records) == o.Limit {
				break
			}
		}
	}
	return records
}

// candidates yields in order the records that match the prefix, owner and AtRisk of o, beginning at the key o.After.
func (t *loop) candidates(tt *topicState, o *ListOptions, owner gossipstate.ID) iter.Seq[gossipstate.Record] {
	switch {
	case o.AtRisk:
		return t.recordsAtRisk(tt, o, owner)
	case o.Owner != "":
		return tt.State.ScanOwned(owner, o.Prefix, o.After)
	default:
		return tt.State.Scan(o.Prefix, o.After)
	}
}

// recordsAtRisk is candidates for o.AtRisk. Finding the keys takes a pass over the entries of all gone owners, so the later pages of a
// listing reuse those of its first page.
func (t *loop) recordsAtRisk(tt *topicState, o *ListOptions, owner gossipstate.ID) iter.Seq[gossipstate.Record] {
	return func(yield func(gossipstate.Record) bool) {
		if o.After == "" || tt.atRisk == nil {
			tt.atRisk = t.view.Life.AtRisk(tt.Name, time.Now())
		}
		first, _ := slices.BinarySearch(tt.atRisk, max(o.Prefix, o.After))
		for _, key := range tt.atRisk[first:] {
			if !strings.HasPrefix(key, o.Prefix) {
				return
			}
			rec := tt.State.Get(key)
			if o.Owner != "" {
				rec = tt.State.GetOwned(owner, key)
			}
			if rec.Entry != nil && !yield(rec) {
				return
			}
		}
	}
}

// capture holds records together with what is needed to convert them outside the loop. Entries never change, so none is copied.
type capture struct {
	records []gossipstate.Record
	owners  map[gossipstate.ID]ownerFields
}

func (tt *topicState) capture(records []gossipstate.Record) capture {
	c := capture{records: records, owners: map[gossipstate.ID]ownerFields{}}
	for _, rec := range records {
		if _, known := c.owners[rec.Owner]; !known {
			c.owners[rec.Owner] = tt.ownerFields(rec.Owner)
		}
	}
	return c
}

func (c *capture) value(rec gossipstate.Record) Value { return c.owners[rec.Owner].value(rec) }
