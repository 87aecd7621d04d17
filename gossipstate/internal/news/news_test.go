package news

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/tree"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/testnet/testkit/puretest"
)

func TestPure(t *testing.T) { puretest.Check(t, ".") }

const hop = 10 * time.Millisecond

type node struct {
	*Spreader
	id                 wire.ID
	neighbours, others []wire.ID
	held               map[wire.ID]wire.Version
	messages, updates  int // received
}

// network delivers each frame after one hop.
type network struct {
	now     time.Time
	nodes   []*node
	signed  map[*wire.PushMessage]*wire.Update
	urgency Urgency
}

func idOf(i int) wire.ID { return wire.ID{byte(i + 1), byte((i + 1) >> 8)} }

func newNetwork(size int) *network {
	nw := &network{now: time.Unix(1e9, 0), signed: map[*wire.PushMessage]*wire.Update{}, urgency: Prompt}
	for i := range size {
		n := &node{id: idOf(i), held: map[wire.ID]wire.Version{}}
		n.Spreader = New(Node{
			Peers:    func() (_, _ []wire.ID) { return n.neighbours, n.others },
			Writable: func(wire.ID) bool { return true },
			Lag:      func(time.Time) time.Duration { return 0 },
			Held:     func(owner wire.ID) (wire.Version, bool) { return n.held[owner], n.held[owner] > 0 },
			Delta: func(owner wire.ID, after wire.Version) (wire.Update, bool) {
				return wire.Update{Previous: after, Digest: wire.Digest{Owner: owner, Version: n.held[owner]}}, n.held[owner] > after
			},
		})
		nw.nodes = append(nw.nodes, n)
	}
	return nw
}

func (nw *network) connect(i, j int) {
	if a, b := nw.nodes[i], nw.nodes[j]; a != b && !slices.Contains(a.neighbours, b.id) {
		a.neighbours, b.neighbours = append(a.neighbours, b.id), append(b.neighbours, a.id)
	}
}

func (nw *network) write(n *node) {
	u := &wire.Update{Previous: n.held[n.id], Digest: wire.Digest{Owner: n.id, Version: n.held[n.id] + 1}}
	m := &wire.PushMessage{Data: make([]byte, 500)}
	nw.signed[m] = u
	nw.apply(n, u, m, wire.ID{})
}

func (nw *network) apply(n *node, u *wire.Update, m *wire.PushMessage, from wire.ID) {
	owner, held := u.Digest.Owner, n.held[u.Digest.Owner]
	switch have := (wire.PushVersion{Owner: owner.Short(), Version: u.Digest.Version}); {
	case have.Version <= held:
		n.PeerHas(from, have)
	case u.Previous > held:
		n.Gap(from, have, nw.now)
	default:
		n.held[owner] = have.Version
		if n.Changed(Change{Owner: owner, After: held, From: from, Urgency: nw.urgency}, nw.now); m != nil {
			n.Keep(m, u, nw.now)
		}
	}
}

func (nw *network) run(d time.Duration) {
	for end := nw.now.Add(d); nw.now.Before(end); {
		sent := make([][]tree.Frame, len(nw.nodes))
		for i, n := range nw.nodes {
			sent[i] = n.Frames(nw.now)
		}
		nw.now = nw.now.Add(hop)
		for i, frames := range sent {
			for _, f := range frames {
				nw.deliver(idOf(i), f)
			}
		}
	}
}

func (nw *network) deliver(from wire.ID, f tree.Frame) {
	i := slices.IndexFunc(nw.nodes, func(n *node) bool { return n.id == f.To })
	if i < 0 {
		return
	}
	n := nw.nodes[i]
	n.Receive(from, &f.PushFrame, nw.now)
	for _, u := range f.Updates {
		n.updates++
		nw.apply(n, &u, nil, from)
	}
	for _, m := range f.Messages {
		n.messages++
		nw.apply(n, nw.signed[m], m, from)
	}
}

func randomNetwork(size int, rng *rand.Rand) *network {
	nw := newNetwork(size)
	for i := range size {
		nw.connect(i, (i+1)%size)
		nw.connect(i, rng.IntN(size))
	}
	return nw
}

func TestEachNodeGetsEachSignedMessageOnce(t *testing.T) {
	const size = 100
	nw := randomNetwork(size, rand.New(rand.NewPCG(1, 1)))
	for range 2 {
		for _, n := range nw.nodes {
			nw.write(n)
		}
		nw.run(3 * time.Second)
	}
	for _, n := range nw.nodes {
		require.Equal(t, 2*(size-1), n.messages)
		require.Zero(t, n.updates)
		require.Zero(t, n.Next(), "an idle node sets no timer")
		n.Maintain(size, nw.now.Add(time.Minute))
		require.Empty(t, n.links)
		require.Zero(t, n.Spreader.messages.bytes)
	}
}

func TestAnyMixOfChangesReachesAllNodesWithoutASync(t *testing.T) {
	for seed := range uint64(30) {
		rng := rand.New(rand.NewPCG(seed, 2))
		nw := randomNetwork(20, rng)
		for range 200 {
			nw.urgency = Urgency(rng.IntN(3))
			nw.write(nw.nodes[rng.IntN(4)])
			nw.run(time.Duration(rng.IntN(8)) * hop)
		}
		nw.run(20 * time.Second)
		for _, n := range nw.nodes {
			require.Equal(t, nw.nodes[0].held, n.held, "seed %d", seed)
		}
	}
}

func TestUrgentChangeTakesOneHopForEachNode(t *testing.T) {
	nw := newNetwork(5)
	for i := range 4 {
		nw.connect(i, i+1)
	}
	nw.urgency = Urgent
	nw.write(nw.nodes[0])
	nw.run(4 * hop)
	require.EqualValues(t, 1, nw.nodes[4].held[idOf(0)])
}

func TestChangeCrossesAConnectionBetweenNonNeighbours(t *testing.T) {
	nw := newNetwork(2)
	nw.nodes[0].others = []wire.ID{idOf(1)}
	nw.write(nw.nodes[0])
	nw.run(othersDelay + 4*hop)
	require.EqualValues(t, 1, nw.nodes[1].held[idOf(0)])
}

func TestFalseAnnouncementsDelayAChangeByOneTimeout(t *testing.T) {
	nw := newNetwork(2)
	nw.connect(0, 1)
	victim := nw.nodes[1]
	lie := func() {
		for liar := range 10 {
			victim.Receive(idOf(100+liar), &wire.PushFrame{Haves: []wire.PushVersion{{Owner: idOf(0).Short(), Version: 1 << 40}}}, nw.now)
		}
	}
	lie()
	nw.write(nw.nodes[0])
	for range answerWait/hop + 4 {
		lie()
		nw.run(hop)
	}
	require.EqualValues(t, 1, victim.held[idOf(0)])
}

func TestPeerGetsOneAnswerForEachAnnouncement(t *testing.T) {
	nw := newNetwork(1)
	n, peer := nw.nodes[0], idOf(1)
	answers := func(from wire.ID) (count int) {
		n.Receive(from, &wire.PushFrame{Grafts: []wire.PushVersion{{Owner: n.id.Short()}}}, nw.now)
		for _, f := range n.Frames(nw.now) {
			count += len(f.Messages) + len(f.Updates)
		}
		return count
	}
	n.neighbours = []wire.ID{peer}
	nw.write(n)
	nw.run(hop)
	require.Equal(t, []int{0, 1, 0}, []int{answers(idOf(2)), answers(peer), answers(peer)})
}

func TestAnnouncementsOfOnePeerAreBoundedAndExpire(t *testing.T) {
	nw := newNetwork(1)
	n := nw.nodes[0]
	for i := range 10 * wire.MaxFrameItems {
		n.Receive(idOf(1), &wire.PushFrame{Haves: []wire.PushVersion{{Owner: wire.ShortID(i), Version: 1}}}, nw.now)
	}
	require.Len(t, n.awaited, wire.MaxFrameItems)
	nw.run(2 * answerWait)
	require.Empty(t, n.awaited)
	require.Empty(t, n.links[idOf(1)].offers)
}

func TestLateAnswersOfProvenPeersCountAsLagForAWhile(t *testing.T) {
	for proven, lags := range map[bool]bool{true: true, false: false} {
		nw := newNetwork(2)
		nw.connect(0, 1)
		n, peer := nw.nodes[0], idOf(1)
		for i := 2; i < 20; i++ {
			n.Receive(peer, &wire.PushFrame{Haves: []wire.PushVersion{{Owner: idOf(i).Short(), Version: 1}}}, nw.now)
			nw.now, n.held[idOf(i)] = nw.now.Add(900*time.Millisecond), 1
			n.Changed(Change{Owner: idOf(i), From: peer, FromProven: proven}, nw.now)
		}
		require.Equal(t, lags, n.Lag(nw.now) > 0)
		require.Zero(t, n.Lag(nw.now.Add(answersFor+time.Second)))
	}
}
