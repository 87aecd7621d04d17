// This file holds a simulated network of trees.

package tree

import (
	"cmp"
	"container/heap"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/load"
	"github.com/p2pnode/p2pnode/gossipstate/internal/tree/graph"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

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

// network has links of 1 to 2 ms, plus distance. All members share one graph.
type network struct {
	members   []*member
	queue     events
	now       time.Time
	updates   int // received
	quiet     bool
	graph     graph.Graph
	distance  time.Duration
	padding   int // bytes that are added to each message
	shortcuts map[wire.ID]bool
}

func numberOf(id wire.ID) int { return int(binary.BigEndian.Uint32(id[:])) }

func newNetwork(size int) *network {
	n := &network{now: time.Unix(1_700_000_000, 0)}
	for i := range size {
		m := &member{held: map[wire.ID]wire.Version{}}
		binary.BigEndian.PutUint32(m.id[:], uint32(i))
		m.id[7] = 1 // the zero ID names no member
		m.Tree = New(Node{
			Self: m.id, Topic: "main", Load: &load.Meter{}, Graph: &n.graph,
			Holds:      func(wire.ID) bool { return true },
			Membership: func() uint64 { return 1 },
			IsShortcut: func(peer wire.ID) bool { return n.shortcuts[peer] },
			Peers:      func() []wire.ID { return m.peers },
			Writable:   func(wire.ID) bool { return true },
			Busy:       func(time.Time) bool { return !n.quiet },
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

// publish makes every member publish its list of peers.
func (n *network) publish() {
	for _, m := range n.members {
		var list graph.List
		for _, peer := range m.peers[:min(len(m.peers), graph.MaxPeers)] {
			list.Peers = append(list.Peers, graph.Peer{ID: peer.Short(), RoundTrip: graph.Round(2 * n.distance)})
		}
		slices.SortFunc(list.Peers, func(a, b graph.Peer) int { return cmp.Compare(a.ID, b.ID) })
		n.graph.Set(m.id, list)
	}
}

// avoid makes member i publish that it avoids some of its peers.
func (n *network) avoid(i int, peers ...int) {
	list := graph.List{Peers: slices.Clone(n.graph.List(n.members[i].id).Peers)}
	for k, p := range list.Peers {
		list.Peers[k].Avoid = slices.ContainsFunc(peers, func(j int) bool { return n.members[j].id.Short() == p.ID })
	}
	n.graph.Set(n.members[i].id, list)
}

// newGraph returns a network with the given connections, whose members have published their peers.
func newGraph(size int, edges ...[2]int) *network {
	n := newNetwork(size)
	for _, e := range edges {
		n.connect(e[0], e[1])
	}
	n.publish()
	return n
}

// receivers returns the members to which the next frames of member i carry changes, sorted. It does not deliver them.
func (n *network) receivers(i int) (members []int) {
	for _, f := range n.members[i].Frames(n.now) {
		if len(f.Messages)+len(f.Updates) > 0 {
			members = append(members, numberOf(f.To))
		}
	}
	slices.Sort(members)
	return members
}

// pass makes member i take the next message of an owner from a peer, and returns to whom it sends that.
func (n *network) pass(i, owner, from int) []int {
	m, id := n.members[i], n.members[owner].id
	message := messageOf(id, m.held[id]+1)
	message.Data = append(message.Data, make([]byte, n.padding)...)
	m.take(message, n.members[from].id, n.now)
	return n.receivers(i)
}

// newOverlay returns a network that consists of three random rings, whose members have published their peers.
func newOverlay(size int) *network {
	n, rng := newNetwork(size), rand.New(rand.NewPCG(1, 2))
	for range 3 {
		ring := rng.Perm(size)
		for i := range ring {
			n.connect(ring[i], ring[(i+1)%size])
		}
	}
	n.publish()
	return n
}

func (n *network) flush(m *member) {
	for _, f := range m.Frames(n.now) {
		if m.tamper != nil {
			m.tamper(&f.PushFrame)
		}
		latency := n.distance + time.Millisecond + time.Duration((numberOf(m.id)^numberOf(f.To))%1000)*time.Microsecond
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
	return &wire.Update{Digest: wire.Digest{Owner: wire.ID(m.Data[:len(wire.ID{})]), Generation: 1, Version: version}, Previous: version - 1}
}

func (m *member) take(message *wire.PushMessage, from wire.ID, now time.Time) {
	u := updateOf(message)
	owner := u.Digest.Owner
	if _, pushed := m.Seen(&u.Digest); pushed {
		m.Redundant(from, wire.PushVersion{Owner: owner.Short(), Version: u.Digest.Version})
		return
	}
	a := Arrival{Own: owner == m.id, Pushed: true, Held: m.held[owner]}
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

// settle makes member 0 write for a while, and resets the count of updates.
func (n *network) settle() {
	for range 24 {
		n.write(0, 50*time.Millisecond)
	}
	n.updates = 0
}

// write makes member i change, and runs the network for d.
func (n *network) write(i int, d time.Duration) {
	m := n.members[i]
	message := messageOf(m.id, m.held[m.id]+1)
	message.Data = append(message.Data, make([]byte, n.padding)...)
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
