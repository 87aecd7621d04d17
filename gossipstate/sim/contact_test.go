package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/contact"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// A starting node sends none of its own copies, so a sync with it does not show that it is a member.
func TestNewDiskIsNotCurrentWithoutAStartingPeer(t *testing.T) {
	for _, nodes := range []int{2, 3, 20} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			seeds(t, 3, func(t *testing.T, seed uint64) {
				const holder, wiped = 0, 1
				cfg := small(seed, nodes)
				cfg.Degree = nodes // so that the two are linked
				w := newWorld(t, cfg)
				for _, n := range w.nodes[wiped+1:] {
					n.lacksMain = true
				}
				w.run(w.cfg.FirstSync + 2*w.cfg.AntiEntropy)
				w.set(holder, "key", "value")
				w.run(5 * time.Second)
				for node := range nodes {
					w.Kill(node)
				}
				w.Restart(wiped, true)
				w.Restart(holder, false)

				p := w.nodes[wiped].proc
				w.within(time.Minute, func() bool { return hasState(p, wire.Members) }, "the member list")
				require.True(t, p.IsMember(w.nodes[holder].id), w.seed())
				w.within(time.Minute, func() bool { return hasState(p, mainTopicName) }, "the keys")
				_, found := w.Get(wiped, "key", holder)
				require.True(t, found, w.seed())
			})
		})
	}
}

// For the same reason, such a sync does not show that the peer has joined a topic while this node was down.
func TestNodeIsNotCurrentWithoutAStartingPeerThatHasJoinedItsTopic(t *testing.T) {
	for _, nodes := range []int{2, 3, 20} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			seeds(t, 3, func(t *testing.T, seed uint64) {
				const joiner, absent = 0, 1
				cfg := small(seed, nodes)
				cfg.Degree = nodes // so that the two are linked
				w := newWorld(t, cfg)
				for _, n := range w.nodes {
					n.lacksMain = n.index != absent
				}
				w.run(w.cfg.FirstSync + 2*w.cfg.AntiEntropy)
				w.Kill(absent)
				w.nodes[joiner].lacksMain = false
				w.Restart(joiner, false)
				w.run(w.cfg.FirstSync + 2*w.cfg.AntiEntropy)
				w.set(joiner, "key", "value")
				for node := range nodes {
					w.Kill(node)
				}
				w.Restart(absent, false)
				w.Restart(joiner, false)

				w.within(time.Minute, func() bool { return hasState(w.nodes[absent].proc, mainTopicName) }, "the keys")
				_, found := w.Get(absent, "key", joiner)
				require.True(t, found, w.seed())
			})
		})
	}
}

// hasState reports whether p claims to have fetched a topic.
func hasState(p *process, topic string) bool {
	state := p.Contact.Results[topic].State
	return state == contact.Current || state == contact.CutOff
}
