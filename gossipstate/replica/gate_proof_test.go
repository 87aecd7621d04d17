package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestMemberThatHasForgottenItsAuthorityGetsNothing(t *testing.T) {
	for name, options := range map[string][]nodeOption{"node": nil, "guest": {asGuest()}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, key := newCluster(t), newKey(t)
				authority := c.start(append(options, withKey(key), underAuthorities(key))...)
				authority.awaitReady(t)
				member := c.start(underAuthorities(key))
				authority.grant(t, member)
				member.reach(authority)
				requireRumor(t, authority, member)

				member.kill() // its connection stays open at the authority
				forgetful := c.start(withKey(member.key))
				forgetful.reach(authority)
				for range 30 {
					authority.set(t, "rumor", time.Now().String())
					time.Sleep(time.Second)
				}
				require.Empty(t, forgetful.get(t, "rumor"))
				require.Zero(t, forgetful.count(CountApplied, "rumor"))
				require.NotContains(t, forgetful.topicPeers("main"), authority.host.ID())
				list, err := forgetful.Access(t.Context())
				require.NoError(t, err)
				require.True(t, list.Refused)

				forgetful.kill()
				cured := c.start(withKey(member.key), underAuthorities(key))
				cured.reach(authority)
				requireRumor(t, authority, cured)
			})
		})
	}
}

func TestConnectionCarriesStateOnlyToAGateOrAPureClient(t *testing.T) {
	const sync, dialback = "/p2pnode/test/sync/1.0.0", "/p2pnode/test/dialback/1.0.0"
	starting := identity{known: true, isNode: true}
	for name, c := range map[string]struct {
		state          exchangeState
		sync, dialback bool
	}{
		"not identified yet":       {exchangeState{}, false, false},
		"has requested the list":   {exchangeState{requests: 1}, true, true},
		"announces a gate":         {exchangeState{identity: identity{known: true, hasGate: true, servesState: true}}, true, true},
		"serves state without":     {exchangeState{identity: identity{known: true, servesState: true}}, false, false},
		"JavaScript client":        {exchangeState{identity: identity{known: true}}, true, true},
		"netcheck, or starting":    {exchangeState{identity: starting}, false, true},
		"started, and a lost push": {exchangeState{identity: starting, requests: 1}, true, true},
	} {
		require.Equal(t, []bool{c.sync, c.dialback}, []bool{c.state.mayCarry(sync), c.state.mayCarry(dialback)}, name)
	}
}
