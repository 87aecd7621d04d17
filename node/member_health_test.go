package node

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

// memberNamed returns the zero Member if n lists none with that name.
func (n *running) memberNamed(t *testing.T, name string) Member {
	t.Helper()
	all, err := n.Members(t.Context())
	require.NoError(t, err)
	if i := slices.IndexFunc(all, func(m Member) bool { return m.Name == name }); i >= 0 {
		return all[i]
	}
	return Member{}
}

func failures(checks []Check) (details []string) {
	for _, c := range checks {
		if c.Status == CheckFail {
			details = append(details, c.Detail)
		}
	}
	return details
}

func TestMembersSeeAFailingCheckAndItsChangesAreRateLimited(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		laptop := net.start("11.0.0.1", net.config())
		cfg := net.config(laptop)
		cfg.Node.Name = "shop"
		shop := net.start("11.0.1.1", cfg)
		members, err := laptop.Topic(gossipstate.Members)
		require.NoError(t, err)
		announcements := func() []replica.Value {
			all, err := members.List(t.Context(), replica.ListOptions{Prefix: replica.AnnouncementPrefix + "health"})
			require.NoError(t, err)
			return all
		}
		time.Sleep(time.Minute)
		require.Empty(t, announcements(), "healthy members publish nothing")
		require.Empty(t, failures(laptop.HealthOfAll(t.Context())))

		key, moved := cfg.IdentityPath(), cfg.IdentityPath()+".moved"
		const noticed = 15 * time.Second
		require.NoError(t, os.Rename(key, moved))
		time.Sleep(noticed)
		require.Equal(t, []string{CodeKeyUnreadable}, laptop.memberNamed(t, "shop").Failing)
		require.Equal(t, []string{"shop fails: key-unreadable"}, failures(laptop.HealthOfAll(t.Context())))
		time.Sleep(time.Minute)
		require.EqualValues(t, 1, announcements()[0].Clock, "an unchanged result is not published again")

		for range 6 { // twelve changes in three minutes
			require.NoError(t, os.Rename(moved, key))
			time.Sleep(noticed)
			require.NoError(t, os.Rename(key, moved))
			time.Sleep(noticed)
		}
		require.LessOrEqual(t, int(announcements()[0].Clock), 1+4+3)
		time.Sleep(time.Minute)
		require.NotEmpty(t, laptop.memberNamed(t, "shop").Failing, "the last result arrives")

		require.NoError(t, os.Rename(moved, key))
		require.NoError(t, shop.stop())
		net.start("11.0.1.2", cfg)
		time.Sleep(time.Second)
		require.Empty(t, failures(laptop.HealthOfAll(t.Context())), "the codes ended with their process")
	})
}

func TestPermanentMemberStaysListedAsAbsentUntilItIsRetired(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		config := func(name string) Config {
			cfg := net.config()
			cfg.Node.Name, cfg.Membership.ForgetAfter = name, time.Minute
			return cfg
		}
		first := config("authority")
		first.Network.Private = true
		authority := net.start("11.0.0.1", first)
		invited := func(name string) Config {
			cfg := config(name)
			cfg.Network.Invite = authority.newInvite(t)
			return cfg
		}
		laptopConfig := invited("laptop")
		laptop, shop := net.start("11.0.1.1", laptopConfig), net.start("11.0.2.1", invited("shop"))
		follower, err := peer.IDFromPrivateKey(testseed.Key(t)) // it has a grant, and is never a member
		require.NoError(t, err)
		authority.editAccess(t, follower, func(a *gossipstate.Access, id gossipstate.ID) []gossipstate.Mutation {
			return a.Grant(id, gossipstate.RoleMember)
		})
		time.Sleep(10 * time.Second)
		require.NoError(t, shop.stop())
		stopped := time.Now()
		time.Sleep(2 * time.Minute)

		requireAbsent := func(n *running) {
			t.Helper()
			m := n.memberNamed(t, "shop")
			require.Equal(t, MemberAbsent, m.Status)
			require.WithinDuration(t, stopped, m.Heard, 3*time.Second)
			n.requireProblem(t, codeMemberAbsent, "a permanent member is missing: shop is absent (last seen")
			require.Equal(t, CheckWarn, n.check(t, "absent").Status)
			require.Contains(t, failures(n.HealthOfAll(t.Context())), "shop is absent (last seen 2m ago)")
		}
		requireAbsent(authority)
		require.NoError(t, laptop.stop())
		laptop = net.start("11.0.1.2", laptopConfig)
		requireAbsent(laptop)
		late := net.start("11.0.3.1", invited("late"))
		time.Sleep(5 * time.Second)
		requireAbsent(late)

		_, err = authority.RemoveMember(deadline(t), shop.Info().ID, RemoveOptions{Mode: RemoveRetire})
		require.NoError(t, err)
		time.Sleep(time.Second)
		require.Zero(t, late.memberNamed(t, "shop"))
		require.NotContains(t, statuses(laptop.Health(t.Context())), "absent")
	})
}
