package policy

import (
	"math/rand/v2"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// fixture is a node with peers. Owner n has lived for n seconds, and is established unless it is in isNew.
type fixture struct {
	View
	rng   *rand.Rand
	isNew map[wire.ID]bool
}

func ownerN(n int) wire.ID { return wire.ID{byte(n), byte(n >> 8)} }

// newFixture connects the owners 1 to peers.
func newFixture(peers int) *fixture {
	f := &fixture{rng: rand.New(rand.NewPCG(1, 2)), isNew: map[wire.ID]bool{}}
	f.Now = time.Unix(1_700_000_000, 0)
	f.Lived = func(id wire.ID) time.Duration { return time.Duration(id[0]) * time.Second }
	f.Established = func(id wire.ID) bool { return !f.isNew[id] }
	for n := peers; n >= 1; n-- {
		p := NewPeer(ownerN(n))
		p.TakesSyncs, p.TakesBeats = true, true
		f.Peers.Add(p)
	}
	return f
}

func (f *fixture) peer(n int) *Peer { return f.Peers.Get(ownerN(n)) }

// advance moves the clock. Beats keep arriving from all neighbours.
func (f *fixture) advance(d time.Duration) {
	f.Now = f.Now.Add(d)
	for _, p := range f.Peers {
		if p.Stream != nil {
			p.Stream.Heard = f.Now
		}
	}
}

// beat gives each of peers a beat stream whose hello has arrived.
func (f *fixture) beat(outbound bool, peers ...*Peer) {
	for _, p := range peers {
		p.StartBeats(&BeatStream{}, outbound, time.Second, f.Now)
		p.Stream.Greeted = true
	}
}
