package replica

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// The start has to change the node's description, and to withdraw a value that was overwritten.
func TestANodeStartsOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, _ := c.admitted(0)
		st := openStore(t, t.TempDir())
		b := c.start(underAuthorities(a.key), withStore(st))
		a.grant(t, b)
		b.reach(a)
		b.set(t, "kept", "of b")
		b.set(t, "overwritten", "of b")
		within(t, time.Minute, "a has the keys", func() bool { return c.equal(a, b) })
		b.kill()
		a.set(t, "overwritten", "of a")
		time.Sleep(10 * time.Minute)

		b = c.start(underAuthorities(a.key), withKey(b.key), withStore(st), func(s *nodeSetup) {
			s.cfg.Description.Name, s.ownFault = "renamed", new(error(syscall.ENOSPC))
		})
		b.reach(a)
		within(t, time.Minute, "b is back", func() bool { return a.member(t, b).Name == "renamed" })
		require.Equal(t, "of b", b.get(t, "kept"))
		require.Equal(t, "of a", b.get(t, "overwritten"))
		write := func() error {
			_, err := b.topic(t).Set(t.Context(), "new", nil, WriteOptions{})
			return err
		}
		require.ErrorIs(t, write(), syscall.ENOSPC)

		b.faults.ownFault.Store(nil)
		within(t, time.Minute, "b takes writes", func() bool { return write() == nil })
		within(t, time.Minute, "both agree", func() bool { return c.equal(a, b) })
	})
}
