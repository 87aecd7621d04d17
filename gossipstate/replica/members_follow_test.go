package replica

import (
	"context"
	"fmt"
	"iter"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/discovery"
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// memberView applies the events of FollowMembers to a map, and checks that each continues the previous one.
type memberView struct {
	t       *testing.T
	next    func() (MemberEvent, error, bool)
	members map[peer.ID]MemberInfo
}

// viewMembers returns a view that has read the snapshot.
func viewMembers(t *testing.T, n *node) *memberView {
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	next, stop := iter.Pull2(n.FollowMembers(ctx))
	t.Cleanup(func() { cancel(); stop() })
	v := &memberView{t, next, map[peer.ID]MemberInfo{}}
	for v.step().Kind != Synced {
	}
	return v
}

func (v *memberView) step() MemberEvent {
	v.t.Helper()
	e, err, _ := v.next()
	require.NoError(v.t, err)
	switch e.Kind {
	case Put:
		require.Equal(v.t, v.members[e.New.ID], e.Old)
		v.members[e.New.ID] = e.New
	case Deleted:
		require.Equal(v.t, v.members[e.Old.ID], e.Old)
		require.Zero(v.t, e.New)
		delete(v.members, e.Old.ID)
	}
	return e
}

// until reads events until the member n satisfies cond.
func (v *memberView) until(n *node, cond func(MemberInfo) bool) MemberInfo {
	v.t.Helper()
	for !cond(v.members[n.host.ID()]) {
		v.step()
	}
	return v.members[n.host.ID()]
}

func advertisedAs(name string) nodeOption {
	return withConfig(func(c *Config) {
		c.AdvertiseAddrs, c.Liveness.ForgetAfter = true, time.Minute
		c.Description = Description{Name: name, Agent: "app/1", Tags: map[string]string{"role": "web"}}
	})
}

func hasAddrs(m MemberInfo) bool { return len(m.Addrs) > 0 }

func TestFollowMembersReportsAMembersWholeLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, b := c.start(advertisedAs("a")), c.start(advertisedAs("b"))
		c.connect(b, a)
		time.Sleep(5 * time.Second)

		v := viewMembers(t, a)
		require.Len(t, v.members, 2)
		require.True(t, v.members[a.host.ID()].Self)
		require.Equal(t, "alive", v.members[a.host.ID()].Status)
		want := MemberInfo{
			ID: b.host.ID(), Status: "alive", Name: "b", Agent: "app/1", Tags: map[string]string{"role": "web"}, Addrs: v.members[b.host.ID()].Addrs,
			IPs: []netip.Addr{netip.MustParseAddr(b.host.Addrs()[0][0].Value())},
		}
		require.Equal(t, want, v.members[b.host.ID()])
		require.ElementsMatch(t, b.host.Addrs(), want.Addrs)

		want.Tags = map[string]string{"role": "db"}
		require.NoError(t, b.SetTags(t.Context(), want.Tags))
		require.Equal(t, want, v.until(b, func(m MemberInfo) bool { return m.Tags["role"] == "db" }))

		second := multiaddr.StringCast("/ip4/1.0.9.9/udp/8000/quic-v1")
		require.NoError(t, b.host.Network().Listen(second))
		v.until(b, func(m MemberInfo) bool { return slices.ContainsFunc(m.Addrs, second.Equal) })

		late := c.start(advertisedAs("late"))
		c.connect(late, a)
		require.Equal(t, "late", v.until(late, hasAddrs).Name)

		require.NoError(t, b.Leave(t.Context()))
		b.kill()
		require.Equal(t, "b", v.until(b, func(m MemberInfo) bool { return m.Status == "left" }).Name)
		v.until(b, func(m MemberInfo) bool { return m.ID == "" })
	})
}

func TestASlowReaderOfMembersGetsTheCurrentState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, b := c.start(), c.start(advertisedAs("b"))
		v := viewMembers(t, a)
		require.Len(t, v.members, 1)
		require.Equal(t, "alive", v.members[a.host.ID()].Status)
		a.inLoop(t, func(l *loop) { // overflow the reader's queues, so that they drop everything about b
			for range feedSize + 1 {
				for f := range l.feeds {
					f.put(Transition{ID: a.host.ID()}, 0)
				}
				for f := range l.topics[wire.Members].feeds {
					f.put(&Event{}, 0)
				}
			}
		})
		c.connect(b, a)
		for i := range 3 {
			require.NoError(t, b.SetTags(t.Context(), map[string]string{"n": fmt.Sprint(i)}))
			time.Sleep(5 * time.Second)
		}
		require.Equal(t, map[string]string{"n": "2"}, v.step().New.Tags)
	})
}

func TestFollowMembersEndsAndUnregisters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t).start()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, lastError(n.FollowMembers(ctx)), context.DeadlineExceeded)
		for range n.FollowMembers(t.Context()) {
			break
		}
		var feeds int
		n.inLoop(t, func(l *loop) { feeds = len(l.feeds) + len(l.topics[wire.Members].feeds) })
		require.Zero(t, feeds)

		ended := make(chan error)
		go func() { ended <- lastError(n.FollowMembers(t.Context())) }()
		synctest.Wait()
		require.NoError(t, n.Close())
		require.ErrorIs(t, <-ended, ErrStopped)
	})
}

func TestChangingTagsKeepsTheRestOfTheDescription(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t).start(advertisedAs("a"))
		want := viewMembers(t, n).until(n, hasAddrs)
		published := func() MemberInfo { return viewMembers(t, n).members[n.host.ID()] }

		want.Tags = map[string]string{"zone": "eu"}
		require.NoError(t, n.Describe(t.Context(), Description{Tags: want.Tags}))
		require.Equal(t, want, published())

		var tooLong *gossipstate.KeyError
		require.ErrorAs(t, n.SetTags(t.Context(), map[string]string{"zone": strings.Repeat("x", holder.MaxFieldSize(holder.KeyTags))}), &tooLong)
		require.Equal(t, want, published())

		want.Tags = nil
		require.NoError(t, n.SetTags(t.Context(), nil))
		require.Equal(t, want, published())

		want.Name, want.Agent = "renamed", ""
		require.NoError(t, n.Describe(t.Context(), Description{Name: "renamed"}))
		require.Equal(t, want, published(), "any other description replaces all but the advertised addresses")
	})
}

func TestJoinedReplicasOutliveTheirSeedAndAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		join := func(seeds ...string) (*node, *discovery.Overlay) {
			n := c.start()
			overlay, err := discovery.Join(n.host, "test", seeds...)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, overlay.Close()) })
			return n, overlay
		}
		seed, seedOverlay := join()
		var rest []*node
		for range 3 {
			n, _ := join(fmt.Sprintf("%s/p2p/%s", seed.host.Addrs()[0], seed.host.ID()))
			rest = append(rest, n)
		}
		allAlive := func() bool {
			return !slices.ContainsFunc(rest, func(a *node) bool {
				return slices.ContainsFunc(rest, func(b *node) bool { return a.status(t, b) != "alive" })
			})
		}
		time.Sleep(30 * time.Second)

		seed.lose()
		require.NoError(t, seedOverlay.Close())
		seed.kill()
		time.Sleep(time.Minute)
		require.True(t, allAlive())
		require.Equal(t, "dead", rest[0].status(t, seed))

		c.partition(func(index int) int { return index })
		time.Sleep(2 * time.Minute)
		rest[0].set(t, "color", "teal")
		c.partition(nil)
		within(t, 5*time.Minute, "they redial each other", func() bool {
			return allAlive() && rest[1].get(t, "color") == "teal" && rest[2].get(t, "color") == "teal"
		})
	})
}
