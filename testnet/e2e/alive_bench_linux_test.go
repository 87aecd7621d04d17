package e2e

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet"
)

// These benchmarks time how soon 32 processes agree on the status of one of them.
// docs/internals/testing.md says how to run these benchmarks.

const aliveNodes = 32

// healthy is how long a node's failure detection stays slowed after a slow start or its own silence: its local health
// score recovers in three steps of 10 s.
const healthy = 30 * time.Second

// victim returns a different node for each round. It never returns the first node, through which all others joined.
func victim(round int) string { return fmt.Sprintf("n%d", 2+round%(aliveNodes-1)) }

// BenchmarkCrash measures the time from kill -9 of a process on loopback until each other node declares it dead.
func BenchmarkCrash(b *testing.B) {
	o := real(b)
	o.Deadline = 3 * time.Minute
	n := upWith(b, o, aliveNodes)
	var dead []time.Duration
	for round := 0; b.Loop(); round++ {
		name := victim(round)
		killed := n.signal(name, syscall.SIGKILL)
		seen := n.everywhere(n.within(soon), n.names(name), name, "dead", has("dead", killed))
		dead = append(dead, seen.delays("dead", killed)...)
		_, err := testnet.Restart(b.Context(), n.o, name)
		require.NoError(b, err)
		n.agree(n.within(soon))
	}
	report(b, "dead", dead)
}

// BenchmarkSilence measures the time from dropping all packets of a host until each other node suspects it, and until
// each declares it dead.
func BenchmarkSilence(b *testing.B) {
	n := upLAN(b, aliveNodes)
	var suspect, dead []time.Duration
	for round := 0; b.Loop(); round++ {
		<-time.After(healthy)
		name := victim(round)
		host := slices.Index(n.names(), name)
		silent := time.Now()
		require.NoError(b, n.lab.Silence(host))
		seen := n.everywhere(n.within(soon), n.names(name), name, "dead", has("dead", silent))
		suspect = append(suspect, seen.delays("suspect", silent)...)
		dead = append(dead, seen.delays("dead", silent)...)
		require.NoError(b, n.lab.Restore(host))
		n.agree(n.within(soon))
	}
	report(b, "suspect", suspect)
	report(b, "dead", dead)
}

// BenchmarkFreeze stops a process for some seconds. It measures how many nodes declare it dead, how soon each sees it
// alive after it resumes, and how many members it then suspects itself.
func BenchmarkFreeze(b *testing.B) {
	for _, d := range []time.Duration{4 * time.Second, 10 * time.Second} {
		b.Run(d.String(), func(b *testing.B) {
			o := real(b)
			o.Deadline = 3 * time.Minute
			n := upWith(b, o, aliveNodes)
			<-time.After(healthy)
			var back []time.Duration
			var round, dead, accused int
			for ; b.Loop(); round++ {
				name := victim(round)
				froze, woke := n.freeze(name, d)
				seen := n.wakes(n.names(name), name, woke)
				dead += len(seen.delays("dead", froze))
				back = append(back, seen.delays("alive", woke)...)
				accused += len(n.tellsOfOthers(n.within(soon), name).delays("suspect", froze))
				n.agree(n.within(soon))
			}
			report(b, "alive", back)
			b.ReportMetric(float64(dead)/float64(round), "saw-it-dead")
			b.ReportMetric(float64(accused), "accused-by-it")
		})
	}
}
