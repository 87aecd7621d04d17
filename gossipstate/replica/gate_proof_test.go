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
