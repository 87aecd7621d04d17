package node

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/subscriber"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

// eachFollower runs test for each way to follow a topic without being a node of the network.
func eachFollower(t *testing.T, test func(t *testing.T, access, kind string)) {
	for _, c := range [][2]string{
		{openToAll, follower}, {byKey, follower}, {byKey, readingNode}, {byInvite, follower}, {asFeed, follower}, {asFeed, readingNode},
	} {
		t.Run(c[0]+"/"+c[1], func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, c[0], c[1]) })
		})
	}
}

// spreadOut puts each member 30 ms further away than the one before it. The subscribers' entry is then the furthest.
func (s *simFeed) spreadOut() {
	for i := range s.members {
		s.far.Store(fmt.Sprint("127.0.9.", i+1), time.Duration(i)*30*time.Millisecond)
	}
}

func (sub *simSubscriber) requireOnly(members ...*simMember) {
	sub.t.Helper()
	var want []string
	for _, m := range members {
		want = append(want, m.Info().Listen[0].String())
	}
	conns := sub.host.Network().Conns()
	require.ElementsMatch(sub.t, want, convert(conns, func(c network.Conn) string { return c.RemoteMultiaddr().String() }))
}

func TestFollowerMovesToTheNearestMemberUnnoticedAndStays(t *testing.T) {
	eachFollower(t, func(t *testing.T, access, kind string) {
		s := startSimFeed(t, access, 3)
		s.spreadOut()
		s.keepConns = true
		sub := s.addSubscriber(kind, testseed.Key(t))
		s.requireGossip()
		for i := range 120 {
			s.write(fmt.Sprint("key/", i), "v")
			time.Sleep(500 * time.Millisecond)
			require.True(t, sub.has(fmt.Sprint("key/", i)), "write %d is late", i)
		}
		sub.requireOnly(s.members[0])
		sub.host.Network().Notify(&network.NotifyBundle{ConnectedF: func(_ network.Network, c network.Conn) {
			t.Errorf("it has connected to %s again", c.RemoteMultiaddr())
		}})
		time.Sleep(2 * time.Minute)
		sub.requireOnly(s.members[0])
		require.Equal(t, []replica.ContactState{replica.ContactSyncing, replica.ContactCurrent}, slices.Compact(sub.contacts()))
		for _, m := range s.members {
			require.Empty(t, m.gate.RefusedLately(), "a probe is no attempt to join")
		}
		sub.stop()
	})
}

func TestFollowerPassesOverANearMemberThatIsFull(t *testing.T) {
	eachFollower(t, func(t *testing.T, access, kind string) {
		s := startSimFeed(t, access, 3, func(member int, cfg *Config) {
			if member == 0 {
				cfg.Network.MaxReaders = 1
			}
		})
		s.spreadOut()
		first := s.addSubscriber(kind, testseed.Key(t))
		time.Sleep(time.Minute)
		second := s.addSubscriber(kind, testseed.Key(t))
		time.Sleep(time.Minute)
		first.requireOnly(s.members[0])
		second.requireOnly(s.members[1])
		require.NotContains(t, second.contacts(), replica.ContactCutOff)
		s.requireGossip()
	})
}

func TestMovingFollowerKeepsAConnectionThatItsApplicationUses(t *testing.T) {
	for name, use := range map[string]func(*simSubscriber, peer.ID){
		"protected": func(sub *simSubscriber, p peer.ID) { sub.host.ConnManager().Protect(p, "application") },
		"with a stream": func(sub *simSubscriber, p peer.ID) {
			sub.entry().bare.SetStreamHandler("/application", func(network.Stream) {})
			_, err := sub.host.NewStream(sub.t.Context(), p, "/application")
			require.NoError(sub.t, err)
		},
		"dialled": func(sub *simSubscriber, p peer.ID) {
			require.NoError(sub.t, sub.host.Connect(sub.t.Context(), peer.AddrInfo{ID: p, Addrs: sub.entry().Info().Listen}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startSimFeed(t, openToAll, 2)
				s.spreadOut()
				sub := s.addSubscriber(follower, testseed.Key(t))
				if name == "dialled" {
					time.Sleep(time.Minute) // the follower has left its entry by then
					sub.requireOnly(s.members[0])
				}
				s.requireGossip()
				use(sub, s.entry().Info().ID)
				time.Sleep(time.Minute)
				sub.requireOnly(s.members...)
			})
		})
	}
}

func TestFollowerWithoutASlotIsToldTheLimit(t *testing.T) {
	eachFollower(t, func(t *testing.T, access, kind string) {
		s := startSimFeed(t, access, 1, func(_ int, cfg *Config) { cfg.Network.MaxReaders = 1 })
		s.addSubscriber(kind, testseed.Key(t))
		s.requireGossip()
		h := s.net.Host(s.nextIP(), 0)
		defer h.Close()
		if access == byInvite {
			require.NoError(t, s.token.Redeem(t.Context(), h, nil))
			s.link.Network, s.link.Topic, s.link.Authorities = s.token.Network, "main", s.token.Authorities
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		_, err := subscriber.Open(ctx, s.link.String(), subscriber.Config{Host: h})
		require.ErrorIs(t, err, replica.ErrTooManyReaders)
		require.ErrorContains(t, err, "network.max_readers")
		require.True(t, s.entry().reports(t, codeReadersRefused, "network.max_readers"))
		s.requireGossip()
	})
}
