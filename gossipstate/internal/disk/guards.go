// This file guards the store against downgrades for as long as it holds something that an older release would discard.

package disk

import (
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// The guards. Those that end in a space are followed by a topic. They are stored, so their text must not change.
const (
	guardLarge     = store.MarkOnlyFirstRelease + "this node owns more than 4,096 entries or 1 MiB on topic "
	guardInherited = "this node keeps the keys of a retired member on topic "
	guardRetained  = "this node holds shared keys of a silent member that no node has adopted"
)

// guards mirrors Store.Marks: the reasons why an older release must refuse to open the store.
type guards struct{ stored, wanted []string }

func (m *guards) load(st Store) (err error) {
	m.stored, err = st.Marks()
	m.wanted = slices.Clone(m.stored)
	return err
}

// set adds or removes a guard at the next save.
func (m *guards) set(guard string, on bool) {
	if i, has := slices.BinarySearch(m.wanted, guard); on && !has {
		m.wanted = slices.Insert(m.wanted, i, guard)
	} else if !on && has {
		m.wanted = slices.Delete(m.wanted, i, i+1)
	}
}

// setSize sets or removes the guard for the size of this node's state under d.
func (m *guards) setSize(topic string, d *gossipstate.Digest) {
	m.set(guardLarge+topic, !wire.BaseLimits().Allow(d))
}

func (m *guards) changed() bool { return !slices.Equal(m.stored, m.wanted) }

func (m *guards) save(st Store) error {
	if !m.changed() {
		return nil
	}
	if err := st.SetMarks(m.wanted); err != nil {
		return err
	}
	m.stored = slices.Clone(m.wanted)
	return nil
}

// commitGuarded stores a write of this node's own state, in one transaction with any others. The guard for its size is set
// before it, or removed after it.
func (d *Disk) commitGuarded(w store.Write, others ...store.Write) error {
	digest, _ := wire.UnmarshalDigest(w.Signed.Digest) // zero if the copy is dropped
	if !wire.BaseLimits().Allow(&digest) {
		d.guards.setSize(w.Topic, &digest)
		if err := d.guards.save(d.store); err != nil {
			return err
		}
	}
	if err := d.store.Commit(append([]store.Write{w}, others...)); err != nil {
		return err
	}
	d.guards.setSize(w.Topic, &digest)
	if w.Drop {
		d.guards.set(guardInherited+w.Topic, false)
	}
	return nil
}

// GuardRetained records whether this node holds shared keys of a silent member that no node has adopted.
func (d *Disk) GuardRetained(on bool) { d.guards.set(guardRetained, on) }

// GuardInherited records whether this node keeps the keys of a retired member on topic.
func (d *Disk) GuardInherited(topic string, on bool) { d.guards.set(guardInherited+topic, on) }

// storeLocal stores the guards and the node's records, if they have changed. It must succeed before the batch with the
// copies that they describe is stored. The next call retries what has failed.
func (d *Disk) storeLocal() error {
	if d.guards.changed() && d.node.Await(func() error { return d.guards.save(d.store) }) != nil {
		d.node.Failed("others")
	}
	return d.node.SaveRecords()
}
