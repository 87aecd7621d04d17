// This file founds a successor group from the log of one survivor.

package group

import (
	"context"
	"encoding/binary"

	"go.etcd.io/raft/v3/raftpb"
)

// Recover makes this node the only voter of a new group that continues its log. Entries that the lost majority had committed but this
// voter had not received are lost, and entries in its log that were not committed become so. The caller must make sure that the old
// majority does not return. The error is ErrRefused if this node has no log, or if the group has a leader and no node
// has seen its log go back.
func (g *Group) Recover(ctx context.Context) error {
	return g.do(ctx, func(s *supervisor) error {
		view, _ := s.View()
		leader, applied := view.Leader, s.id.Applied
		if s.active != nil {
			leader, applied = s.active.status().leader, s.active.index.Load()
		}
		if s.store == nil || applied == 0 || s.id.Group != s.accepted.group {
			return refuse("this node has no log to recover from: run the command on a surviving voter")
		}
		rolledBack := view.RolledBack || len(s.rollbackReporters()) > 0
		if leader != "" && !rolledBack {
			return refuse("the group has a majority, led by %s: remove the lost voters instead", s.named(leader))
		}
		s.stopVoter()
		old, err := s.store.read()
		if err != nil {
			s.fail(err)
			return err
		}
		id := newIdentity()
		id.Group, id.Predecessor, id.Started = successorID(s.id.Group, id.Store, id.Created), s.id.Group, true
		now := max(id.Created, max(applied, s.Watermark().Index)>>baseShift+1) // the clock may have been restored with the disk
		c, err := succeed(old, seat{Owner: ownerOf(s.self), Store: id.Store}, now)
		if err != nil {
			return err
		}
		if s.become(id, c) {
			s.log.Warn("founded a successor of the consensus group", "group", id.Group.String(), "predecessor", id.Predecessor.String())
		}
		return s.failure
	})
}

// succeed returns the contents of the successor's store: the old log without its membership changes, and an entry that marks the
// recovery and raises the base. now is in Unix seconds.
func succeed(old contents, only seat, now uint64) (change, error) {
	first, err := decodeSnapshot(old.snapshot.GetData())
	if err != nil {
		return change{}, err
	}
	at := old.snapshot.GetMetadata()
	first.roster = roster{at.GetIndex(), []seat{only}}
	c := change{clear: true, snapshot: first.at(at.GetIndex(), at.GetTerm())}
	for _, e := range old.entries {
		if e.GetType() != raftpb.EntryNormal {
			e = &raftpb.Entry{Term: e.Term, Index: e.Index}
		}
		c.entries = append(c.entries, e)
	}
	term, index := old.hard.GetTerm()+1, old.lastIndex()+1
	marker := binary.BigEndian.AppendUint64([]byte{entryRecovery}, now<<baseShift)
	c.entries = append(c.entries, &raftpb.Entry{Term: &term, Index: &index, Data: marker})
	c.hard = &raftpb.HardState{Term: &term, Commit: &index}
	return c, nil
}
