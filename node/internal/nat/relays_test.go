package nat

import (
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

func TestPlanChoosesWhichRelaysToAskForReservations(t *testing.T) {
	now := time.Now()
	relay := func(id peer.ID, kind relayKind) Relay { return Relay{ID: id, kind: kind} }
	held := func(r Relay) Relay { r.due = now.Add(time.Second); return r }
	failed := func(r Relay) Relay { r.Err = ErrRelayFull; return held(r) }
	due := func(r Relay) Relay { r.due = now; return r }
	a, b, c := relay("a", publicMember), relay("b", publicMember), relay("c", publicMember)
	static, foreign := relay("s", staticRelay), relay("f", foreignRelay)
	for name, test := range map[string]struct {
		known, candidates []Relay
		want              peer.ID
	}{
		"two members suffice":                  {nil, []Relay{a, a, b, c, foreign}, "ab"},
		"a failed member is replaced":          {[]Relay{held(a), failed(b)}, []Relay{a, b, c}, "c"},
		"a non-member is the last resort":      {[]Relay{failed(a), failed(static)}, []Relay{a, foreign}, "f"},
		"a static relay replaces non-members":  {[]Relay{held(static)}, []Relay{foreign}, ""},
		"limited relays leave room":            {[]Relay{held(static), held(foreign)}, []Relay{a, b}, "ab"},
		"a member with limits precedes others": {nil, []Relay{relay("l", limitedMember), foreign}, "l"},
		"one without limits replaces it":       {[]Relay{held(a)}, []Relay{relay("l", limitedMember)}, ""},
		"a reservation is renewed":             {[]Relay{due(a)}, []Relay{a}, "a"},
		"a static relay is retried regardless": {[]Relay{held(a), held(b), due(failed(c)), due(failed(static))}, []Relay{c}, "s"},
	} {
		known := map[peer.ID]Relay{}
		for _, r := range test.known {
			known[r.ID] = r
		}
		ask, wait := planRequests(known, test.candidates, now)
		var asked peer.ID
		for _, r := range ask {
			asked += r.ID
		}
		require.Equal(t, test.want, asked, name)
		require.LessOrEqual(t, wait, time.Second, name)
	}
}

func TestPrivateAddressesAreExchangedOnlyWithinASite(t *testing.T) {
	list := func(texts ...string) []multiaddr.Multiaddr { return addrs.MustParse(texts) }
	const here, elsewhere, private = "/ip4/11.0.0.1/tcp/1", "/ip4/11.0.0.2/tcp/1", "/ip4/192.168.1.2/tcp/1"
	p := newHolePuncher(nil)
	p.public = func() []multiaddr.Multiaddr { return list("/ip4/11.0.0.1/tcp/2") }
	require.Equal(t, list(here, private), p.FilterRemote("near", list(here, private, "/ip4/127.0.0.1/tcp/1")))
	require.Equal(t, list(elsewhere), p.FilterRemote("far", list(elsewhere, private)))
	require.Equal(t, p.public(), p.FilterLocal("far", p.public()))
}
