package node

import (
	"flag"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

var worldChurn = flag.Int("world-churn", 0, "number of replacements, and of crashes, in TestWorldwideChurn")

// churnInterval is the time between two departures. It covers the detection of a crash, and the new trees.
const churnInterval = 30 * time.Second

// TestWorldwideChurn measures what the nodes that stay send while idle, for each member that stops and is replaced by a new one, and for
// each that loses its network.
//
//	go test ./node -run WorldwideChurn -v -world-churn 5
func TestWorldwideChurn(t *testing.T) {
	t.Parallel()
	if *worldChurn == 0 {
		t.Skip("runs only with -world-churn")
	}
	o, events := worldOptionsFromFlags(), *worldChurn
	staying := o.nodes - 2*events // the machines after these depart
	require.Greater(t, staying, 1, "-world-nodes is too low")
	synctest.Test(t, func(t *testing.T) {
		w := newWorldNetwork(t, o)
		w.startNodes()
		time.Sleep(*worldSettle)

		// rates runs a phase, and returns the bytes a second of the bootstrap peer, and the mean of the other nodes that stay.
		rates := func(phase func()) (first, others float64) {
			w.takeBytes()
			began := time.Now()
			phase()
			bytes, seconds := w.takeBytesByMachine(), time.Since(began).Seconds()
			for machine := 1; machine < staying; machine++ {
				others += float64(bytes[machine])
			}
			return float64(bytes[0]) / seconds, others / float64(staying-1) / seconds
		}
		idle := func(when string) float64 {
			first, others := rates(func() { time.Sleep(time.Minute) })
			t.Logf("idle %s: %.0f B/s for each node, and %.0f B/s for the bootstrap peer", when, others, first)
			return others
		}
		cost := func(what string, idleRate float64, depart func(event int)) {
			_, others := rates(func() {
				for event := range events {
					next := time.After(churnInterval)
					depart(event)
					<-next
				}
			})
			t.Logf("%s: %.0f kB for each node", what, (others-idleRate)*churnInterval.Seconds()/1000)
		}

		cost("a clean replacement", idle("at first"), func(event int) {
			require.NoError(t, w.nodes[staying+event].stop())
			w.startNode(o.nodes+event, w.bootstrap())
		})
		cost("a crash", idle("after the replacements"), func(event int) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.silent[staying+events+event] = true
		})
		idle("after the crashes")
	})
}
