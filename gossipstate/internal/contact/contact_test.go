package contact

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/testnet/testkit/puretest"
)

func TestPure(t *testing.T) { puretest.Check(t, ".") }

// node is a tracker and its view of a network in which every member but the first holds the topic shop.
type node struct {
	*Tracker
	View
}

func newNode(others int) *node {
	n := &node{Tracker: New(Memory{}, nil),
		Now: time.Unix(1e9, 0), Admitted: true, Topics: []string{wire.Members, "shop"},
		Holds: func(id wire.ID, topic string) bool { return topic == wire.Members || id[0] > 0 }}
	for i := range others {
		n.Members = append(n.Members, Member{ID: wire.ID{byte(i)}, Generation: 1, Status: liveness.Alive, Neighbour: true})
	}
	return n
}

func currentNode(others int) *node {
	n := newNode(others)
	n.sync(1, Current)
	return n
}

// after lets time pass, and returns the state of shop.
func (n *node) after(d time.Duration) State {
	n.Now = n.Now.Add(d)
	for i, m := range n.Members {
		if m.Status == liveness.Alive {
			n.Members[i].Heard = n.Now
		}
	}
	return n.Update(n.View)["shop"].State
}

func (n *node) sync(member byte, theirs State) State {
	for _, name := range n.Topics {
		if n.Holds(wire.ID{member}, name) {
			n.Synced(name, wire.ID{member}, theirs, time.Time{})
		}
	}
	return n.after(0)
}

func (n *node) set(status liveness.Status, members ...int) State {
	for _, i := range members {
		n.Members[i].Status, n.Members[i].Since = status, n.Now
	}
	return n.after(0)
}

func (n *node) restart() { n.Tracker = New(n.Memory(), n.Members) }

func TestNetworkOfOneIsCurrentUntilItMeetsAnother(t *testing.T) {
	n := newNode(0)
	n.ExpectsPeers = true
	require.Equal(t, Empty, n.after(time.Hour))
	n.ExpectsPeers = false
	require.Equal(t, Current, n.after(0))
	n.Members = newNode(2).Members
	require.Equal(t, Empty, n.sync(0, Current))
	require.Equal(t, Current, n.sync(1, Unknown))
}

func TestEmptyHoldersCountOnlyIfThereAreNoOthers(t *testing.T) {
	n := newNode(3)
	n.set(liveness.Left, 2)
	for range 2 {
		n.restart()
		n.sync(0, Current)
		require.Equal(t, Empty, n.sync(1, Empty))
	}
	n.Members = n.Members[:2]
	require.Equal(t, Current, n.after(0))
}

func TestRestartedNodeAwaitsOnlyHoldersThatOutlastedIt(t *testing.T) {
	n := currentNode(2)
	n.set(liveness.Left, 1)
	n.restart()
	require.Equal(t, Current, n.sync(0, Current))

	n.restart()
	n.Members[1].Generation++
	require.Equal(t, Syncing, n.sync(0, Current))
	n.restart()
	require.Equal(t, Syncing, n.sync(0, Current))
}

func TestCutOffLastsUntilASyncAfterThePartition(t *testing.T) {
	n := currentNode(4)
	require.Equal(t, Current, n.set(liveness.Dead, 0, 2))
	require.Equal(t, CutOff, n.set(liveness.Suspect, 3))
	n.set(liveness.Dead, 3)
	require.Equal(t, CutOff, n.after(time.Hour))
	n.restart()
	require.Equal(t, CutOff, n.sync(1, Syncing))
	n.Tracker = New(Memory{}, nil)
	require.Equal(t, CutOff, n.sync(1, CutOff), "a new node on this side")
	n.after(time.Second)
	require.Equal(t, CutOff, n.set(liveness.Alive, 0, 2, 3))
	require.Equal(t, CutOff, n.sync(1, CutOff))
	require.Equal(t, Current, n.sync(2, CutOff))
}

func TestFirstSyncWithACutOffPeerNeedsFurtherEvidence(t *testing.T) {
	n := newNode(4)
	require.Equal(t, CutOff, n.sync(1, CutOff), "the others have only not been suspected yet")
	require.Equal(t, Current, n.sync(2, Current))

	n = newNode(4)
	n.sync(1, CutOff)
	require.Equal(t, CutOff, n.sync(2, CutOff))
	n.after(time.Second) // their beats arrive
	require.Equal(t, Current, n.sync(2, CutOff))

	require.Equal(t, Current, newNode(2).sync(1, CutOff), "the two are a majority")
}

func TestCleanOrGradualMemberLossesAreNotAPartition(t *testing.T) {
	for name, lose := range map[string]func(n *node, i int){
		"clean stops": func(n *node, i int) { n.set(liveness.Left, i) },
		"refused connections": func(n *node, i int) {
			n.Members[i].Refuses = true
			n.set(liveness.Dead, i)
		},
		"one after another": func(n *node, i int) {
			n.set(liveness.Dead, i)
			n.after(writeOffAfter)
		},
	} {
		n := currentNode(6)
		for i := range 5 {
			lose(n, i)
			require.Equal(t, Current, n.after(0), name)
		}
	}
}

func TestNodeThatNoNeighbourHearsIsCutOffUntilItHasSynced(t *testing.T) {
	n := currentNode(3)
	n.Unheard = true
	require.Equal(t, CutOff, n.after(0))
	n.Unheard = false
	require.Equal(t, CutOff, n.after(time.Second))
	require.Equal(t, Current, n.sync(1, Current))
}

func TestFloodOfNewIdentitiesCutsNoNodeOff(t *testing.T) {
	n := newNode(5)
	for i := 2; i < 5; i++ {
		n.Members[i].Unproven = true
	}
	n.sync(1, Current)
	require.Equal(t, Current, n.set(liveness.Dead, 2, 3, 4))
}

func TestNodeThatLosesAllItsNewNeighboursIsCutOff(t *testing.T) {
	n := newNode(2)
	for i := range n.Members {
		n.Members[i].Unproven = true
	}
	n.Open = true
	require.Equal(t, Current, n.sync(1, Current))
	require.Equal(t, CutOff, n.set(liveness.Dead, 0, 1))
	require.Equal(t, CutOff, n.after(time.Hour))
}

func TestSplitTopicIsCutOffAndRefusedNodeIsNotAdmitted(t *testing.T) {
	n := currentNode(4)
	n.Unreachable = map[string][]wire.ID{"shop": {{1}}}
	require.Equal(t, Current, n.after(0))
	n.Unreachable["shop"] = []wire.ID{{1}, {2}}
	require.Equal(t, CutOff, n.after(0))
	n.Admitted = false
	require.Equal(t, NotAdmitted, n.after(0))
}
