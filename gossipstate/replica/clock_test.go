package replica

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSteppedClockDeletesNothingUntilNeighboursConfirmIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		n := c.start(withConfig(func(c *Config) { c.KeepAfter = time.Second }))
		gone := c.spokes(n, 2, withConfig(func(c *Config) { c.Keep = false }))[0]
		gone.setFor(t, "adopted", "v", 20*time.Second)
		expires := n.setFor(t, "own", "v", 20*time.Second).Value.Expires
		require.NoError(t, gone.Leave(t.Context()))
		gone.kill()
		time.Sleep(time.Until(expires) - time.Second)
		own := ListOptions{Owner: n.host.ID()}
		require.Equal(t, []string{"adopted", "own"}, n.listKeys(t, own))

		n.clock.mu.Lock()
		n.clock.start = n.clock.start.Add(30 * 24 * time.Hour) // the wall clock gains that much on the uptime
		n.clock.mu.Unlock()
		time.Sleep(time.Second)
		n.setFor(t, "after-the-step", "v", time.Second)
		time.Sleep(10 * time.Second)
		require.Equal(t, []string{"adopted", "own"}, n.listKeys(t, own))
		within(t, 20*time.Second, "the keys expire", func() bool { return len(n.listKeys(t, own)) == 0 })
	})
}

func (n *node) setClockAhead(ahead time.Duration) {
	n.clock.mu.Lock()
	defer n.clock.mu.Unlock()
	n.clock.ahead = ahead
}

// requireExpiryOnTime checks that subscriber shows a key of writer while it lives, and hides it without a tombstone.
func requireExpiryOnTime(t *testing.T, writer, subscriber *node, ahead time.Duration) {
	const ttl = 3 * time.Minute
	writer.setFor(t, "quote", "3", ttl)
	subscriber.setClockAhead(ahead)
	subscriber.reach(writer)
	subscriber.comesToBe(ContactCurrent)
	require.Equal(t, "3", subscriber.get(t, "quote"))
	writer.crash()
	time.Sleep(ttl - time.Minute)
	require.Equal(t, "3", subscriber.get(t, "quote"))
	within(t, 3*time.Minute, "the key expires", func() bool { return subscriber.get(t, "quote") == "" })
}

func TestSubscribersTakeTheTimeFromTheirMember(t *testing.T) {
	for _, ahead := range []time.Duration{2 * time.Hour, -2 * time.Hour} {
		t.Run(fmt.Sprint("open/follower/", ahead), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				requireExpiryOnTime(t, c.start(), c.start(asFollower()), ahead)
			})
		})
		t.Run(fmt.Sprint("private/follower/", ahead), func(t *testing.T) {
			onFeed(t, 0, func(t *testing.T, f *feedNet) {
				follower := f.start(asFollower(), underAuthorities(f.authority.key))
				f.authority.grant(t, follower)
				requireExpiryOnTime(t, f.authority, follower, ahead)
			})
		})
		for kind, options := range map[string][]nodeOption{"node": nil, "follower": {asFollower()}} {
			t.Run(fmt.Sprint("feed/", kind, "/", ahead), func(t *testing.T) {
				onFeed(t, 0, func(t *testing.T, f *feedNet) {
					reader := f.start(append(options, underAuthorities(f.authority.key))...)
					requireExpiryOnTime(t, f.authority, reader, ahead)
				})
			})
		}
	}
}
