package api_test

import (
	"context"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
)

// fakeAccess is the access list of a fakeNode.
type fakeAccess struct {
	list    replica.AccessList
	granted []gossipstate.ID // peers that have been granted membership
	err     error            // returned by every change
	forgot  []peer.ID
	written []gossipstate.Mutation
}

func (f *fakeAccess) Access(context.Context) (replica.AccessList, error) { return f.list, nil }

func (f *fakeAccess) EditAccess(_ context.Context, edit replica.AccessEdit) (bool, error) {
	if f.err != nil {
		return false, f.err
	}
	var by gossipstate.ID
	written, err := edit(gossipstate.New(gossipstate.Config{}).Access(append(f.granted, by)), by)
	f.written = append(f.written, written...)
	return len(written) > 0, err
}

func (f *fakeAccess) Forget(_ context.Context, member peer.ID) (bool, error) {
	f.forgot = append(f.forgot, member)
	return f.err == nil, f.err
}

func TestTheAccessListIsShownWithFullIDs(t *testing.T) {
	t.Parallel()
	n := newFakeNode()
	s := serve(t, n)
	unlisted, err := s.client.Access(t.Context())
	require.NoError(t, err)
	require.Equal(t, AccessList{Schema: "p2pnode.access/v1", Mode: "unlisted", Authorities: []string{}, Rules: []AccessRule{}}, unlisted)

	owner := func(i byte) gossipstate.ID {
		id, err := replica.OwnerOf(testPeer(i))
		require.NoError(t, err)
		return id
	}
	n.list = replica.AccessList{
		Authorities: []peer.ID{testPeer(1)}, Held: true, Role: gossipstate.RoleAuthority, Rules: []gossipstate.Rule{
			{Kind: gossipstate.RuleForget, Owner: owner(4), Generation: 1 << 60, By: owner(1), Written: 1 << 63},
			{Kind: gossipstate.RuleTakesPart, Owner: owner(1), Role: gossipstate.RoleAuthority},
			{Kind: gossipstate.RuleWrite, Prefix: "app/", Writers: []gossipstate.ID{owner(2)}, By: owner(1), Written: 1_760_000_000_000},
		},
	}
	list, err := s.client.Access(t.Context())
	require.NoError(t, err)
	require.False(t, list.Open)
	require.Equal(t, []string{testPeer(1).String()}, list.Authorities)
	require.Equal(t, testPeer(4).String(), list.Rules[0].Peer)
	require.Equal(t, Uint64(1<<60), list.Rules[0].Generation)
	require.Equal(t, "authority", list.Rules[1].Role)
	require.Empty(t, list.Rules[1].By)
	require.Equal(t, []string{testPeer(2).String()}, list.Rules[2].Writers)
	require.Equal(t, 2025, list.Rules[2].Since.Year())
}

func TestAccessChangesProduceTheExpectedMutations(t *testing.T) {
	t.Parallel()
	n := newFakeNode()
	s := serve(t, n)
	change := func(c AccessChange) AccessChanged {
		t.Helper()
		done, err := s.client.ChangeAccess(t.Context(), c)
		require.NoError(t, err)
		return done
	}
	stranger, app := testPeer(9).String(), "app/"
	require.Equal(t, AccessChanged{true, stranger}, change(AccessChange{Do: "grant", Peer: stranger}))
	change(AccessChange{Do: "grant", Peer: "n2", Authority: true})
	_, err := s.client.ChangeAccess(t.Context(), AccessChange{Do: "grant", Peer: "n2", Write: &app})
	require.Equal(t, node.CodeUnknownMember, codeOf(t, err), "it would lock the keys for everybody")
	owner, err := replica.OwnerOf(testPeer(2))
	require.NoError(t, err)
	n.granted = []gossipstate.ID{owner}
	change(AccessChange{Do: "grant", Peer: "n2", Write: &app})
	require.Len(t, n.written, 4)
	require.Equal(t, []string{"member", "authority"}, []string{string(n.written[0].Value), string(n.written[1].Value)})
	require.Equal(t, "access/write/app/", n.written[2].Key)
	require.Equal(t, "keep", string(n.written[3].Value))
	require.Equal(t, AccessChanged{true, testPeer(2).String()}, change(AccessChange{Do: "forget", Peer: "n2"}))
	require.Equal(t, []peer.ID{testPeer(2)}, n.forgot)
}

func TestRevokeRejectsAnEmptyPeer(t *testing.T) {
	t.Parallel()
	n := newFakeNode()
	n.members[1].Name = "" // an empty peer must not match a member without a name either
	s := serve(t, n)
	for _, body := range []string{`{"do":"revoke","peer":"","write":"app/"}`, `{"do":"revoke","peer":""}`} {
		e := s.raw("POST", "/v1/access", body, "Content-Type", "application/json").problem(t)
		require.Equal(t, node.CodeValidation, e.Code, body)
	}
	_, err := s.client.ChangeAccess(t.Context(), AccessChange{Do: "revoke"})
	require.Equal(t, node.CodeUnknownMember, codeOf(t, err))
}

func TestRejectedAccessChangeReportsTheReason(t *testing.T) {
	t.Parallel()
	n := newFakeNode()
	s := serve(t, n)
	for _, c := range []struct {
		err  error
		code string
	}{
		{replica.ErrOpenNetwork, node.CodeOpenNetwork}, {replica.ErrNoAuthority, node.CodeNoAuthority},
		{gossipstate.ErrOutranked, node.CodeNotAllowed}, {replica.ErrAlive, node.CodeMemberAlive},
		{replica.ErrNotFound, node.CodeNotFound}, {replica.ErrStopped, node.CodeStopped},
	} {
		n.err = c.err
		for _, do := range []string{"revoke", "forget"} {
			_, err := s.client.ChangeAccess(t.Context(), AccessChange{Do: do, Peer: "n2"})
			answer := (*Error)(nil)
			require.ErrorAs(t, err, &answer)
			require.Equal(t, c.code, answer.Code)
		}
	}
	n.err = nil
	for c, code := range map[AccessChange]string{
		{Do: "revoke", Peer: "n2"}: node.CodeNotFound, {Do: "revoke"}: node.CodeUnknownMember,
		{Do: "grant", Peer: "nobody"}: node.CodeUnknownMember, {Do: "expel", Peer: "n2"}: node.CodeValidation,
	} {
		_, err := s.client.ChangeAccess(t.Context(), c)
		answer := (*Error)(nil)
		require.ErrorAs(t, err, &answer)
		require.Equal(t, code, answer.Code, c)
	}
}

func TestForbiddenWriteErrorNamesTheAllowedWriters(t *testing.T) {
	t.Parallel()
	n := newFakeNode()
	s := serve(t, n)
	n.main().err = &replica.NotAllowedError{Key: "app/x", Prefix: "app/", Writers: []peer.ID{testPeer(2)}}
	_, err := s.client.Set(t.Context(), "app/x", []byte("1"), WriteOptions{})
	answer := (*Error)(nil)
	require.ErrorAs(t, err, &answer)
	require.Equal(t, node.CodeNotAllowed, answer.Code)
	require.Equal(t, `network "lab" lets only `+testPeer(2).String()+` write under "app/"`, answer.Detail)
}
