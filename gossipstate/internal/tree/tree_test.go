package tree

import (
	"cmp"
	"container/heap"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/load"
	"github.com/p2pnode/p2pnode/gossipstate/internal/tree/flow"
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
	tamper func(*wire.PushFrame) // changes the frames that it sends
	handed []wire.Version        // to its subscribers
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
	quiet   bool
	limited bool
	via     wire.ShortID // if not 0, all writes borrow this tree
}

func numberOf(id wire.ID) int { return int(binary.BigEndian.Uint32(id[:])) }

func newNetwork(size int) *network {
	n := &network{now: time.Unix(1_700_000_000, 0)}
	for i := range size {
		m := &member{held: map[wire.ID]wire.Version{}}
		binary.BigEndian.PutUint32(m.id[:], uint32(i))
		m.id[7] = 1 // a short ID of 0 names no tree
		m.Tree = New(Node{
			Topic: "main", Load: &load.Meter{},
			Peers:    func() []wire.ID { return m.peers },
			Exceeds:  func(*wire.Digest, wire.ID) bool { return false },
			Writable: func(wire.ID) bool { return true },
			Limited:  func(wire.ID) bool { return n.limited },
			Busy:     func(time.Time) bool { return !n.quiet },
			Update: func(owner wire.ID, after wire.Version) (wire.Update, bool) {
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
		if m.tamper != nil {
			m.tamper(&f.PushFrame)
		}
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
			e.to.Receive(e.from.id, e.frame, n.now)
			for _, message := range e.frame.Messages {
				n.updates++
				e.to.take(message, e.from.id, n.now)
			}
		}
		n.flush(e.to)
	}
	n.now = end
}

// messageOf returns a message whose data is its owner, and whose sequence number is its version.
func messageOf(owner wire.ID, version wire.Version) *wire.PushMessage {
	m := &wire.PushMessage{Data: owner[:]}
	binary.BigEndian.PutUint64(m.Seqno[:], uint64(version))
	return m
}

func updateOf(m *wire.PushMessage) *wire.Update {
	version := wire.Version(binary.BigEndian.Uint64(m.Seqno[:]))
	return &wire.Update{Digest: wire.Digest{Owner: wire.ID(m.Data), Generation: 1, Version: version}, Previous: version - 1}
}

func (m *member) take(message *wire.PushMessage, from wire.ID, now time.Time) {
	u := updateOf(message)
	owner := u.Digest.Owner
	if _, pushed := m.Seen(&u.Digest); pushed {
		m.Redundant(from, owner.Short(), message, now)
		return
	}
	a := Arrival{Own: owner == m.id, Pushed: true, Via: message.Via, Held: m.held[owner]}
	m.Take(Message{Owner: owner, From: from, Signed: message}, u, a, now)
	for _, ready := range m.Ready() {
		version := updateOf(ready.Signed).Digest.Version
		m.held[ready.Owner], m.handed = version, append(m.handed, version)
	}
}

// versions returns 1 to last.
func versions(last wire.Version) (all []wire.Version) {
	for v := range last {
		all = append(all, v+1)
	}
	return all
}

// settle makes member 0 write until all trials have ended, and resets the count of updates.
func (n *network) settle() {
	for range 3 * trialMessages {
		n.write(0, 50*time.Millisecond)
	}
	n.updates = 0
}

// write makes member i change, and runs the network for d.
func (n *network) write(i int, d time.Duration) {
	m := n.members[i]
	message := messageOf(m.id, m.held[m.id]+1)
	message.Via = cmp.Or(n.via, m.Via(m.id, n.now))
	m.take(message, m.id, n.now)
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
	n.settle()
	n.write(0, 50*time.Millisecond)
	require.Zero(t, n.behind(0, 32))
	require.Equal(t, 196, n.updates, "it is a tree again")

	n.run(pruneTakes)
	for _, m := range n.members {
		m.routes[n.members[0].id.Short()].pushes = floodEvery
	}
	n.settle()
	n.write(0, 12*time.Millisecond)
	require.Zero(t, n.behind(0, 57), "a flood has shortened the paths")
	require.Equal(t, 196, n.updates)
}

func TestEveryLeafOfAHubGetsALoneMessageWhileItIsKept(t *testing.T) {
	n := newNetwork(300)
	for leaf := 1; leaf < 300; leaf++ {
		n.connect(0, leaf)
	}
	n.write(0, KeepFor)
	require.Zero(t, n.behind(0, 1))
	n.write(0, 3*time.Millisecond)
	require.Zero(t, n.behind(0, 2), "no leaf has taken the place of another")
}

// medianDelay makes member 0 write that often, and returns the median time until all honest members have a change.
func (n *network) medianDelay(writes wire.Version) time.Duration {
	var delays []time.Duration
	for version := range writes {
		start := n.now
		n.write(0, 0)
		for n.behind(0, version+1) > 0 && n.now.Sub(start) < KeepFor {
			n.run(500 * time.Microsecond)
		}
		delays = append(delays, n.now.Sub(start))
		n.run(100 * time.Millisecond)
	}
	slices.Sort(delays)
	return delays[len(delays)/2]
}

func TestMembersThatDropAndLieAtMostDoubleTheMedianDelay(t *testing.T) {
	if testing.Short() {
		t.Skip("the liars answer each other without end, which takes long")
	}
	t.Run("own tree", func(t *testing.T) { testLiars(t, 200, newOverlay) })
	t.Run("borrowed from a liar", func(t *testing.T) {
		testLiars(t, 50, func(size int) *network {
			n := newOverlay(size)
			n.write(size-1, time.Second)
			n.via = n.members[size-1].id.Short()
			for _, m := range n.members {
				m.handed = nil
			}
			return n
		})
	})
}

func testLiars(t *testing.T, writes wire.Version, newOverlay func(size int) *network) {
	const size = 40
	honest := newOverlay(size).medianDelay(writes)
	for name, drops := range map[string]func(wire.Version) bool{
		"always":               func(wire.Version) bool { return true },
		"once they are parent": func(v wire.Version) bool { return v > 4 },
		"every second message": func(v wire.Version) bool { return v%2 == 0 },
		"after each trial":     func(v wire.Version) bool { return v%(trialMessages+3) == 0 },
	} {
		n := newOverlay(size)
		for _, m := range n.members[size*7/10:] {
			m.tamper = func(f *wire.PushFrame) {
				f.Messages = slices.DeleteFunc(f.Messages, func(m *wire.PushMessage) bool { return drops(updateOf(m).Digest.Version) })
				f.Haves = append(f.Haves, wire.PushVersion{Owner: n.members[0].id.Short(), Version: 1 << 40})
			}
		}
		attacked := n.medianDelay(writes)
		t.Logf("%s: %v instead of %v", name, attacked, honest)
		require.LessOrEqual(t, attacked, 2*honest, name)
		for _, m := range n.members {
			require.Equal(t, versions(writes), m.handed, name)
		}
	}
}

func TestRepeatedGraftsGetEachMessageOnce(t *testing.T) {
	n := newNetwork(2)
	n.connect(0, 1)
	n.settle()
	owner := n.members[0].id.Short()
	for range 10 {
		n.members[0].Receive(n.members[1].id, &wire.PushFrame{Prunes: []wire.ShortID{owner}, Grafts: []wire.PushVersion{{Owner: owner}}}, n.now)
		n.flush(n.members[0])
		n.run(10 * time.Millisecond)
	}
	require.Zero(t, n.updates)
}

func TestAMessageWaitsForItsPredecessorButNotForEver(t *testing.T) {
	n := newNetwork(2)
	m, owner := n.members[0], n.members[1].id
	for _, version := range []wire.Version{3, 1, 5, 2} {
		m.take(messageOf(owner, version), owner, n.now)
	}
	require.Equal(t, versions(3), m.handed)
	m.Expire(n.now.Add(reorderFor))
	m.take(messageOf(owner, 4), owner, n.now.Add(reorderFor))
	require.Equal(t, []wire.Version{1, 2, 3, 5, 4}, m.handed)
}

func TestLargeMessagesOfOneOwnerDoNotDisplaceThoseOfAnother(t *testing.T) {
	n := newNetwork(2)
	m, flooder := n.members[0], n.members[1].id
	n.write(0, 0)
	for _, version := range versions(500) {
		large := messageOf(flooder, version)
		large.Data = append(large.Data, make([]byte, wire.MaxRumor/2)...)
		m.take(large, flooder, n.now)
		require.LessOrEqual(t, m.keptBytes, keepBytes)
	}
	require.Len(t, m.routes[m.id.Short()].messages, 1)
	m.Expire(n.now.Add(2 * KeepFor))
	require.Zero(t, m.keptBytes)
	require.Empty(t, m.recent)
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
	n.members[0].Expire(n.now.Add(KeepFor))
	l := n.members[0].byPeer[n.members[1].id]
	require.Empty(t, l.queue)
	require.Len(t, l.unsent, 1)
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
		require.LessOrEqual(t, len(m.links[0].missing), wire.MaxFrameItems)
		n.flush(m)
		n.run(2 * GraftAfter)
	}
	require.Len(t, m.links[0].grafts, wire.MaxFrameItems)
	require.Empty(t, m.routes)
}

func TestAFloodOfAnnouncementsDoesNotHideThoseOfAnotherLink(t *testing.T) {
	n := newNetwork(3)
	n.connect(0, 1)
	n.connect(0, 2)
	m, honest, have := n.members[0], n.members[2].id, wire.PushVersion{Owner: 7, Version: 1}
	m.Receive(n.members[1].id, &wire.PushFrame{Haves: slices.Repeat([]wire.PushVersion{have}, wire.MaxFrameItems)}, n.now)
	m.Receive(honest, &wire.PushFrame{Haves: []wire.PushVersion{have}}, n.now)
	graft := Frame{honest, wire.PushFrame{Topic: "main", Grafts: []wire.PushVersion{{Owner: 7}}}}
	require.Contains(t, m.Frames(n.now.Add(GraftAfter)), graft)
}

func TestLateAcknowledgementsOfAMinoritySlowNothingDown(t *testing.T) {
	n := newNetwork(30)
	for peer := 1; peer < 30; peer++ {
		n.connect(0, peer)
	}
	n.write(0, KeepFor)
	m := n.members[0]
	for _, late := range n.members[1+Fanout/2:] { // half of the preferred links, and all others
		late.frozen = true
	}
	for range 3 * flow.AskEvery {
		n.write(0, 2*flow.FullAfter)
		for _, l := range m.links[Fanout/2:] {
			m.Receive(l.peer, &wire.PushFrame{Ack: l.flow.Asked}, n.now)
		}
	}
	require.Positive(t, m.links[Fanout-1].flow.Queueing-flow.Slack)
	require.Zero(t, m.Queueing(n.now))
	require.Zero(t, m.node.Load.Grace())
}

func TestLateAcknowledgementsShowFullLinksUnlessTheNodeIsShortOfCPU(t *testing.T) {
	for _, lag := range []time.Duration{0, load.SaturatedLag} {
		n := newNetwork(3)
		n.connect(0, 1)
		n.connect(0, 2)
		for range flow.AskEvery {
			n.write(0, 10*time.Millisecond)
		}
		n.write(0, 0)
		m, late := n.members[0], n.now.Add(2*flow.FullAfter)
		m.node.Load.Queued(lag, late)
		for _, l := range m.links {
			m.Receive(l.peer, &wire.PushFrame{Ack: l.flow.Asked}, late)
		}
		require.Equal(t, lag == 0, m.node.Load.Grace() > 0, "lag %v", lag)
	}
}
