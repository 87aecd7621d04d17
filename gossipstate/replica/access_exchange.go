// This file transfers the authorities' lists on the access stream. Package gate decides when, and to whom.

package replica

import (
	"context"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"

	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/syncer"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/session"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func (r *Replica) accessProtocol() protocol.ID { return gate.AccessProtocol(r.cfg.Network) }

// requestLists fetches the lists on c, and reports whether the peer has refused this node.
func (r *Replica) requestLists(ctx context.Context, c network.Conn) (refused bool) {
	versions := r.gate.PeerVersions(c)
	for asks := 0; asks < gate.MaxRequests; {
		changed, partial, err := r.askList(ctx, c)
		if refused = gate.IsRefusal(err); refused {
			r.do(ctx, func(t *loop) { t.listsRefused(c.RemotePeer(), versions.Load()) })
		}
		if partial {
			continue
		}
		if asks++; err != nil || !changed {
			break // even after an error, the list that this node holds decides
		}
	}
	return refused
}

// listsRefused handles a peer that has said that this node is not a member. versions are those of holder.RefusedBy.
func (t *loop) listsRefused(p peer.ID, versions *[]wire.Want) {
	if !t.asksFeedOf(p) {
		by, _ := linkID(p)
		t.feed.published = nil
		t.holder.RefusedBy(by, versions)
	}
}

// askList requests newer versions of the authorities' state on c, and reports whether any were applied. partial means
// that the answer has brought new parts of a large list, and ended before the last.
func (r *Replica) askList(ctx context.Context, c network.Conn) (changed, partial bool, err error) {
	stream, err := openOn(network.WithAllowLimitedConn(ctx, syncService), c, r.accessProtocol())
	if err != nil {
		return false, false, err
	}
	defer resetWith(ctx, stream)()
	if err := r.withSession(ctx, stream, nil, func(ctx context.Context, s *session.Session) error {
		err := s.AskLists(ctx)
		result := s.Result(err == nil)
		changed, partial = result.Repaired > 0, s.Truncated && result.Staged > 0
		return err
	}); err != nil {
		stream.Reset()
		r.countFault(err)
		return false, false, err
	}
	return changed, partial, stream.Close()
}

// answerList answers a request for the authorities' lists that the gate has allowed.
func (r *Replica) answerList(ctx context.Context, stream network.Stream) {
	if err := r.withSession(ctx, stream, nil, func(ctx context.Context, s *session.Session) error {
		theirs, err := s.AnswerLists(ctx)
		if err != nil {
			return err
		}
		r.gate.PeerVersions(stream.Conn()).Store(&theirs)
		if _, err := s.Receive(); err == nil { // wait until the peer has read everything, since the connection may be closed next
			return syncer.ErrUnexpectedFrame
		}
		return nil
	}); err != nil {
		r.countFault(err)
		r.counters.one(CountAccess, "failed")
		stream.Reset()
		return
	}
	r.counters.one(CountAccess, "served")
	stream.Close()
}
