// This file marks the store for as long as it holds something that an older release would discard.

package disk

import (
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// The marks. Those that end in a space are followed by a topic. They are stored, so their text must not change.
const (
	markLarge     = store.MarkOnlyFirstRelease + "this node owns more than 4,096 entries or 1 MiB on topic "
	markInherited = "this node keeps the keys of a retired member on topic "
	markRetained  = "this node holds shared keys of a silent member that no node has adopted"
)

// marks mirrors the marks of the store.
type marks struct{ stored, wanted []string }

func (m *marks) load(st Store) (err error) {
	m.stored, err = st.Marks()
	m.wanted = slices.Clone(m.stored)
	return err
}

// set adds or removes a mark at the next save.
func (m *marks) set(mark string, on bool) {
	if i, has := slices.BinarySearch(m.wanted, mark); on && !has {
		m.wanted = slices.Insert(m.wanted, i, mark)
	} else if !on && has {
		m.wanted = slices.Delete(m.wanted, i, i+1)
	}
}

// setSize sets or removes the mark for the size of this node's state under d.
func (m *marks) setSize(topic string, d *gossipstate.Digest) {
	m.set(markLarge+topic, !wire.BaseLimits().Allow(d))
}

func (m *marks) changed() bool { return !slices.Equal(m.stored, m.wanted) }

func (m *marks) save(st Store) error {
	if !m.changed() {
		return nil
	}
	if err := st.SetMarks(m.wanted); err != nil {
		return err
	}
	m.stored = slices.Clone(m.wanted)
	return nil
}

// commitMarked stores a write of this node's own state, in one transaction with any others. The mark for its size is set
// before it, or removed after it.
func (d *Disk) commitMarked(w store.Write, others ...store.Write) error {
	digest, _ := wire.UnmarshalDigest(w.Signed.Digest) // zero if the copy is dropped
	if !wire.BaseLimits().Allow(&digest) {
		d.marks.setSize(w.Topic, &digest)
		if err := d.marks.save(d.store); err != nil {
			return err
		}
	}
	if err := d.store.Commit(append([]store.Write{w}, others...)); err != nil {
		return err
	}
	d.marks.setSize(w.Topic, &digest)
	if w.Drop {
		d.marks.set(markInherited+w.Topic, false)
	}
	return nil
}

// MarkRetained records whether this node holds shared keys of a silent member that no node has adopted.
func (d *Disk) MarkRetained(on bool) { d.marks.set(markRetained, on) }

// MarkInherited records whether this node keeps the keys of a retired member on topic.
func (d *Disk) MarkInherited(topic string, on bool) { d.marks.set(markInherited+topic, on) }

// storeLocal stores the marks and the node's records, if they have changed. It must succeed before the batch with the
// copies that they describe is stored. The next call retries what has failed.
func (d *Disk) storeLocal() error {
	if d.marks.changed() && d.node.Await(func() error { return d.marks.save(d.store) }) != nil {
		d.node.Failed("others")
	}
	return d.node.SaveRecords()
}
