package live_test

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/broadcast"
	"github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/gossipstate/internal/layer/layertest"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

var (
	lossEvents = flag.Int("events", 500, "events in TestPacketLossLosesNoEvent")
	lossNodes  = flag.Int("nodes", 3, "nodes in TestPacketLossLosesNoEvent")
	lossRate   = flag.Int("rate", 100, "events a second in TestPacketLossLosesNoEvent")
)

func TestAnEventArrivesAsSoonAsAPlainWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := layertest.New(t, 2)
		a, b := start(t, c.Nodes[0]), start(t, c.Nodes[1])
		var writes, events []time.Duration
		for i := range 5 {
			time.Sleep(10 * time.Second)
			key, began := fmt.Sprint(i), time.Now()
			_, err := c.Nodes[0].Main.Set(t.Context(), key, nil, replica.WriteOptions{})
			require.NoError(t, err)
			for e, err := range c.Nodes[1].Main.Watch(t.Context(), key) {
				if require.NoError(t, err); e.Kind == replica.Put {
					break
				}
			}
			writes = append(writes, time.Since(began))

			time.Sleep(10 * time.Second)
			present, err := b.Present(t.Context())
			require.NoError(t, err)
			began = time.Now()
			send(t, a, broadcast.Causal, nil)
			take(t, b, live.SubscribeOptions{After: &present}, 1)
			events = append(events, time.Since(began))
		}
		slices.Sort(writes)
		slices.Sort(events)
		t.Logf("writes %v, events %v", writes, events)
		require.LessOrEqual(t, events[2], writes[2]+time.Millisecond)
	})
}

func TestPacketLossLosesNoEvent(t *testing.T) {
	events := *lossEvents
	if testing.Short() {
		events /= 5
	}
	synctest.Test(t, func(t *testing.T) {
		c := layertest.New(t, *lossNodes)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		var subscribers sync.WaitGroup
		defer subscribers.Wait()
		defer cancel()
		delays := make([][]time.Duration, len(c.Nodes)-1)
		for i, n := range c.Nodes[1:] {
			b := start(t, n)
			subscribers.Go(func() {
				for d, err := range b.Subscribe(ctx, live.SubscribeOptions{}) {
					if err != nil || d.Event == nil || d.At.Seq != uint64(len(delays[i])+1) {
						t.Errorf("after %d events: position %d, gap %v, error %v", len(delays[i]), d.At.Seq, d.Gap, err)
						return
					}
					if delays[i] = append(delays[i], time.Since(d.Event.Time)); len(delays[i]) == events {
						return
					}
				}
			})
		}
		author := start(t, c.Nodes[0])
		time.Sleep(5 * time.Second) // lets the gossipsub mesh form
		c.Lose(20)
		began, tick := time.Now(), time.Tick(time.Second/time.Duration(*lossRate))
		for range events {
			<-tick
			send(t, author, broadcast.FIFO, make([]byte, 100))
		}
		took := time.Since(began)
		subscribers.Wait()
		c.Lose(0)
		all := slices.Sorted(slices.Values(slices.Concat(delays...)))
		require.Equal(t, events*len(delays), len(all))
		t.Logf("%d events in %s; delay: median %s, 99 %% %s, most %s", events, took, all[len(all)/2], all[len(all)*99/100], all[len(all)-1])
	})
}
