package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

// crashKind is a way to fail, with the time in which a network without new members detects it.
type crashKind struct {
	name     string
	trusting bool
	crash    func(*Sim, int)
	limit    time.Duration
}

var crashKinds = []crashKind{
	{"killed in a trusted network", true, (*Sim).Kill, 1500 * time.Millisecond},
	{"killed in an open network", false, (*Sim).Kill, 4 * time.Second},
	{"silent", true, (*Sim).Vanish, 7 * time.Second},
}

// agedNetwork runs the first size nodes until they are past probation. The spare nodes after them have yet to join.
func (k crashKind) agedNetwork(t *testing.T, size, spare int) *sightings {
	cfg := small(*benchSeed, size+spare)
	lan(&cfg)
	cfg.Liveness.Trusting, cfg.Degree = k.trusting, size+spare-1
	w := newWorld(t, cfg)
	w.run(time.Second)
	for node := size; node < size+spare; node++ {
		w.leaveNetwork(node)
	}
	w.run(liveness.Probation + 5*time.Second)
	return w.sighted(upTo(size, size+spare)...)
}

func (k crashKind) requireDetected(s *sightings, victim int) {
	at := s.Now()
	s.ill[victim] = true
	k.crash(s.Sim, victim)
	s.watch(10 * time.Second)
	s.requireDead(victim, at, k.limit, k.limit)
	s.requireNobodyDied()
}

func TestCrashIsDetectedInTimeDuringScaleUp(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for _, k := range crashKinds {
		for _, c := range [][2]int{{3, 0}, {8, 0}, {2, 1}, {3, 1}, {3, 2}, {3, 5}, {4, 1}, {4, 4}, {5, 2}, {7, 1}, {3, 17}} {
			size, added := c[0], c[1]
			t.Run(fmt.Sprintf("%s/%d+%d", k.name, size, added), func(t *testing.T) {
				s := k.agedNetwork(t, size, added)
				for i := range added {
					s.Replace(size + i)
				}
				s.watch(5 * time.Second)
				k.requireDetected(s, 0)
			})
		}
	}
}

// A machine is replaced every 25 s, so that the members disagree about which of them are new.
func TestCrashIsDetectedInTimeDuringRollingReplacement(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for _, k := range crashKinds {
		for size := 3; size <= 8; size++ {
			t.Run(fmt.Sprintf("%s/%d", k.name, size), func(t *testing.T) {
				s := k.agedNetwork(t, size, 1)
				for victim, spare := 0, size; victim < size; victim, spare = victim+1, victim {
					s.Replace(spare)
					s.watch(5 * time.Second)
					k.requireDetected(s, victim)
					s.watch(10 * time.Second)
				}
			})
		}
	}
}
