package replica

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/stretchr/testify/require"
)

func TestCloseAnnouncesTheDeparture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		nodes := c.ring(4)
		leaver, down, others := nodes[0], nodes[1], nodes[2:]
		down.crash()
		leaver.set(t, "color", "teal")
		start := time.Now()
		require.NoError(t, leaver.Close())
		require.LessOrEqual(t, time.Since(start), closeLeaveTimeout)
		leaver.crash() // nothing that is still on its way arrives
		time.Sleep(30 * time.Second)
		for _, n := range others {
			require.Equal(t, "left", n.status(t, leaver))
			require.Equal(t, "teal", n.get(t, "color"))
		}
	})
}

func TestCloseAfterLeaveDoesNotWaitAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		n, hung := c.start(), c.raw()
		hung.hang(n.Replica)
		c.dial(n.host, hung.host)
		within(t, time.Second, "the peer is identified", func() bool { return n.syncPeers(t) == 1 })
		require.Error(t, n.Leave(t.Context()))
		start := time.Now()
		require.NoError(t, n.Close())
		require.Zero(t, time.Since(start))
	})
}

func TestCallsNameTheFailureOfRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		h, _ := newCluster(t).newHost(newKey(t))
		defer h.Close()
		ps, err := pubsub.NewGossipSub(ctx, h, pubsub.WithSubscriptionFilter(pubsub.NewAllowlistSubscriptionFilter("blocks")))
		require.NoError(t, err)
		f, err := Subscribe(h, ps, DefaultConfig("test"))
		require.NoError(t, err)
		r, err := New(h, ps, DefaultConfig("test"))
		require.NoError(t, err)
		require.NoError(t, r.Err())
		go f.Run(ctx)
		synctest.Wait() // two replicas cannot use one topic at a time
		go r.Run(ctx)
		topic, err := r.Topic("main")
		require.NoError(t, err)
		_, setErr := topic.Set(ctx, "color", nil, WriteOptions{})
		_, getErr := topic.Get(ctx, "color", "")
		for _, err := range []error{
			f.AwaitSync(ctx), r.AwaitSync(ctx), r.Err(), setErr, getErr, lastError(topic.Watch(ctx, "")),
			lastError(r.WatchMembers(ctx)), lastError(r.FollowMembers(ctx)),
		} {
			require.ErrorIs(t, err, ErrStopped)
			require.ErrorContains(t, err, "subscription filter")
		}
		require.NoError(t, errors.Join(f.Close(), r.Close()))
	})
}

// A node cancels its replica with the error of the component that has failed.
func TestAWatchNamesTheCauseThatEndedRun(t *testing.T) {
	for _, cause := range []error{nil, errors.New("the disk is gone")} {
		synctest.Test(t, func(t *testing.T) {
			app := newCluster(t).app()
			r, err := New(app.host, app.pubsub, DefaultConfig("test"))
			require.NoError(t, err)
			defer r.Close()
			ctx, cancel := context.WithCancelCause(t.Context())
			go r.Run(ctx)
			time.AfterFunc(time.Minute, func() { cancel(cause) })
			topic, err := r.Topic("main")
			require.NoError(t, err)
			if err := lastError(topic.Watch(t.Context(), "")); cause == nil {
				require.Equal(t, ErrStopped, err)
			} else {
				require.ErrorIs(t, err, ErrStopped)
				require.ErrorIs(t, err, cause)
			}
		})
	}
}
