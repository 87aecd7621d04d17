// This file marks the store for as long as it holds something that an older release would discard.

package replica

import (
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// The marks. Those that end in a space are followed by a topic. They are stored, so their text must not change.
const (
	markLarge     = store.MarkOnlyFirstRelease + "this node owns more than 4,096 entries or 1 MiB on topic "
	markInherited = "this node keeps the keys of a retired member on topic "
	markRetained  = "this node holds shared keys of a silent member that no node has adopted"
)

// storeMarks mirrors the marks of the store.
type storeMarks struct{ stored, wanted []string }

func (m *storeMarks) load(st *store.Store) (err error) {
	m.stored, err = st.Marks()
	m.wanted = slices.Clone(m.stored)
	return err
}

// set adds or removes a mark at the next save.
func (m *storeMarks) set(mark string, on bool) {
	if i, has := slices.BinarySearch(m.wanted, mark); on && !has {
		m.wanted = slices.Insert(m.wanted, i, mark)
	} else if !on && has {
		m.wanted = slices.Delete(m.wanted, i, i+1)
	}
}

// setSize sets or removes the mark for the size of this node's state under d.
func (m *storeMarks) setSize(topic string, d *gossipstate.Digest) {
	m.set(markLarge+topic, !wire.BaseLimits().Allow(d))
}

func (m *storeMarks) changed() bool { return !slices.Equal(m.stored, m.wanted) }

func (m *storeMarks) save(st *store.Store) error {
	if !m.changed() {
		return nil
	}
	if err := st.SetMarks(m.wanted); err != nil {
		return err
	}
	m.stored = slices.Clone(m.wanted)
	return nil
}

// commitMarked stores a write of this node's own state. The mark for its size is set before it, or removed after it.
func (d *persister) commitMarked(w store.Write) error {
	digest, _ := wire.UnmarshalDigest(w.Signed.Digest) // zero if the copy is dropped
	if !wire.BaseLimits().Allow(&digest) {
		d.marks.setSize(w.Topic, &digest)
		if err := d.marks.save(d.store); err != nil {
			return err
		}
	}
	if err := d.store.Commit([]store.Write{w}); err != nil {
		return err
	}
	d.marks.setSize(w.Topic, &digest)
	if w.Drop {
		d.marks.set(markInherited+w.Topic, false)
	}
	return nil
}

// storeLocal stores the marks and the records of the lifetime engine, if they have changed. It must succeed before the
// batch with the copies that they describe is stored. The next call retries what has failed.
func (d *persister) storeLocal() error {
	if d.marks.changed() && d.await(func() error { return d.marks.save(d.store) }) != nil {
		d.counters.one(CountStoreFailed, "others")
	}
	for _, tt := range d.topics {
		if tt.formerWork.changed && d.await(func() error { return tt.formerWork.save(d.store, tt.name) }) != nil {
			d.counters.one(CountStoreFailed, "others")
		}
	}
	return d.life.Save(func(record string, value []byte) error {
		return d.await(func() error { return d.store.SetLocal(record, value) })
	})
}

// finishMarks sets the marks that a stopping node's keepers have not determined yet.
func (d *persister) finishMarks(v ownerView) {
	if v.access == nil {
		return
	}
	for _, tt := range v.topics {
		if _, held := tt.state.Item(v.self); held {
			d.marks.set(markInherited+tt.name, tt.inherits(v.access))
		}
	}
}

// inherits reports whether this node keeps values of a retired member.
func (tt *topicState) inherits(access *gossipstate.Access) bool {
	return slices.ContainsFunc(tt.state.Contested(tt.self), (&keeper.View{Access: access}).Inherited)
}
