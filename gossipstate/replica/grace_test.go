package replica

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// starve has the table of each node wait for the processor most of the time, until relieve is called.
func starve(nodes ...*node) (relieve func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var others sync.WaitGroup
	for _, n := range nodes {
		others.Go(func() {
			for ctx.Err() == nil && n.do(ctx, func(*loop) { time.Sleep(530 * time.Millisecond) }) == nil {
				time.Sleep(time.Millisecond) // in which it catches up
			}
		})
	}
	return func() { cancel(); others.Wait() }
}

func TestNodesThatAreShortOfProcessorTimeGiveEachOtherTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newCluster(t).ring(6)
		slowest, others := nodes[0], nodes[1:]
		relieve := starve(others...)
		time.Sleep(30 * time.Second)
		slowest.inLoop(t, func(*loop) { time.Sleep(15 * time.Second) })
		relieve()

		time.Sleep(2 * time.Minute)
		for _, n := range others {
			require.Zero(t, n.count(CountTransition, "suspect"), "node %d", n.index)
			grace, err := n.Grace(t.Context())
			require.NoError(t, err)
			require.Zero(t, grace, "node %d", n.index)
		}
		slowest.crash()
		deadEverywhere(t, 8*time.Second, slowest, others...)
	})
}
