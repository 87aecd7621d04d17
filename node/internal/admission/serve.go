package admission

// This file answers join requests. The invite's issuer decides, and other members forward to it.

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

const (
	streamTimeout = 10 * time.Second // guess
	answerTimeout = 4 * time.Second  // short enough that a joiner knows why it waits when it reports that it is ready
)

var answers = map[gossipstate.InviteStatus]invite.Answer{
	gossipstate.InviteOpen: invite.Admitted, gossipstate.InviteExpired: invite.Expired,
	gossipstate.InviteSpent: invite.Spent, gossipstate.InviteRevoked: invite.Revoked,
}

func nowMillis() uint64 { return uint64(time.Now().UnixMilli()) }

func (s *Service) serveJoin(ctx context.Context, stream network.Stream) {
	defer stream.Close()
	_ = stream.SetDeadline(time.Now().Add(streamTimeout)) // the gate closes a non-member's connection in any case
	var r invite.Request
	err := binary.Read(stream, binary.BigEndian, &r)
	from := stream.Conn().RemotePeer()
	if err != nil || from != replica.PeerOf(r.Joiner) && !s.Gate.Admits(from) || !r.Valid(s.Name) {
		stream.Reset()
		return
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	_, _ = stream.Write([]byte{byte(s.answer(ctx, stream.Conn(), r))}) // the joiner repeats an unanswered request
}

func (s *Service) answer(ctx context.Context, c network.Conn, r invite.Request) invite.Answer {
	list, joiner := s.Gate.List(), replica.PeerOf(r.Joiner)
	i, known := list.Invite(r.Key)
	admitted, _ := s.Replica.Admitted(ctx) // false while the node stops
	switch {
	case !admitted: // this node's list is missing or outdated
		return invite.Away
	case list.Member(r.Joiner):
		return invite.Admitted
	case list.Empty():
		return invite.Away
	case !known:
		return invite.Unknown
	}
	if _, status := list.Redeem(i, r.Joiner, 0); status != gossipstate.InviteOpen { // only the issuer's clock counts
		return answers[status]
	}
	s.Gate.Invited(c)
	issuer := replica.PeerOf(i.Issuer)
	if issuer == s.Host.ID() {
		return s.grant(ctx, r)
	}
	if c.RemotePeer() != joiner { // a request is forwarded once
		return invite.Away
	}
	answer := s.forward(ctx, issuer, r)
	if answer == invite.Admitted { // the joiner is about to sync with this node
		feature.WaitUntil(ctx, answerTimeout, func() bool { return s.Gate.Admits(joiner) })
	}
	return answer
}

// grant checks the invite, counts the use and admits the joiner in one commit.
func (s *Service) grant(ctx context.Context, r invite.Request) invite.Answer {
	answer := invite.Unknown
	ctx = replica.WithActor(ctx, "invite "+invite.ID(r.Key))
	_, err := s.Replica.EditAccess(ctx, func(list *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
		i, known := list.Invite(r.Key)
		if !known {
			return nil, nil
		}
		edit, status := list.Redeem(i, r.Joiner, nowMillis())
		answer = answers[status]
		return edit, nil
	})
	switch {
	case err != nil && ctx.Err() != nil:
		return invite.Away
	case err != nil:
		s.Log.Warn("cannot admit an invited peer", "peer", replica.PeerOf(r.Joiner), "error", err)
		return invite.Failed
	}
	return answer
}

func (s *Service) forward(ctx context.Context, issuer peer.ID, r invite.Request) invite.Answer {
	stream, err := s.Replica.Stream(ctx, issuer, invite.Protocol(s.Name))
	if err != nil {
		return invite.Away
	}
	defer stream.Close()
	defer context.AfterFunc(ctx, func() { stream.Reset() })()
	answer, err := r.Send(stream)
	if err != nil {
		return invite.Away
	}
	return answer
}
