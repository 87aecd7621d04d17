package survey

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/tree/graph"
)

// amongPeers returns a settled scene whose peers are connected to each other. A peer with a lower number is nearer.
func amongPeers() *scene {
	s := newScene(0)
	s.in.Room = 0
	for peer := 1; peer < firstRemote; peer++ {
		s.roundTrips[idOf(peer)] = time.Duration(peer+10) * 4 * ms
		for other := 1; other < peer; other++ {
			s.claim(peer, other, 40*ms)
			s.claim(other, peer, 40*ms)
		}
	}
	s.run(time.Hour)
	return s
}

func (s *scene) noticeSlowUplink() {
	s.in.SlowUplink = true
	s.run(time.Second)
	s.in.SlowUplink = false
}

// used returns the listed peers that the node does not avoid.
func (s *scene) used() (peers []int) {
	for peer := 1; peer < members; peer++ {
		if claim, listed := s.published(peer); listed && !claim.Avoid {
			peers = append(peers, peer)
		}
	}
	return peers
}

// avoids makes a peer avoid the members that satisfy which.
func (s *scene) avoids(peer int, which func(graph.Peer) bool) {
	list := s.graph.List(idOf(peer))
	for i, p := range list.Peers {
		list.Peers[i].Avoid = which(p)
	}
}

func TestALeafAtOnceAvoidsAllButItsNearestUsefulPeer(t *testing.T) {
	isNode := func(p graph.Peer) bool { return p.ID == idOf(0).Short() }
	for name, c := range map[string]struct {
		nearest func(*scene)
		outlet  int
	}{
		"is fine":          {func(*scene) {}, 1},
		"lacks a topic":    {func(s *scene) { s.in.Peers[0].Partial = true }, 2},
		"is relayed":       {func(s *scene) { s.in.Peers[0].Relayed = true }, 2},
		"will be closed":   {func(s *scene) { s.in.Peers[0].Lasting = false }, 2},
		"is a suspect":     {func(s *scene) { s.dead[idOf(1)] = true }, 2},
		"avoids this node": {func(s *scene) { s.avoids(1, isNode) }, 2},
		"is a leaf":        {func(s *scene) { s.avoids(1, func(p graph.Peer) bool { return !isNode(p) }) }, 2},
		"does not list this node": {func(s *scene) {
			s.roundTrips[idOf(2)], s.roundTrips[idOf(3)], s.roundTrips[idOf(4)] = 400*ms, 400*ms, 400*ms
			s.in.Peers[1].Partial, s.in.Peers[2].Partial, s.in.Peers[3].Partial = true, true, true
			s.graph.Set(idOf(1), graph.List{Peers: s.graph.List(idOf(1)).Peers[1:]})
		}, 2},
	} {
		s := amongPeers()
		c.nearest(s)
		s.noticeSlowUplink()
		require.True(t, s.IsLeaf(s.in.Now), name)
		require.Equal(t, []int{c.outlet}, s.used(), name)
	}
}

func TestALeafTakesBackOneEdgeAtATime(t *testing.T) {
	s := amongPeers()
	s.noticeSlowUplink()
	require.Zero(t, s.run(avoidFor))
	require.False(t, s.IsLeaf(s.in.Now))
	s.run(maxDelay + time.Second)
	for used := 2; used <= EnoughEdges; used++ {
		s.run(correctionGap)
		require.Len(t, s.used(), used)
	}
}
