package node

import (
	"flag"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

var steadySpan = flag.Duration("steady", 0, "time for which each cell of TestSteadyFeedBesideGossipsub measures delays")

// steadySamples is the least number of delays in a cell. A short run would not show that a link is too slow for gossipsub too.
const steadySamples = 300

// steadyColumns are the servers and receivers of a row. The first is the one to match.
var steadyColumns = []struct{ name, server, receiver string }{
	{"gossipsub", plain, plain},
	{"plain", byNode, plain},
	{"follower", byNode, follower},
	{"reader", byNode, readingNode},
	{"member", byNode, memberNode},
	{"embedded", byReplica, plain},
}

// TestSteadyFeedBesideGossipsub is a benchmark in virtual time. It prints a row for each load and each link that can carry its values.
// A cell has the median and the p99 of the delay in ms, and the number of lost changes. It is marked with ! if it loses more changes
// than gossipsub, or if gossipsub loses none and its median is above both 60 ms and 1.5 times that of gossipsub. -run selects cells:
//
//	go -C node test -run SteadyFeedBesideGossipsub -steady 3s -timeout 1h
//	go -C node test -run 'SteadyFeedBesideGossipsub/rate=100,bytes=16,/(gossipsub|plain)' -steady 3s
func TestSteadyFeedBesideGossipsub(t *testing.T) {
	if *steadySpan == 0 {
		t.Skip("this is a benchmark: set -steady")
	}
	fmt.Print("| changes a second | bytes | topics | kbit/s |")
	for _, column := range steadyColumns {
		fmt.Printf(" %s |", column.name)
	}
	fmt.Println("\n|---|---|---|---|---|---|---|---|---|---|")
	for _, load := range steadyLoads() {
		for _, kbits := range []int{256, 2000, 100_000} {
			if load.perSecond*load.bytes*8 >= kbits*1000 {
				continue
			}
			name := fmt.Sprintf("rate=%d,bytes=%d,topics=%d,kbits=%d", load.perSecond, load.bytes, load.topics, kbits)
			t.Run(name, func(t *testing.T) { printSteadyRow(t, load, kbits) })
		}
	}
}

func steadyLoads() (all []steadyLoad) {
	for _, perSecond := range []int{1, 30, 100, 200, 1000} {
		for _, bytes := range []int{16, 200, 1000, 4000, 30_000} {
			all = append(all, steadyLoad{perSecond, bytes, 1}, steadyLoad{perSecond, bytes, 16})
		}
	}
	return all
}

func printSteadyRow(t *testing.T, load steadyLoad, kbits int) {
	row := fmt.Sprintf("| %d | %d | %d | %d |", load.perSecond, load.bytes, load.topics, kbits)
	var gossipsub *steadyReceiver
	for _, column := range steadyColumns {
		var r *steadyReceiver
		if column.receiver != readingNode || load.topics == 1 {
			t.Run(column.name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := startSteadyFeed(t, column.server, load)
					r = f.addReceiver(column.receiver, kbits)
					f.write(max(*steadySpan, steadySamples*time.Second/time.Duration(load.perSecond)))
				})
			})
		}
		if column.server == plain {
			gossipsub = r
		}
		row += " " + r.cellBeside(gossipsub) + " |"
	}
	fmt.Println(row)
}

// cellBeside describes r. Either may be nil, if it was not measured.
func (r *steadyReceiver) cellBeside(gossipsub *steadyReceiver) string {
	if r == nil {
		return "-"
	}
	cell := fmt.Sprintf("%d, %d", r.median.Milliseconds(), r.p99.Milliseconds())
	if r.lost > 0 {
		cell += fmt.Sprintf(", %d lost", r.lost)
	}
	if gossipsub != nil && r.isWorseThan(gossipsub) {
		cell += " !"
	}
	return cell
}

func (r *steadyReceiver) isWorseThan(gossipsub *steadyReceiver) bool {
	if r.lost > gossipsub.lost {
		return true
	}
	if gossipsub.lost > 0 { // its delay omits the changes that it has dropped
		return false
	}
	return r.median > max(60*time.Millisecond, gossipsub.median*3/2)
}
