package replica

import (
	"crypto/sha256"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-msgio"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func TestNonMemberReceivesNoState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, members := c.admitted(1)
		members[0].set(t, "color", "teal")
		p := c.raw()
		c.dial(p.host, a.host)
		sync, beats := p.stream(a, "sync"), p.stream(a, "beat")
		sync.send(&wire.SyncFrame{Hello: &wire.SyncHello{}})
		beats.sendBytes(wire.MarshalBeatFrame(&wire.BeatFrame{Hello: &wire.BeatHello{}, Digest: new(p.update("members").Signed)}))
		gossip, err := p.host.NewStream(t.Context(), a.host.ID(), pubsub.GossipSubID_v11)
		require.NoError(t, err)

		lists := p.stream(a, "access")
		lists.send(&wire.SyncFrame{Wants: &wire.SyncWants{Topic: "members"}})
		within(t, 5*time.Second, "its connection ends", func() bool { return p.host.Network().Connectedness(a.host.ID()) == network.NotConnected })
		for _, s := range []network.Stream{sync, beats, gossip, lists} {
			n, err := s.Read(make([]byte, 1))
			require.Error(t, err)
			require.Zero(t, n, "it has heard nothing")
		}
		require.Zero(t, a.digest(t, "members", p.id))
	})
}

func TestAccessStreamCarriesOnlyAuthorities(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, members := c.admitted(1)
		p := c.raw()
		_, err := a.EditAccess(t.Context(), func(list *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
			return list.Grant(p.id, gossipstate.RoleMember), nil
		})
		require.NoError(t, err)
		c.dial(p.host, a.host)
		wants := func(f wire.SyncWants) *rawStream {
			s := p.stream(a, "access")
			s.send(&wire.SyncFrame{Wants: &f})
			return s
		}
		wants(wire.SyncWants{Topic: "main"}).isReset(time.Second)
		wants(wire.SyncWants{Topic: "members", Digests: true}).isReset(time.Second)
		s := wants(wire.SyncWants{Topic: "members", Wants: []wire.Want{{Owner: members[0].self}}})
		require.Equal(t, a.self, s.receive().Update.Update.Digest.Owner)
		require.True(t, s.receive().Done)
		require.NoError(t, s.Close())
	})
}

func TestNonMembersAreLetInAtALimitedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, _ := c.admitted(0)
		const subnetBurst = 16
		var dials sync.WaitGroup
		for range subnetBurst + 1 {
			stranger := c.raw().host
			dials.Go(func() { _ = stranger.Connect(t.Context(), peer.AddrInfo{ID: a.host.ID(), Addrs: a.host.Addrs()}) }) // one is closed
		}
		dials.Wait()
		within(t, time.Second, "one of them is gone at once", func() bool { return a.count(CountAccess, "over_rate") == 1 })
		within(t, 5*time.Second, "the others later", func() bool { return len(a.host.Network().Peers()) == 0 })
		require.EqualValues(t, subnetBurst, a.count(CountAccess, "not_member"))
	})
}

func TestOnlyListsOfAuthoritiesAreTakenFromANonMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, members := c.admitted(1)
		p := c.raw()
		p.host.SetStreamHandler(protocol.ID("/p2pnode/test/access/1.0.0"), func(stream network.Stream) {
			p.serving.Add(1)
			defer p.serving.Done()
			s := &rawStream{t: t, Stream: stream, r: msgio.NewVarintReaderSize(stream, wire.MaxFrame), w: msgio.NewVarintWriter(stream)}
			s.receive()
			s.send(&wire.SyncFrame{Update: &wire.SyncUpdate{Topic: "members", Update: p.update("members")}})
			s.send(&wire.SyncFrame{Done: true})
			s.Close()
		})
		p.write(t, "members", gossipstate.Mutation{Key: "access/member/x", Value: []byte("member")})
		c.dial(p.host, a.host)
		within(t, 5*time.Second, "it is refused", func() bool { return a.count(CountDropped, "not_authority") > 0 })
		require.Zero(t, a.digest(t, "members", p.id))
		require.True(t, c.equal(a, members[0]))
	})
}

func TestLargeListCrossesASlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, key := newCluster(t), newKey(t)
		a := c.start(withKey(key), underAuthorities(key))
		_, err := a.EditAccess(t.Context(), func(list *gossipstate.Access, _ gossipstate.ID) (edit []gossipstate.Mutation, _ error) {
			for i := range 2000 {
				edit = append(edit, list.Grant(sha256.Sum256(fmt.Append(nil, i)), gossipstate.RoleMember)...)
			}
			return edit, nil
		})
		require.NoError(t, err)
		member := c.start(underAuthorities(key))
		c.bitsPerSecond = 64_000
		joiner := c.start(underAuthorities(key))
		a.grant(t, member)
		a.grant(t, joiner)
		member.reach(a)
		within(t, time.Minute, "the member has the list", func() bool { return member.gate.Admits(joiner.host.ID()) })

		member.inLoop(t, func(l *loop) { l.sessionBytes = 96 << 10 }) // as through a limited relay
		began := time.Now()
		c.dial(gate.Bare(joiner.host), member.host) // only the list can show that this peer is a member
		within(t, 2*time.Minute, "the joiner has the list", joiner.gate.HoldsList)
		require.Greater(t, time.Since(began), 10*time.Second, "the limit for any other exchange with a non-member")
	})
}
