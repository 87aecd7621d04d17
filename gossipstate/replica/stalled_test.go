package replica

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// unreadPipe blocks all writes until it is closed.
type unreadPipe chan struct{}

func (p unreadPipe) Write(line []byte) (int, error) {
	<-p
	return len(line), nil
}

func TestLoggerThatBlocksStopsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, pipe := newCluster(t), make(unreadPipe)
		defer close(pipe)
		log := slog.New(slog.NewTextHandler(pipe, &slog.HandlerOptions{Level: slog.LevelDebug}))
		a, b := c.start(), c.start(withConfig(func(cfg *Config) { cfg.Logger = log }))
		c.connect(a, b) // the loop logs each new member
		a.set(t, "color", "teal")
		b.set(t, "size", "large")
		within(t, 5*time.Second, "both have both keys", func() bool { return c.equal(a, b) })
		require.NoError(t, b.Close())
	})
}

func TestLoopIsStuckOnlyWhileItsDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t).start(withStore(openStore(t, t.TempDir())))
		time.Sleep(2 * diskPatience)
		require.NoError(t, n.Stuck(), "an idle node")
		n.slowDisk(t, 2*diskPatience)
		slow, hung := make(chan error, 1), make(chan error, 1)
		time.AfterFunc(diskPatience/2, func() { slow <- n.Stuck() })
		time.AfterFunc(diskPatience*3/2, func() { hung <- n.Stuck() })
		n.set(t, "color", "teal")
		require.NoError(t, <-slow)
		require.ErrorContains(t, <-hung, "blocked for 4")
		n.slowDisk(t, 0)
		within(t, time.Second, "the loop runs again", func() bool { return n.Stuck() == nil })
	})
}
