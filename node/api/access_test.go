package api_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
)

func TestTheAccessListIsShownWithFullIDs(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	unlisted, err := s.client.Access(t.Context())
	require.NoError(t, err)
	require.Equal(t, AccessList{Schema: "p2pnode.access/v1", Mode: "unlisted", Authorities: []string{}, Rules: []AccessRule{}}, unlisted)

	owner := func(i byte) gossipstate.ID {
		id, err := replica.OwnerOf(testPeer(i))
		require.NoError(t, err)
		return id
	}
	held := replica.AccessList{
		Authorities: []peer.ID{testPeer(1)}, Held: true, Role: gossipstate.RoleAuthority, Rules: []gossipstate.Rule{
			{Kind: gossipstate.RuleForget, Owner: owner(4), Generation: 1 << 60, By: owner(1), Written: 1 << 63},
			{Kind: gossipstate.RuleTakesPart, Owner: owner(1), Role: gossipstate.RoleAuthority},
			{Kind: gossipstate.RuleWrite, Prefix: "app/", Writers: []gossipstate.ID{owner(2)}, By: owner(1), Written: 1_760_000_000_000},
		},
	}
	list, _ := onWire[AccessList](t, "GET /v1/access", whitebox.AccessListOf(held))
	require.False(t, list.Open)
	require.Equal(t, []string{testPeer(1).String()}, list.Authorities)
	require.Equal(t, testPeer(4).String(), list.Rules[0].Peer)
	require.Equal(t, Uint64(1<<60), list.Rules[0].Generation)
	require.Equal(t, "authority", list.Rules[1].Role)
	require.Empty(t, list.Rules[1].By)
	require.Equal(t, []string{testPeer(2).String()}, list.Rules[2].Writers)
	require.Equal(t, 2025, list.Rules[2].Since.Year())
}

func private(cfg *node.Config) { cfg.Network.Private = true }

func TestAccessChangesReachTheList(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1", private))
	change := func(c AccessChange) AccessChanged {
		t.Helper()
		done, err := s.client.ChangeAccess(t.Context(), c)
		require.NoError(t, err)
		return done
	}
	rules := func() (all []string) {
		list, err := s.client.Access(t.Context())
		require.NoError(t, err)
		for _, r := range list.Rules {
			all = append(all, strings.Join(strings.Fields(fmt.Sprintln(r.Kind, r.Peer, r.Role, r.Prefix, r.Topic, strings.Join(r.Writers, " "))), " "))
		}
		return all
	}
	member, authority, app := testPeer(2).String(), testPeer(3).String(), "app/"
	_, err := s.client.ChangeAccess(t.Context(), AccessChange{Do: "grant", Peer: member, Write: &app})
	require.Equal(t, node.CodeUnknownMember, codeOf(t, err), "it would lock the keys for everybody")
	require.True(t, change(AccessChange{Do: "grant", Peer: member, DryRun: true}).Changed)
	require.NotContains(t, rules(), "member "+member+" member")

	require.Equal(t, AccessChanged{true, member}, change(AccessChange{Do: "grant", Peer: member}))
	require.Equal(t, AccessChanged{false, member}, change(AccessChange{Do: "grant", Peer: member[len(member)-6:]}))
	change(AccessChange{Do: "grant", Peer: authority, Authority: true})
	change(AccessChange{Do: "grant", Peer: member, Write: &app})
	change(AccessChange{Do: "publish", Topic: "extra"})
	require.Subset(t, rules(), []string{
		"member " + member + " member", "member " + authority + " authority", "write app/ " + member, "publish extra",
	})

	require.True(t, change(AccessChange{Do: "unpublish", Topic: "extra"}).Changed)
	require.False(t, change(AccessChange{Do: "unpublish", Topic: "extra"}).Changed)
	require.NotContains(t, rules(), "publish extra")
	require.True(t, change(AccessChange{Do: "revoke", Peer: member}).Changed)
	require.NotContains(t, rules(), "member "+member+" member")
}

func TestMemberIsForgottenOnlyAfterItHasGone(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	n2 := joinedNode(t, s.node, "n2")
	id := n2.Info().ID.String()
	_, err := s.client.ChangeAccess(t.Context(), AccessChange{Do: "forget", Peer: "n2"})
	require.Equal(t, node.CodeMemberAlive, codeOf(t, err))
	require.NoError(t, n2.Close())
	await(t, "n2 has gone", func() bool { return slices.Contains([]string{"left", "dead"}, memberNamed(t, s.node, "n2").Status) })
	done, err := s.client.ChangeAccess(t.Context(), AccessChange{Do: "forget", Peer: "n2"})
	require.NoError(t, err)
	require.Equal(t, AccessChanged{true, id}, done)
}

func TestRevokeRejectsAnEmptyPeer(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	for _, body := range []string{`{"do":"revoke","peer":"","write":"app/"}`, `{"do":"revoke","peer":""}`} {
		e := s.raw("POST", "/v1/access", body, "Content-Type", "application/json").problem(t)
		require.Equal(t, node.CodeValidation, e.Code, body)
	}
	_, err := s.client.ChangeAccess(t.Context(), AccessChange{Do: "revoke"})
	require.Equal(t, node.CodeUnknownMember, codeOf(t, err))
}

func TestRejectedAccessChangeReportsTheReason(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	for cause, code := range map[error]string{
		replica.ErrOpenNetwork: node.CodeOpenNetwork, replica.ErrNoAuthority: node.CodeNoAuthority,
		gossipstate.ErrOutranked: node.CodeNotAllowed, replica.ErrAlive: node.CodeMemberAlive,
		replica.ErrNotFound: node.CodeNotFound, replica.ErrStopped: node.CodeStopped,
	} {
		require.Equal(t, code, codeOf(t, whitebox.ServerOf(s.server).FailAccess(t.Context(), cause, testPeer(2))))
	}
	stranger := testPeer(2).String()
	for c, code := range map[AccessChange]string{
		{Do: "revoke", Peer: stranger}: node.CodeOpenNetwork, {Do: "forget", Peer: stranger}: node.CodeNotFound,
		{Do: "grant", Peer: "nobody"}: node.CodeUnknownMember, {Do: "expel", Peer: stranger}: node.CodeValidation,
	} {
		_, err := s.client.ChangeAccess(t.Context(), c)
		require.Equal(t, code, codeOf(t, err), c)
	}
}

func TestForbiddenWriteErrorNamesTheAllowedWriters(t *testing.T) {
	t.Parallel()
	err := internals(t, idleNode).Fail(&replica.NotAllowedError{Key: "app/x", Prefix: "app/", Writers: []peer.ID{testPeer(2)}}, "app/x")
	require.Equal(t, node.CodeNotAllowed, codeOf(t, err))
	require.EqualError(t, err, `network "lab" lets only `+testPeer(2).String()+` write under "app/"`)
}
