package group

import (
	"context"
	"errors"

	"github.com/libp2p/go-libp2p/core/peer"
	"go.etcd.io/raft/v3/raftpb"
)

// StoreFile is the name of a voter's store.
const StoreFile = storeFile

// Greet makes g handle the hello of a voter of the given group.
func (g *Group) Greet(ctx context.Context, from peer.ID, group ID) error {
	return g.do(ctx, func(s *supervisor) error { s.greet(from, hello{Group: group, Store: 1}); return nil })
}

// Suspect makes g believe that the failure detector suspects p, until it next reads the member list.
func (g *Group) Suspect(p peer.ID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.members[p] = member{status: "suspect"}
}

// AppendLost gives a follower a command from its leader that the leader does not have, as if the leader had been reverted since.
func (g *Group) AppendLost(ctx context.Context, command string) error {
	var v *voter
	if err := g.do(ctx, func(s *supervisor) error { v = s.active; return nil }); err != nil {
		return err
	}
	return v.do(ctx, func() error {
		last, _ := v.memory.LastIndex()
		term := v.hard.GetTerm()
		err := v.raft.Step(&raftpb.Message{
			Type: raftpb.MsgApp.Enum(), From: new(v.raft.BasicStatus().Lead), To: new(v.id.Store), Term: &term, LogTerm: &term, Index: &last,
			Entries: []*raftpb.Entry{{Term: &term, Index: new(last + 1), Data: append([]byte{entryCommand}, command...)}},
		})
		rd := v.raft.Ready()
		rd.Messages = nil // the leader got the acknowledgement before its revert
		return errors.Join(err, v.process(rd))
	})
}

// Supersede makes this follower receive two entries for one index in one step: one from its leader, and one from a successor.
// It returns the messages that it would send.
func (g *Group) Supersede(ctx context.Context) (messages []*raftpb.Message, err error) {
	var v *voter
	if err := g.do(ctx, func(s *supervisor) error { v = s.active; return nil }); err != nil {
		return nil, err
	}
	err = v.do(ctx, func() error {
		last, _ := v.memory.LastIndex()
		first, leader := v.hard.GetTerm(), v.raft.BasicStatus().Lead
		for _, term := range []uint64{first, first + 1} {
			_ = v.raft.Step(&raftpb.Message{
				Type: raftpb.MsgApp.Enum(), From: &leader, To: new(v.id.Store), Term: &term, LogTerm: &first, Index: &last,
				Entries: []*raftpb.Entry{{Term: &term, Index: new(last + 1)}},
			})
		}
		rd := v.raft.Ready()
		v.hard = rd.HardState
		messages, rd.Messages = v.addChecksums(rd.Messages, rd.Entries), nil
		return v.process(rd)
	})
	return messages, err
}
