package admission

import (
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

const relayID = "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN"

func TestLongStandingMembersRankBeforeNewOnes(t *testing.T) {
	const day = 24 * time.Hour
	all := []candidate{
		{id: "new, public", age: time.Hour, public: true},
		{id: "new, self", age: day, self: true},
		{id: "old", age: 400 * day},
		{id: "old, self", age: 10 * day, self: true},
		{id: "old, public", age: 30 * day, public: true},
		{id: "oldest", age: 500 * day},
	}
	rank(all)
	var order []string
	for _, c := range all {
		order = append(order, string(c.id))
	}
	require.Equal(t, []string{"old, public", "old, self", "oldest", "old", "new, public", "new, self"}, order)
}

func TestBrowsersAreGivenTheAddressesOfTheRelay(t *testing.T) {
	relay, err := peer.Decode(relayID)
	require.NoError(t, err)
	const through = "/p2p/" + relayID + "/p2p-circuit"
	member := addrs.MustParse([]string{"/ip4/10.0.0.2/tcp/1", "/ip4/11.0.0.1/tcp/1" + through})
	advertised := map[peer.ID][]multiaddr.Multiaddr{
		relay: addrs.MustParse([]string{"/ip4/11.0.0.1/tcp/1", "/ip4/11.0.0.1/tcp/2/ws"}),
	}
	require.Equal(t, addrs.MustParse([]string{"/ip4/11.0.0.1/tcp/2/ws" + through}), browserCircuits(member, advertised))
}

func TestLinkThatWillNotWorkHasAWarning(t *testing.T) {
	relay, err := peer.Decode(relayID)
	require.NoError(t, err)
	const (
		public, private, loopback = "/ip4/11.0.0.1/tcp/1", "/ip4/10.0.0.1/tcp/1", "/ip4/127.0.0.1/tcp/1"
		relayed                   = public + "/p2p/" + relayID + "/p2p-circuit"
		webTransport              = "/ip4/11.0.0.1/udp/1/quic-v1/webtransport"
	)
	lan, wan := LinkCheck{Remote: true}, LinkCheck{Remote: true, Internet: true}
	closed := LinkCheck{NoneAllowed: true, Members: []replica.Member{{ID: "member", Self: true}}}
	for name, c := range map[string]struct {
		check LinkCheck
		addrs []string
		want  string
	}{
		"loopback in profile local": {LinkCheck{}, []string{loopback}, ""},
		"loopback in a LAN":         {lan, []string{loopback}, "own machine"},
		"private in a LAN":          {lan, []string{loopback, private}, ""},
		"private on the internet":   {wan, []string{private}, "own network"},
		"a name on the internet":    {wan, []string{private, "/dns4/example.org/tcp/1"}, ""},
		"relayed on the internet":   {wan, []string{relayed}, ""},
		"no readers allowed":        {closed, []string{public}, "network.max_readers"},
		"only WebTransport":         {wan, []string{public, webTransport, private + "/ws"}, "expire"},
		"also WebSocket":            {wan, []string{webTransport, public + "/ws"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			member := peer.AddrInfo{ID: "member", Addrs: addrs.MustParse(c.addrs)}
			problem := c.check.Problem(invite.Link{Authorities: []peer.ID{relay}, Peers: []peer.AddrInfo{member}})
			if c.want == "" {
				require.Nil(t, problem)
				return
			}
			require.NotNil(t, problem)
			require.Contains(t, problem.Detail, c.want)
		})
	}
}
