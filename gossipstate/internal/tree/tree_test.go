package tree

import (
	"container/heap"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/load"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/testnet/puretest"
)

func TestPure(t *testing.T) { puretest.Check(t, ".") }

// member is a node whose copies are only version numbers.
type member struct {
	*Tree
	id     wire.ID
	peers  []wire.ID
	held   map[wire.ID]wire.Version
	frozen bool
	timer  time.Time
}

// event is the arrival of a frame, or a timer if it has none.
type event struct {
	at       time.Time
	from, to *member
	frame    *wire.PushFrame
}

type events []event

func (e events) Len() int           { return len(e) }
func (e events) Less(i, j int) bool { return e[i].at.Before(e[j].at) }
func (e events) Swap(i, j int)      { e[i], e[j] = e[j], e[i] }
func (e *events) Push(x any)        { *e = append(*e, x.(event)) }

func (e *events) Pop() any {
	last := (*e)[len(*e)-1]
	*e = (*e)[:len(*e)-1]
	return last
}

// network has links of 1 to 2 ms.
type network struct {
	members []*member
	queue   events
	now     time.Time
	updates int // received
}

func numberOf(id wire.ID) int { return int(binary.BigEndian.Uint32(id[:])) }

func newNetwork(size int) *network {
	n := &network{now: time.Unix(1_700_000_000, 0)}
	for i := range size {
		m := &member{held: map[wire.ID]wire.Version{}}
		binary.BigEndian.PutUint32(m.id[:], uint32(i))
		m.Tree = New(Node{
			Topic: "main", Load: &load.Meter{},
			Peers:    func() []wire.ID { return m.peers },
			Held:     func(owner wire.ID) wire.Version { return m.held[owner] },
			Writable: func(wire.ID) bool { return true },
			Update: func(owner wire.ID, after wire.Version, _ wire.ID) (wire.Update, bool) {
				d := wire.Digest{Owner: owner, Generation: 1, Version: m.held[owner]}
				return wire.Update{Digest: d, Previous: after, Entries: make([]wire.Entry, 1)}, d.Version > after
			},
		})
		n.members = append(n.members, m)
	}
	return n
}

func (n *network) connect(i, j int) {
	if a, b := n.members[i], n.members[j]; a != b && !slices.Contains(a.peers, b.id) {
		a.peers, b.peers = append(a.peers, b.id), append(b.peers, a.id)
	}
}

// newOverlay returns a network that consists of three random rings.
func newOverlay(size int) *network {
	n, rng := newNetwork(size), rand.New(rand.NewPCG(1, 2))
	for range 3 {
		ring := rng.Perm(size)
		for i := range ring {
			n.connect(ring[i], ring[(i+1)%size])
		}
	}
	return n
}

func (n *network) flush(m *member) {
	for _, f := range m.Frames(n.now) {
		latency := time.Millisecond + time.Duration((numberOf(m.id)^numberOf(f.To))%1000)*time.Microsecond
		heap.Push(&n.queue, event{n.now.Add(latency), m, n.members[numberOf(f.To)], &f.PushFrame})
	}
	if next := m.Next(); !next.IsZero() && !next.Equal(m.timer) {
		m.timer = next
		heap.Push(&n.queue, event{at: next, to: m})
	}
}

func (n *network) run(d time.Duration) {
	end := n.now.Add(d)
	for len(n.queue) > 0 && n.queue[0].at.Before(end) {
		e := heap.Pop(&n.queue).(event)
		if n.now = e.at; e.to.frozen {
			continue
		}
		if e.frame != nil {
			for _, u := range e.frame.Updates {
				if held := e.to.held[u.Digest.Owner]; u.Previous <= held {
					e.to.held[u.Digest.Owner] = max(held, u.Digest.Version)
				}
				n.updates++
			}
			e.to.Receive(e.from.id, e.frame, n.now)
		}
		n.flush(e.to)
	}
	n.now = end
}

// write makes member i change, and runs the network for d.
func (n *network) write(i int, d time.Duration) {
	m := n.members[i]
	m.held[m.id]++
	m.Offer(&wire.Digest{Owner: m.id, Generation: 1, Version: m.held[m.id]}, m.held[m.id]-1, n.now)
	n.flush(m)
	n.run(d)
}

// behind counts the running members that lack a version of member i.
func (n *network) behind(i int, version wire.Version) (count int) {
	for _, m := range n.members {
		if !m.frozen && m.held[n.members[i].id] < version {
			count++
		}
	}
	return count
}

func TestTenThousandMembersGetEachChangeOnce(t *testing.T) {
	const size = 10_000
	n := newOverlay(size)
	n.write(0, 30*time.Millisecond)
	require.Zero(t, n.behind(0, 1))
	n.updates = 0
	n.write(0, 20*time.Millisecond)
	require.Zero(t, n.behind(0, 2))
	n.run(time.Second)
	require.Equal(t, size-1, n.updates)
	require.Empty(t, n.queue, "nothing is sent or scheduled without changes")
}

func TestChangesGoAroundFrozenMembers(t *testing.T) {
	n := newOverlay(200)
	n.write(0, time.Second)
	for _, child := range n.members[0].peers[:3] {
		n.members[numberOf(child)].frozen = true
	}
	for range 6 {
		n.write(0, 50*time.Millisecond)
	}
	require.Zero(t, n.behind(0, 2), "after 300 ms")
	n.run(time.Second)
	n.updates = 0
	n.write(0, 50*time.Millisecond)
	require.Zero(t, n.behind(0, 8))
	require.Equal(t, 196, n.updates, "it is a tree again")

	for _, m := range n.members {
		m.routes[n.members[0].id.Short()].forwarded = floodEvery - 1
	}
	n.run(pruneTakes)
	n.write(0, time.Second)
	n.updates = 0
	n.write(0, 12*time.Millisecond)
	require.Zero(t, n.behind(0, 10), "a flood has shortened the paths")
	require.Equal(t, 196, n.updates)
}

func TestAHubHasABoundedNumberOfChildren(t *testing.T) {
	n := newNetwork(41)
	for leaf := 1; leaf <= 40; leaf++ {
		n.connect(0, leaf)
	}
	for range 100 {
		n.write(0, 50*time.Millisecond)
	}
	require.Len(t, n.members[0].routes[n.members[0].id.Short()].children, MaxChildren)
	require.Zero(t, n.behind(0, 50), "the other leaves get what they ask for")
}

func TestALinkThatIsNotAcknowledgedKeepsOneRecordForEachOwner(t *testing.T) {
	n := newNetwork(3)
	n.connect(0, 1)
	n.connect(0, 2)
	n.members[1].frozen = true
	for version := range wire.Version(100) {
		n.write(0, 10*time.Millisecond)
		require.Zero(t, n.behind(0, version+1), "the other link is not delayed")
	}
	require.Len(t, n.members[0].link(n.members[1].id).unsent, 1)
}

func TestAnnouncementsOfUnknownOwnersAreBounded(t *testing.T) {
	n := newNetwork(2)
	n.connect(0, 1)
	m, rng := n.members[0], rand.New(rand.NewPCG(1, 2))
	m.node.Writable = func(wire.ID) bool { return false }
	for range 5 {
		f := &wire.PushFrame{}
		for range wire.MaxFrameItems {
			v := wire.PushVersion{Owner: wire.ShortID(rng.Uint64()), Version: 1}
			f.Haves, f.Grafts = append(f.Haves, v), append(f.Grafts, v)
		}
		m.Receive(n.members[1].id, f, n.now)
		require.LessOrEqual(t, len(m.missing), wire.MaxFrameItems)
		n.flush(m)
		n.run(2 * GraftAfter)
	}
	require.Len(t, m.links[0].grafts, wire.MaxFrameItems)
	require.Empty(t, m.routes)
}

func TestLateAcknowledgementsShowFullLinksUnlessTheNodeIsShortOfCPU(t *testing.T) {
	for _, lag := range []time.Duration{0, load.SaturatedLag} {
		n := newNetwork(3)
		n.connect(0, 1)
		n.connect(0, 2)
		for range askEvery {
			n.write(0, 10*time.Millisecond)
		}
		n.write(0, 0)
		m, late := n.members[0], n.now.Add(2*fullAfter)
		m.node.Load.Queued(lag, late)
		for _, l := range m.links {
			m.Receive(l.peer, &wire.PushFrame{Ack: l.asked}, late)
		}
		require.Equal(t, lag == 0, m.node.Load.Grace() > 0, "lag %v", lag)
	}
}
