package replica

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	"github.com/multiformats/go-multiaddr"
	madns "github.com/multiformats/go-multiaddr-dns"
	"github.com/stretchr/testify/require"
)

// awaitState waits until the topic main is in the given state.
func (n *node) awaitState(t *testing.T, limit time.Duration, state ContactState) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	got, err := n.topic(t).AwaitContact(ctx, state)
	require.NoError(t, err, "want %s, but %s", state, got)
}

func TestFollowerLeavesANodeThatIsCutOff(t *testing.T) {
	for _, size := range []int{3, 20} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				nodes := c.ring(size, trustingMembers(), withConfig(func(cfg *Config) { cfg.AdvertiseAddrs = true }))
				entry, follower := nodes[0], c.start(asFollower())
				c.connect(follower, entry)
				c.agree(append(nodes, follower)...)
				follower.awaitState(t, time.Minute, ContactCurrent)
				if size > 3 {
					nodes[size/2].crash()
				}

				c.blocked.Store(new(func(from, to int) bool {
					return (from == entry.index || to == entry.index) && from != follower.index && to != follower.index
				}))
				nodes[1].set(t, "color", "teal")
				within(t, time.Minute, "it has the majority's write", func() bool { return follower.get(t, "color") == "teal" })
				follower.awaitState(t, time.Minute, ContactCurrent)
			})
		})
	}
}

func TestFollowerAndItsNodeBothStayCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		nodes := c.ring(3, trustingMembers())
		follower := c.start(asFollower())
		c.connect(follower, nodes[0])
		follower.awaitState(t, time.Minute, ContactCurrent)
		nodes[1].lose()
		nodes[2].lose()
		follower.awaitState(t, 30*time.Second, ContactCutOff)
		for range 180 {
			time.Sleep(time.Second)
			require.Equal(t, ContactCutOff, nodes[0].topic(t).Contact().State)
			require.Equal(t, ContactCutOff, follower.topic(t).Contact().State)
		}
	})
}

func TestFollowerReportsASilentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		n, follower := c.start(), c.start(asFollower())
		time.AfterFunc(time.Second, func() { follower.reach(n) })
		time.AfterFunc(time.Minute, func() { c.freeze(n, 25*time.Second) })
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		var states []ContactState
		for contact, err := range follower.topic(t).WatchContact(ctx) {
			if err == nil {
				states = append(states, contact.State)
			}
		}
		require.Equal(t, []ContactState{ContactSyncing, ContactCurrent, ContactCutOff, ContactCurrent}, states)
	})
}

// movingName resolves every name to the address of one node.
type movingName struct {
	madns.MockResolver
	node atomic.Pointer[node]
}

func (r *movingName) LookupIPAddr(context.Context, string) ([]net.IPAddr, error) {
	return []net.IPAddr{{IP: net.IPv4(1, 0, 0, byte(r.node.Load().index+1))}}, nil
}

func TestFollowerRedialsItsNodeByName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, name := newCluster(t), new(movingName)
		resolver, err := madns.NewResolver(madns.WithDefaultResolver(name))
		require.NoError(t, err)
		n := c.start()
		name.node.Store(n)
		follower := c.start(asFollower(), func(s *nodeSetup) {
			s.host = append(s.host, libp2p.MultiaddrResolver(swarm.ResolverFromMaDNS{Resolver: resolver}))
		})
		addr := multiaddr.StringCast("/dns4/node.test/udp/8000/quic-v1")
		require.NoError(t, follower.host.Connect(t.Context(), peer.AddrInfo{ID: n.host.ID(), Addrs: []multiaddr.Multiaddr{addr}}))
		for range 2 {
			follower.awaitState(t, time.Minute, ContactCurrent)
			n.kill()
			follower.awaitState(t, 2*time.Second, ContactCutOff)
			time.Sleep(20 * time.Minute) // the peerstore forgets the node
			n = c.start(withKey(n.key))
			name.node.Store(n)
		}
		follower.awaitState(t, time.Minute, ContactCurrent)
	})
}

func TestFollowerReportsANodeOfAnotherNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		right, wrong, n := c.start(), c.start(withNetwork("other")), c.start(asFollower())
		follower := &Follower{n.Replica}
		c.connect(n, wrong)
		err := follower.AwaitSync(t.Context())
		require.ErrorIs(t, err, ErrWrongNetwork)
		require.ErrorContains(t, err, `belongs to network "other", this follower to "test"`)
		require.ErrorIs(t, n.topic(t).Contact().Err, ErrWrongNetwork)

		c.connect(n, right)
		n.awaitState(t, 5*time.Second, ContactCurrent)
		require.NoError(t, follower.AwaitSync(t.Context()))
	})
}
