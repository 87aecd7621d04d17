// This file models a node's disk. Its own changes are stored at once, and those of other owners once a second.

package sim

import (
	"cmp"
	"maps"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// disk is what a node finds again when it starts.
type disk struct {
	generation wire.Generation // the largest taken
	copies     []stored        // nil while a process runs; see moment.onDisk
	quarantine []gossipstate.Forgotten
	records    map[string][]byte // of the lifetime engine
	downtime   []byte
	lastLife   time.Time
}

// stored is the copy of one owner on one topic.
type stored struct {
	topic int
	heard time.Time
	state *said
}

// load takes this process's generation and fills the topics with what is on disk.
func (p *process) load() {
	d, now := &p.node.disk, p.s.now()
	d.generation = max(d.generation+1, wire.Generation(uint64(p.node.wall(now).Unix())<<16|uint64(p.rng.Uint32N(1<<16))))
	p.me.Generation = d.generation
	for _, f := range d.quarantine {
		p.life.Quarantine().Add(f)
	}
	for _, c := range d.copies {
		p.loadCopy(c, now)
	}
	for _, t := range p.topic { // a copy of itself that the node took from a peer may not have reached the disk
		p.node.said.adopt(t, p.node.id)
	}
	if err := p.life.Load(Main, func(record string) ([]byte, error) { return d.records[record], nil }, now); err != nil {
		p.s.fail("node %d cannot load its records: %v", p.node.index, err)
	}
	d.downtime = p.life.Start(d.lastLife, d.downtime, now)
	d.copies = nil
	if p.s.watcher != nil {
		defer p.s.watcher.started(p)
	}
	p.flush(now)
	p.reloadAccess(now)
	p.tickLifetime(now)
}

func (p *process) loadCopy(c stored, now time.Time) {
	t, signed := p.topic[c.topic], c.state.pending
	v, err := p.s.verifyStored(t, &wire.Update{Signed: signed.Signed(), Digest: signed.Digest(), Entries: signed.Entries()})
	if err != nil {
		p.s.fail("node %d: its own disk does not verify: %v", p.node.index, err)
		return
	}
	d := &v.Update().Digest
	result, err := t.state.Apply(v, p.node.id, now)
	p.checkApplied(t, v, &result, err)
	if err != nil || result.Outcome != gossipstate.Applied {
		p.s.fail("node %d: a stored copy of %s was not taken: %s, %v", p.node.index, d.Owner, result.Outcome, err)
		return
	}
	t.list(&wire.Digest{}, d)
	if c.topic == members {
		p.tellLiveness(d, c.heard, now)
	}
}

// setHeld records the state of n's copy, which is nil if it was dropped.
func (t *topic) setHeld(n *node, state *said) {
	t.heldOf(n).said = state
	t.unflushed = append(t.unflushed, n)
}

// saveRecords stores the records of the lifetime engine.
func (p *process) saveRecords() {
	d := &p.node.disk
	_ = p.life.Save(func(record string, value []byte) error { // this disk never fails
		records := map[string][]byte{} // a backup may share the old map
		maps.Copy(records, d.records)
		records[record], d.records = value, records
		return nil
	})
}

// flush stores all that the process holds.
func (p *process) flush(now time.Time) {
	d := &p.node.disk
	p.saveRecords()
	if len(p.topic[members].unflushed) > 0 {
		d.quarantine = p.life.Quarantine().All()
	}
	for _, t := range p.topic {
		for _, n := range t.unflushed {
			t.heldOf(n).onDisk = t.heldOf(n).said
		}
		t.unflushed = nil
	}
	if p.flushed = now; p.me.Published {
		d.lastLife = now
	}
	if p.s.watcher != nil {
		p.s.watcher.flushed(p)
	}
}

// snapshot returns the disk as a power cut would leave it.
func (p *process) snapshot() disk {
	d := p.node.disk
	for i, t := range p.topic {
		for _, held := range t.held {
			if held.onDisk == nil {
				continue
			}
			heard := cmp.Or(p.live.Heard(held.onDisk.item.Owner), p.s.now().Add(-p.s.cfg.Liveness.ForgetAfter/2))
			d.copies = append(d.copies, stored{topic: i, heard: heard, state: held.onDisk})
		}
	}
	return d
}
