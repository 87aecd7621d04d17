// This file moves a follower or reader to the nearest member that has room.
//
// A move loses nothing: the old connection ends only after the new member has sent rumors for a while, and has then been synced with.

package replica

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/nearest"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/probe"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// All are guesses. The pauses vary by half, which spreads the probes of a crowd.
const (
	probePause  = 1500 * time.Millisecond
	settledRest = 10 * time.Second // the pause when there is nothing to probe
	moveOverlap = 3 * time.Second  // a few gossipsub heartbeats, in which the follower grafts and a full member disconnects it
	servedPoll  = time.Second
)

// mover is the state of followNearest.
type mover struct {
	r         *Replica
	prober    probe.Prober
	survey    nearest.Survey
	home      wire.ID       // the member that it uses
	roundTrip time.Duration // to home
}

// followNearest runs until ctx ends, or this node has become a member.
func (r *Replica) followNearest(ctx context.Context) {
	m := &mover{r: r, prober: probe.Prober{Host: r.bare, Timeout: policy.SyncTimeout}}
	for pause := settledRest; wait.Sleep(ctx, pause/2+rand.N(pause)); {
		var follows bool
		var members []wire.ID
		if r.do(ctx, func(t *loop) { follows, members = r.follows || t.view.MayRead(), t.possibleSources() }) != nil || !follows {
			return
		}
		if pause = settledRest; len(members) > 0 && m.step(ctx, members) {
			pause = probePause
		}
	}
}

// possibleSources returns the members that may hold all topics, in random order but the connected ones first. It returns none while
// this node is not current, because round trips mean little during an outage or on a full link.
func (t *loop) possibleSources() (members []wire.ID) {
	switch {
	case !t.view.FollowsAllTopics():
		return nil
	case t.view.Reads():
		members = slices.Collect(maps.Keys(t.feed.members))
	default:
		members = slices.DeleteFunc(t.view.LiveHolders(wire.Members, time.Now()), func(id wire.ID) bool {
			return slices.ContainsFunc(t.r.Topics(), func(topic string) bool { return t.view.Lists.Lacks(id, topic) })
		})
	}
	t.rng.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	connected := slices.DeleteFunc(slices.Clone(members), func(id wire.ID) bool { return !t.r.isConnected(PeerOf(id)) })
	return append(connected, slices.DeleteFunc(members, func(id wire.ID) bool { return slices.Contains(connected, id) })...)
}

// step probes one member and may move to it. It reports whether there may be more to do.
func (m *mover) step(ctx context.Context, members []wire.ID) (busy bool) {
	if !m.findHome(ctx, members) {
		return false
	}
	others := slices.DeleteFunc(members, func(id wire.ID) bool { return id == m.home })
	next, found := m.survey.Next(m.roundTrip, others, time.Now())
	if found {
		m.try(ctx, next)
	}
	if !found || !m.r.isConnected(PeerOf(next)) || next == m.home {
		m.leaveOthers(ctx)
	}
	return found
}

// findHome keeps the present member if it is still usable, and otherwise takes any that is.
func (m *mover) findHome(ctx context.Context, members []wire.ID) bool {
	usable := slices.DeleteFunc(slices.Clone(members), func(id wire.ID) bool {
		return !m.r.isConnected(PeerOf(id)) || m.survey.HasFailed(id, time.Now())
	})
	switch {
	case len(usable) == 0:
		return false
	case slices.Contains(usable, m.home):
		return true
	}
	m.home = usable[0]
	return m.measureHome(ctx)
}

func (m *mover) measureHome(ctx context.Context) (ok bool) {
	m.roundTrip, ok = m.measure(ctx, peer.AddrInfo{ID: PeerOf(m.home)}, m.home)
	return ok
}

func (m *mover) measure(ctx context.Context, at peer.AddrInfo, member wire.ID) (_ time.Duration, ok bool) {
	roundTrip, err := m.prober.RoundTrip(ctx, at)
	if err != nil {
		m.survey.Failed(member, time.Now())
		return m.roundTrip, false
	}
	m.survey.Measured(member, roundTrip, time.Now())
	return roundTrip, true
}

// try moves to member if that is a clear gain, and it serves this node.
func (m *mover) try(ctx context.Context, member wire.ID) {
	at := peer.AddrInfo{ID: PeerOf(member)}
	_ = m.r.do(ctx, func(t *loop) { // without addresses the probe fails
		at.Addrs = m.r.prober.Dialable(at.ID, slices.Concat(t.feed.members[member], signedAddrs(t.view, member)))
	})
	roundTrip, ok := m.measure(ctx, at, member)
	if !ok || !nearest.IsClearGain(m.roundTrip, roundTrip) {
		return
	}
	if !m.measureHome(ctx) || !nearest.IsClearGain(m.roundTrip, roundTrip) { // the earlier figure may be from a busy moment
		return
	}
	if !m.connect(ctx, at) || !m.confirm(ctx, member, nil) {
		m.survey.Failed(member, time.Now())
		return
	}
	m.r.log.Info("moved to a nearer member", "peer", at.ID, "round_trip", roundTrip, "before", m.roundTrip)
	m.home, m.roundTrip = member, roundTrip
}

func (m *mover) connect(ctx context.Context, member peer.AddrInfo) bool {
	ctx, cancel := context.WithTimeout(ctx, policy.SyncTimeout)
	defer cancel()
	return conns.Dial(ctx, m.r.bare, conns.Source, member) == nil
}

// leaveOthers closes this node's own connections to other members, since each carries all changes again.
func (m *mover) leaveOthers(ctx context.Context) {
	home := PeerOf(m.home)
	spare := slices.DeleteFunc(m.r.bare.Network().Peers(), func(p peer.ID) bool { return p == home || !m.r.mayLeave(p) })
	if len(spare) == 0 {
		return
	}
	if !m.confirm(ctx, m.home, spare) {
		m.survey.Failed(m.home, time.Now())
		return
	}
	for _, p := range spare {
		if m.r.mayLeave(p) {
			conns.Disconnect(m.r.bare, p, network.ConnNoError)
		}
	}
}

// mayLeave reports whether p is a member whose connections serve only this follower or reader.
func (r *Replica) mayLeave(p peer.ID) bool {
	carriesOthers := func(c network.Conn) bool { return conns.CarriesOthers(c, namePrefix+r.cfg.Network+"/") }
	switch {
	case !r.isNode(p), slices.ContainsFunc(r.bare.Network().ConnsToPeer(p), carriesOthers):
		return false
	case r.cfg.OwnsHost:
		return true
	}
	var topics, meshTags []string
	for _, name := range r.topicNames() {
		topic := GossipTopic(r.cfg.Network, name)
		topics, meshTags = append(topics, topic), append(meshTags, "pubsub:"+topic)
	}
	return conns.Opened(r.bare, p) && !r.sharesTopicBesides(topics, p) && !conns.IsProtected(r.bare, p, meshTags...)
}

// sharesTopicBesides reports whether the application and p have both joined a gossipsub topic that is not among own.
func (r *Replica) sharesTopicBesides(own []string, p peer.ID) bool {
	return r.pubsub != nil && slices.ContainsFunc(r.pubsub.GetTopics(), func(topic string) bool {
		return !slices.Contains(own, topic) && slices.Contains(r.pubsub.ListPeers(topic), p)
	})
}

// confirm reports whether member alone keeps this node current, by a sync that follows the overlap. If so, no session with one of
// the peers in leaving is running, whose failure would make this node cut off.
func (m *mover) confirm(ctx context.Context, member wire.ID, leaving []peer.ID) bool {
	p := PeerOf(member)
	if !wait.Sleep(ctx, moveOverlap) || !m.r.getsRumorsFrom(p) {
		return false
	}
	inSession := func(t *loop, peers ...peer.ID) bool {
		return t.feed.fetching || slices.ContainsFunc(peers, func(p peer.ID) bool { return t.links[p] != nil && t.links[p].InSession() })
	}
	for asked := time.Now(); time.Since(asked) < policy.SyncTimeout && m.r.isConnected(p); {
		var served bool
		if m.r.do(ctx, func(t *loop) {
			if served = t.holder.IsServedBy(member, asked, time.Now()); !served && !inSession(t, p) {
				t.syncSoon(p)
			}
			served = served && !inSession(t, leaving...)
		}) != nil || served {
			return served
		}
		if !wait.Sleep(ctx, servedPoll) {
			break
		}
	}
	return false
}

// getsRumorsFrom reports whether p has subscribed to all topics that this node hears from any peer.
func (r *Replica) getsRumorsFrom(p peer.ID) bool {
	return !slices.ContainsFunc(r.Topics(), func(topic string) bool {
		peers := r.topicPeers(topic)
		return len(peers) > 0 && !slices.Contains(peers, p)
	})
}
