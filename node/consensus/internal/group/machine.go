// This file applies the log to a state machine, and compacts the log.

package group

import (
	"encoding/binary"
	"fmt"
	"math"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// machine is the state after some prefix of the log: that of the service, and the group's own.
type machine struct {
	StateMachine
	applied uint64 // a Raft index
	base    uint64
	roster  roster

	recovered bool // this instance has applied a recovery entry
}

// restore replaces the state. A nil snapshot is that of a store which has just joined.
func (m *machine) restore(from *raftpb.Snapshot) (err error) {
	var s snapshot
	if from != nil {
		if s, err = decodeSnapshot(from.GetData()); err != nil {
			return err
		}
	}
	m.applied, m.base, m.roster = from.GetMetadata().GetIndex(), s.base, s.roster
	return m.Restore(s.state)
}

func isCommand(e *raftpb.Entry) bool {
	return e.GetType() == raftpb.EntryNormal && len(e.GetData()) > 0 && e.GetData()[0] == entryCommand || hasFloor(e)
}

func isConfChange(e *raftpb.Entry) bool { return e.GetType() == raftpb.EntryConfChange }

// apply executes the next entry. It returns the result of a command, or the *raftpb.ConfChange of a membership change.
func (m *machine) apply(e *raftpb.Entry) (any, error) {
	m.applied = e.GetIndex()
	switch data := e.GetData(); {
	case hasFloor(e):
		return m.applyAbove(data), nil
	case isCommand(e):
		return m.Apply(m.base+m.applied, data[1:]), nil
	case isConfChange(e):
		cc := &raftpb.ConfChange{}
		if err := proto.Unmarshal(data, cc); err != nil {
			return nil, err
		}
		m.roster = m.roster.after(m.applied, cc)
		return cc, nil
	case len(data) == 0:
	case len(data) == 9 && data[0] == entryRecovery:
		m.base = max(m.base, binary.BigEndian.Uint64(data[1:]))
		m.Recover(m.base + m.applied)
		m.recovered = true
	default:
		return nil, fmt.Errorf("log entry %d is of a kind that this version does not know", m.applied)
	}
	return nil, nil
}

// compact drops the oldest applied entries once they exceed a limit by an eighth, so that the cost of a snapshot is shared by many.
func (v *voter) compact() error {
	limit := uint64(v.cfg.RetainEntries)
	if v.live.applied-v.lagging.applied <= limit+limit/8 && v.retained <= retainBytes+retainBytes/8 {
		return nil
	}
	entries, err := v.memory.Entries(v.lagging.applied+1, v.live.applied+1, math.MaxUint64)
	if err != nil {
		return err
	}
	var term uint64
	for ; uint64(len(entries)) > limit || v.retained > retainBytes; entries = entries[1:] {
		if _, err := v.lagging.apply(entries[0]); err != nil {
			return err
		}
		term = entries[0].GetTerm()
		v.retained -= len(entries[0].GetData())
	}
	index := v.lagging.applied
	s := snapshot{v.lagging.base, v.lagging.roster, v.lagging.Snapshot()}.at(index, term)
	if err := v.store.write(change{snapshot: s, hard: v.hard}); err != nil {
		return err
	}
	if _, err := v.memory.CreateSnapshot(index, s.GetMetadata().GetConfState(), s.GetData()); err != nil {
		return err
	}
	v.live.Compact(v.lagging.base + index)
	v.counters.snapshots.Add(1)
	return v.memory.Compact(index)
}
