package liveness

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// crowd returns a table of n members, eight of them directly monitored, all with a recent proof of life.
func crowd(b *testing.B, n int, change ...func(*Config)) (*Table, []*actor) {
	table := newTable(b, change...)
	var watched []*actor
	for i := range n {
		var owner wire.ID
		binary.BigEndian.PutUint32(owner[:], uint32(i)*2654435761)
		a := newActorOf(owner, 1, wire.MaxStrand>>min(i/8, 8))
		if i < 8 {
			watched = append(watched, a)
			table.NeighbourUp(owner, epoch)
		}
		if _, err := table.Digest(a.digest, Arrival{Heard: epoch}, epoch); err != nil {
			b.Fatal(err)
		}
		from := owner
		if i >= 8 {
			from = id(byte(i % 64))
		}
		if outcome, _, err := table.Beat(from, a.beat(), epoch); outcome != Fresh {
			b.Fatal(outcome, err)
		}
	}
	return table, watched
}

// BenchmarkTick measures the common case, a Tick with nothing to do.
func BenchmarkTick(b *testing.B) {
	for _, n := range []int{10, 100, 1000, 10_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			table, _ := crowd(b, n)
			now := epoch.Add(100 * time.Millisecond)
			b.ReportAllocs()
			for b.Loop() {
				table.Tick(now)
			}
		})
	}
}

// A Tick that checks every member, because they are due or one is accused.
func BenchmarkTickLooking(b *testing.B) {
	for _, n := range []int{100, 1000, 10_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			table, _ := crowd(b, n)
			now := epoch.Add(100 * time.Millisecond)
			b.ReportAllocs()
			for b.Loop() {
				table.timersStale = true
				table.Tick(now)
			}
		})
	}
}

// A Tick among long-silent members that other nodes monitor: the worst case after a partition of half the network.
func BenchmarkTickStale(b *testing.B) {
	table, _ := crowd(b, 10_000)
	self := newActor('m', 1)
	if _, err := table.Digest(self.digest, Arrival{Heard: epoch}, epoch); err != nil {
		b.Fatal(err)
	}
	now := epoch.Add(100 * time.Millisecond)
	for _, m := range table.order {
		m.silentSince = now.Add(-4 * table.period)
		m.arrivals = nil
	}
	b.ReportAllocs()
	for b.Loop() {
		table.timersStale = true
		table.Tick(now)
	}
}

// BenchmarkAccuses applies and then withdraws a list of 64 accusations that cite the newest beats.
func BenchmarkAccuses(b *testing.B) {
	table, _ := crowd(b, 1000)
	var list []Accusation
	for _, m := range table.order[100 : 100+MaxAccusations] {
		list = append(list, Accusation{Owner: m.owner, Last: m.proof(), Preimage: m.verifier.preimage})
	}
	by := table.order[0].owner
	b.ReportAllocs()
	for b.Loop() {
		table.Accuses(by, list, epoch)
		table.Accuses(by, nil, epoch)
	}
}

func BenchmarkRelayTo(b *testing.B) {
	table, watched := crowd(b, 10_000)
	now := epoch
	b.ReportAllocs()
	for b.Loop() {
		now = now.Add(interval)
		for _, a := range watched {
			table.relayTo(a.id(), now)
		}
	}
}

// One beat from a neighbour: lookup by anchor name, verification and recording.
func BenchmarkBeat(b *testing.B) {
	for _, n := range []int{10, 1000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			table, watched := crowd(b, n)
			a, now := watched[0], epoch
			var beats []wire.Beat
			b.ReportAllocs()
			for b.Loop() {
				if len(beats) == 0 {
					b.StopTimer()
					a.anchor(wire.MaxStrand)
					if _, err := table.Digest(a.digest, Arrival{Heard: now}, now); err != nil {
						b.Fatal(err)
					}
					beats = a.allBeats()
					b.StartTimer()
				}
				now = now.Add(10 * time.Millisecond)
				if outcome, _, _ := table.Beat(a.id(), beats[0], now); outcome != Fresh {
					b.Fatal(outcome)
				}
				beats = beats[1:]
			}
		})
	}
}

func BenchmarkMembers(b *testing.B) {
	table, _ := crowd(b, 1000)
	b.ReportAllocs()
	for b.Loop() {
		table.Members(epoch)
	}
}
