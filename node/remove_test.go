package node

import (
	"context"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/ring"
	"github.com/p2pnode/p2pnode/node/consensus"
	"github.com/p2pnode/p2pnode/node/internal/removal"
	"github.com/p2pnode/p2pnode/node/query"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

// underFirst starts nodes whose authority is the first of them. configure gets the IDs of all.
func underFirst(t *testing.T, count int, configure func(i int, cfg *Config, ids []string)) (nodes []*running) {
	t.Helper()
	var configs []Config
	var ids []string
	for i := range count {
		cfg := localConfig(t, fmt.Sprint("n", i))
		n, err := New(cfg, Options{keySource: testseed.Reader(t)})
		require.NoError(t, err)
		configs, ids = append(configs, cfg), append(ids, n.Info().ID.String())
		require.NoError(t, n.Close())
	}
	for i, cfg := range configs {
		cfg.Network.Authorities = ids[:1]
		if configure(i, &cfg, ids); i > 0 {
			cfg.Network.Bootstrap = []string{nodes[0].address()}
			nodes[0].editAccess(t, decodePeers(ids)[i], func(a *gossipstate.Access, id gossipstate.ID) []gossipstate.Mutation {
				return a.Grant(id, gossipstate.RoleMember)
			})
		}
		nodes = append(nodes, start(t, cfg))
	}
	for _, n := range nodes {
		for _, other := range nodes {
			n.awaitStatus(t, other.Info().ID, "alive")
		}
	}
	return nodes
}

func (n *running) editAccess(t *testing.T, p peer.ID, edit func(*gossipstate.Access, gossipstate.ID) []gossipstate.Mutation) {
	t.Helper()
	_, err := n.Replica().EditAccess(deadline(t), func(a *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
		id, err := replica.OwnerOf(p)
		return edit(a, id), err
	})
	require.NoError(t, err)
}

// setEverywhere writes a key on the default topic, and waits until all holders have it.
func (n *running) setEverywhere(t *testing.T, key string) {
	t.Helper()
	w, err := n.topic(t).Write(deadline(t), gossipstate.Mutation{Key: key, Value: []byte("v")})
	require.NoError(t, err)
	_, _, err = n.topic(t).WaitSeen(deadline(t), w[0].Value.Version, -1)
	require.NoError(t, err)
}

// awaitKeysWithout waits until n has dropped a member, and has that many keys under app/ on its default topic.
func (n *running) awaitKeysWithout(t *testing.T, gone *running, want int) {
	t.Helper()
	require.Eventually(t, func() bool {
		members, _ := n.Replica().Members(t.Context())
		values, err := n.topic(t).List(t.Context(), replica.ListOptions{Prefix: "app/"})
		return err == nil && len(values) == want && !slices.ContainsFunc(members, func(m replica.Member) bool { return m.ID == gone.Info().ID })
	}, time.Minute, 20*time.Millisecond)
}

func TestRetireMovesKeysRingAndVoteOfARunningNode(t *testing.T) {
	t.Parallel()
	nodes := underFirst(t, 4, func(i int, cfg *Config, ids []string) {
		if i > 0 { // the authority neither votes nor holds the topic
			cfg.Network.Topics, cfg.Consensus.Voters = []string{"side"}, ids[1:]
		}
	})
	authority, old, ctx := nodes[0], nodes[1], deadline(t)
	require.Eventually(t, func() bool {
		return !slices.ContainsFunc(nodes[1:], func(n *running) bool {
			s := n.Consensus().Status()
			return s.State != consensus.StateReady || len(s.Voters) < 3 || slices.ContainsFunc(s.Voters, func(v consensus.Voter) bool {
				return v.Role == consensus.RoleLearner || v.Problem != "" || v.Liveness != "alive"
			})
		})
	}, time.Minute, 20*time.Millisecond)
	cache, err := old.Ring(ctx, "", "cache")
	require.NoError(t, err)
	require.NoError(t, cache.Join(ctx, ring.DefaultOptions()))
	old.setEverywhere(t, "app/first")

	denied, err := nodes[2].Queries().Ask(ctx, old.Info().ID, removal.Query, []byte("{}"))
	require.NoError(t, err)
	require.Equal(t, query.Denied, denied.Reason)
	plan, err := authority.RemoveMember(ctx, old.Info().ID, RemoveOptions{Mode: RemoveRetire, DryRun: true})
	require.NoError(t, err)
	require.Equal(t, []TopicRemoval{{Topic: "side", Kept: 1}}, plan.Topics)
	require.Equal(t, []string{"side/cache"}, plan.Rings)

	acknowledged, refused, topic := 1, make(chan error, 1), old.topic(t)
	go func() {
		for ; ; acknowledged++ {
			if _, err := topic.Write(ctx, gossipstate.Mutation{Key: fmt.Sprint("app/", acknowledged)}); err != nil {
				refused <- err
				return
			}
		}
	}()
	done, err := authority.RemoveMember(ctx, old.Info().ID, RemoveOptions{Mode: RemoveRetire})
	require.NoError(t, err)
	require.ErrorIs(t, <-refused, replica.ErrRetiring)
	require.Equal(t, []TopicRemoval{{Topic: "side", Kept: acknowledged}}, done.Topics)
	require.True(t, done.Voter)
	require.ErrorIs(t, cache.ForceLeave(ctx), ring.ErrNotMember)
	for _, n := range nodes[2:] {
		n.awaitKeysWithout(t, old, acknowledged)
		require.Eventually(t, func() bool { return len(n.Consensus().Status().Voters) == 2 }, time.Minute, 20*time.Millisecond)
	}
	done, err = authority.RemoveMember(ctx, old.Info().ID, RemoveOptions{Mode: RemoveRetire})
	require.NoError(t, err)
	require.False(t, done.Changed)
}

func TestRetiredKeysOutliveTheirRevokedKeeper(t *testing.T) {
	t.Parallel()
	nodes := underFirst(t, 3, func(int, *Config, []string) {})
	authority, writer, keeper := nodes[0], nodes[1], nodes[2]
	allow := func(n *running) {
		authority.editAccess(t, n.Info().ID, func(a *gossipstate.Access, id gossipstate.ID) []gossipstate.Mutation { return a.AllowWrite(id, "app/") })
	}
	remove := func(n *running, mode RemoveMode) (Removal, error) {
		return authority.RemoveMember(context.Background(), n.Info().ID, RemoveOptions{Mode: mode})
	}
	allow(writer)
	writer.setEverywhere(t, "app/setting")
	require.NoError(t, writer.stop())
	_, err := remove(writer, RemoveRetire)
	requireCode(t, err, codeCannotRetire, ExitConflict)
	require.ErrorContains(t, err, `"app/"`)
	allow(keeper)
	_, err = remove(writer, RemoveRetire)
	require.NoError(t, err)
	keeper.awaitKeysWithout(t, writer, 1)

	keeper.setEverywhere(t, "app/own")
	require.NoError(t, keeper.stop())
	allow(authority)
	done, err := remove(keeper, RemoveRevoke)
	require.NoError(t, err)
	require.Equal(t, []TopicRemoval{{Topic: "main", Kept: 1, Removed: 1}}, done.Topics)
	authority.awaitKeysWithout(t, keeper, 1)

	done, err = remove(writer, RemoveDropKeys)
	require.NoError(t, err)
	require.Equal(t, []TopicRemoval{{Topic: "main", Removed: 1}}, done.Topics)
	authority.awaitKeysWithout(t, writer, 0)
}

func TestRevokeEndsTheInviteThatTheMemberUsedAndNamesTheOthers(t *testing.T) {
	t.Parallel()
	authority, machine := underFirst(t, 1, func(int, *Config, []string) {})[0], gossipstate.ID{7}
	used, other := gossipstate.ID{8}, gossipstate.ID{9}
	for _, key := range []gossipstate.ID{used, other} {
		authority.editAccess(t, authority.Info().ID, func(a *gossipstate.Access, self gossipstate.ID) []gossipstate.Mutation {
			return a.PutInvite(gossipstate.Invite{Key: key, Issuer: self, Root: self, Expires: math.MaxInt64, Uses: 50})
		})
	}
	authority.editAccess(t, replica.PeerOf(machine), func(a *gossipstate.Access, id gossipstate.ID) []gossipstate.Mutation {
		i, _ := a.Invite(used)
		join, _ := a.Redeem(i, id, 0)
		return join
	})
	done, err := authority.RemoveMember(deadline(t), replica.PeerOf(machine), RemoveOptions{})
	require.NoError(t, err)
	require.Equal(t, []string{invite.ID(used)}, done.RevokedInvites)
	require.Equal(t, []string{invite.ID(other)}, done.OpenInvites)
	list, err := authority.Replica().Access(deadline(t))
	require.NoError(t, err)
	require.Equal(t, []bool{true, false}, convert(list.Invites, func(i gossipstate.Invite) bool { return i.Revoked }))
}
