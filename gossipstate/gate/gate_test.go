package gate

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	mocknet "github.com/libp2p/go-libp2p/p2p/net/mock"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate/internal/progress"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

func TestNonMembersOfOneNetworkKeepOutNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit, in := newNonMemberLimiter(), 0
		for i := range 256 {
			if limit.Allow(ipOf(multiaddr.StringCast(fmt.Sprintf("/ip4/11.0.0.%d/tcp/1", i)))) {
				in++
			}
		}
		require.Equal(t, subnetBurst, in)
		require.True(t, limit.Allow(ipOf(multiaddr.StringCast("/ip4/11.0.1.1/tcp/1"))))
		require.True(t, limit.Allow(ipOf(multiaddr.StringCast("/dns4/example.org/tcp/1"))))
	})
}

func TestConnectionCarriesStateOnlyToAGateOrAPureClient(t *testing.T) {
	const sync, dialback = "/p2pnode/test/sync/1.0.0", "/p2pnode/test/dialback/1.0.0"
	starting := identity{known: true, isNode: true}
	for name, c := range map[string]struct {
		state          connState
		sync, dialback bool
	}{
		"not identified yet":       {connState{}, false, false},
		"has requested the list":   {connState{requests: 1}, true, true},
		"announces a gate":         {connState{identity: identity{known: true, hasGate: true, servesState: true}}, true, true},
		"serves state without":     {connState{identity: identity{known: true, servesState: true}}, false, false},
		"JavaScript client":        {connState{identity: identity{known: true}}, true, true},
		"netcheck, or starting":    {connState{identity: starting}, false, true},
		"started, and a lost push": {connState{identity: starting, requests: 1}, true, true},
	} {
		require.Equal(t, []bool{c.sync, c.dialback}, []bool{c.state.mayCarry(sync), c.state.mayCarry(dialback)}, name)
	}
}

// inbound is a connection that a peer has opened.
type inbound struct {
	network.Conn
	from peer.ID
}

func (c inbound) RemotePeer() peer.ID { return c.from }
func (inbound) ID() string            { return "1" }

func TestProgressExtendsTheListExchangeTimeoutOnlyForMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		authority, err := peer.IDFromPrivateKey(testseed.Key(t))
		require.NoError(t, err)
		g, err := New(Config{Authorities: []peer.ID{authority}})
		require.NoError(t, err)
		h, err := mocknet.New().GenPeer()
		require.NoError(t, err)
		defer h.Close()
		require.NoError(t, g.Attach(Attachment{Host: h}))
		member, cancel := g.listContext(t.Context(), inbound{from: authority})
		defer cancel()
		nonMember, cancel := g.listContext(t.Context(), inbound{from: "stranger"})
		defer cancel()
		for range 3 {
			time.Sleep(exchangeTimeout / 2)
			progress.Note(member)
			progress.Note(nonMember)
		}
		require.NoError(t, member.Err())
		require.Error(t, nonMember.Err())
		synctest.Sleep(exchangeTimeout)
		require.Error(t, member.Err(), "a stalled exchange ends")
	})
}

func TestFollowerSeeksOnlyANodeThatItsApplicationHasChosen(t *testing.T) {
	for why, sought := range map[conns.Reason]bool{conns.Other: true, conns.Source: true, conns.Lookup: false, conns.Neighbour: false} {
		net, err := mocknet.FullMeshLinked(2)
		require.NoError(t, err)
		defer net.Close()
		h, node := net.Hosts()[0], net.Hosts()[1].ID()
		g, err := New(Config{})
		require.NoError(t, err)
		require.NoError(t, g.Attach(Attachment{Host: h, Network: "main", Follower: true}))
		require.NoError(t, conns.Dial(t.Context(), h, why, peer.AddrInfo{ID: node}))
		g.NoteIdentity(h.Network().ConnsToPeer(node)[0], "p2pnode/test", []protocol.ID{"/p2pnode/main/sync/1.0.0"})
		require.Equal(t, sought, g.isSought(node), why)
	}
}
