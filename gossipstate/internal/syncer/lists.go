package syncer

import (
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file holds the access exchange, which carries the authorities' state and has no hellos.

// AskLists returns the exchange that fetches newer versions of the authorities' state.
func AskLists(s *holder.Sync) *Machine {
	s.Lists = true
	m := &Machine{sync: s, topic: wire.Members}
	m.decide(func() {
		m.sendWants(s.ListWants())
		m.receiveUpdates(download{anyOwner: true, then: m.finish})
	})
	return m
}

// AnswerLists returns the other side of AskLists. Machine.Wants gets the versions that the peer holds.
func AnswerLists(s *holder.Sync) *Machine {
	s.Lists = true
	m := &Machine{sync: s, topic: wire.Members}
	m.expect(func(f *wire.SyncFrame) error {
		if f.Wants == nil || f.Wants.Topic != wire.Members || f.Wants.Digests {
			return ErrUnexpectedFrame
		}
		m.decide(func() {
			m.Wants = f.Wants.Wants
			m.sendUpdates(upload{wants: s.NewerLists(m.Wants), then: m.finish})
		})
		return CheckWants(f.Wants.Wants)
	})
	return m
}
