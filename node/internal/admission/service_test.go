package admission

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/marcopolo/simnet"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/testnet/quicnet"
)

// newHosts returns hosts on one simulated subnet.
func newHosts(t *testing.T, count int) (all []host.Host) {
	net := quicnet.New(t, simnet.StaticLatency(5*time.Millisecond))
	for i := range count {
		h := net.Host(fmt.Sprint("1.0.0.", i+1), 0)
		t.Cleanup(func() { h.Close() })
		all = append(all, h)
	}
	return all
}

// serve runs a member on h until the test ends or stop is called.
func serve(t *testing.T, h host.Host, authority peer.ID, token *invite.Token) (s *Service, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	g, err := replica.NewGate(authority)
	require.NoError(t, err)
	ps, err := pubsub.NewGossipSub(ctx, g.Guard(h))
	require.NoError(t, err)
	cfg := replica.DefaultConfig("test")
	cfg.Gate, cfg.AdvertiseAddrs = g, true
	r, err := replica.New(h, ps, cfg)
	require.NoError(t, err)
	s = &Service{Host: h, Gate: (*gate.Gate)(g), Replica: r, Log: slog.New(slog.DiscardHandler)}
	s.Name, s.Token = "test", token
	s.Retire = func(ctx context.Context, id peer.ID) error {
		_, err := r.EditAccess(ctx, func(list *gossipstate.Access, by gossipstate.ID) ([]gossipstate.Mutation, error) {
			owner, _ := replica.OwnerOf(id)
			return list.Retire(by, owner, "")
		})
		return err
	}
	var wg sync.WaitGroup
	wg.Go(func() { assert.NoError(t, feature.RunAll(ctx, r.Run, s.run)) })
	stop = func() { cancel(); wg.Wait() }
	t.Cleanup(stop)
	<-r.Ready()
	return s, stop
}

func create(t *testing.T, authority *Service, o Options, through host.Host) *invite.Token {
	o.Addrs = []string{fmt.Sprintf("%s/p2p/%s", through.Addrs()[0], through.ID())}
	own := map[peer.ID][]multiaddr.Multiaddr{authority.Host.ID(): authority.Host.Addrs()}
	token, err := authority.Create(t.Context(), o, own)
	require.NoError(t, err)
	return &token
}

func redeem(t *testing.T, token *invite.Token, h host.Host) error {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	return token.Redeem(ctx, h, nil)
}

func TestRacingJoinersCannotExceedUses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHosts(t, 42) // more than the rate limit of non-members lets in
		a, _ := serve(t, h[0], h[0].ID(), nil)
		serve(t, h[1], h[0].ID(), create(t, a, Options{}, h[0]))
		token, began, results := create(t, a, Options{Uses: 35}, h[1]), time.Now(), make(chan error)
		for _, joiner := range h[2:] {
			go func() { results <- redeem(t, token, joiner) }()
		}
		counts := map[error]int{}
		for range h[2:] {
			counts[<-results]++
		}
		require.Equal(t, map[error]int{nil: 35, invite.ErrSpent: 5}, counts)
		require.Len(t, a.Gate.List().Rules(), 2+35)
		require.Less(t, time.Since(began), 10*time.Second)
	})
}

func TestRefusalsNameTheirCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHosts(t, 3)
		a, stop := serve(t, h[0], h[0].ID(), nil)
		serve(t, h[1], h[0].ID(), create(t, a, Options{}, h[0]))
		short, revoked, open := create(t, a, Options{Expires: time.Second}, h[1]), create(t, a, Options{}, h[1]), create(t, a, Options{}, h[1])
		_, err := Revoke(t.Context(), a.Replica, invite.ID(revoked.Key()))
		require.NoError(t, err)
		time.Sleep(2 * time.Second)
		require.ErrorIs(t, redeem(t, short, h[2]), invite.ErrExpired)
		require.ErrorIs(t, redeem(t, revoked, h[2]), invite.ErrRevoked)

		edit, _ := gossipstate.New(gossipstate.Config{}).Access(nil).Restore(a.Gate.List())
		edit = slices.DeleteFunc(edit, func(m gossipstate.Mutation) bool { return strings.HasPrefix(m.Key, "access/log/") })
		require.Len(t, edit, 2, "a restore brings back the members and no invite")
		stop()
		require.ErrorContains(t, redeem(t, open, h[2]), "is away")
	})
}

func TestEphemeralMembersAreRetiredAfterTheyGo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHosts(t, 5)
		leaver, follower, goneFollower := h[2], h[3], h[4]
		a, _ := serve(t, h[0], h[0].ID(), nil)
		serve(t, h[1], h[0].ID(), create(t, a, Options{}, h[0]))
		token := create(t, a, Options{Uses: 3, Ephemeral: true}, h[1])
		s, stop := serve(t, leaver, h[0].ID(), token)
		require.NoError(t, redeem(t, token, follower))
		require.NoError(t, redeem(t, token, goneFollower))
		time.Sleep(5 * time.Second)
		require.NoError(t, s.Replica.Leave(t.Context()))
		stop()
		require.NoError(t, leaver.Close())
		require.NoError(t, goneFollower.Network().ClosePeer(h[1].ID()))

		time.Sleep(time.Minute)
		require.False(t, a.Gate.Admits(leaver.ID()))
		require.True(t, a.Gate.Admits(goneFollower.ID()))
		time.Sleep(silentGrace)
		require.False(t, a.Gate.Admits(goneFollower.ID()))
		require.True(t, a.Gate.Admits(follower.ID()))
		require.Len(t, a.Gate.List().Rules(), 3, "members without keys leave no rule")
		require.NoError(t, redeem(t, token, goneFollower), "it was only absent")
	})
}

func TestAnEphemeralMemberThatHasLeftIsRetiredSoonEvenIfItIsForgottenFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHosts(t, 2)
		a, _ := serve(t, h[0], h[0].ID(), nil)
		require.NoError(t, redeem(t, create(t, a, Options{Ephemeral: true}, h[0]), h[1]))
		self, leaver := replica.Member{ID: h[0].ID(), Status: "alive"}, replica.Member{ID: h[1].ID(), Status: "left"}
		absent, now := absences{}, time.Now()
		require.Empty(t, absent.update(self.ID, a.Gate.List(), []replica.Member{self, leaver}, now))

		due := absent.update(self.ID, a.Gate.List(), []replica.Member{self}, now.Add(leftGrace))
		require.Equal(t, []peer.ID{leaver.ID}, due)
	})
}
