// This file holds the status summary and the list of connected peers.

package node

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate/deep"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/members"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/sha256d"
)

// Status returns a summary of the node's current state.
func (n *Node) Status(ctx context.Context) (Status, error) {
	s := Status{Info: n.Info(), Uptime: time.Since(n.info.Started), Peers: len(n.host.Network().Peers()), Counters: n.featureMetrics()}
	b := n.bootstrap.State()
	s.Bootstrap = Bootstrap{Wanted: b.Wanted, Connected: b.Connected, Failures: b.Failures}
	s.Joined = s.Peers > 0 || b.Wanted == 0
	r, err := n.report(ctx, false)
	if err != nil {
		return Status{}, err
	}
	s.Members, s.Trust = MemberCount(members.Count(slices.Concat(r.Members, r.Absent))), n.trust(r.Members)
	if s.State, err = n.topicStatus(ctx); err != nil {
		return Status{}, err
	}
	if s.Work, err = n.workStatus(ctx); err != nil {
		return Status{}, err
	}
	access, err := n.replica.Access(ctx)
	if err != nil {
		return Status{}, err
	}
	s.OpenMembers, s.WasOpen = access.OpenMembers, access.WasOpen
	room, err := n.replica.Room(ctx)
	if err != nil {
		return Status{}, err
	}
	s.ClockOffset, s.Memory, s.Problems = replica.ClockOffset(r.Members), Memory{Used: room.Used, Limit: room.Limit}, r.Problems
	slices.SortStableFunc(s.Problems, func(a, b Problem) int { return strings.Compare(a.Level, b.Level) }) // errors before warnings
	return deep.Copy(s), nil
}

func (n *Node) topicStatus(ctx context.Context) ([]TopicStatus, error) {
	agree, of, err := n.replica.Neighbours(ctx)
	if err != nil {
		return nil, err
	}
	var all []TopicStatus
	err = n.topics.Each(append([]string{wire.Members}, n.Topics()...), func(name string, topic *replica.Topic) error {
		d, err := topic.Digest(ctx)
		if err != nil {
			return err
		}
		all = append(all, TopicStatus{
			Topic: name, Fingerprint: d.Fingerprint, Owners: d.Owners, Keys: d.Keys, Tombstones: d.Tombstones, Bytes: d.Bytes,
			Agree: agree, Of: of, MeshPeers: n.pubsub.Tracer.Peers(replica.GossipTopic(n.cfg.Network.Name, name)),
		})
		return nil
	})
	return all, err
}

func (n *Node) workStatus(ctx context.Context) (WorkStatus, error) {
	w := WorkStatus{Enabled: n.self.Works(), Kernel: sha256d.Implementation()}
	if !feature.Closed(n.replica.Ready()) {
		return w, nil // the pools are not running yet
	}
	for _, s := range n.topics.All() {
		jobs, err := s.Pool.Jobs(ctx)
		if err != nil && !slices.Contains(n.Topics(), s.Name) {
			continue
		}
		if err != nil {
			return WorkStatus{}, err
		}
		for _, j := range jobs {
			switch j.State {
			case nonce.Unknown:
			case nonce.Running:
				w.Running++
			case nonce.Canceled:
				w.Canceled++
			default:
				w.Done++
			}
		}
		w.Rate += s.Pool.Rate()
	}
	return w, nil
}

// Peers returns the connected peers, sorted by id.
func (n *Node) Peers() []Peer {
	names, spreading := n.names(), n.spreading()
	var all []Peer
	for _, id := range n.host.Network().Peers() {
		open := n.host.Network().ConnsToPeer(id)
		if len(open) == 0 {
			continue
		}
		p := n.peer(id, addrs.BestConn(open), names[id])
		if len(p.Why) == 0 { // it has just disconnected
			continue
		}
		p.Shortcut, p.Avoided = slices.Contains(spreading.Shortcuts, id), slices.Contains(spreading.Avoided, id)
		all = append(all, p)
	}
	slices.SortFunc(all, func(a, b Peer) int { return strings.Compare(string(a.ID), string(b.ID)) })
	return all
}

// names returns the members' display names. It is empty while the replica is not running.
func (n *Node) names() map[peer.ID]string {
	names := map[peer.ID]string{}
	if !feature.Closed(n.ready) {
		return names
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	members, err := n.replica.Members(ctx)
	if err != nil {
		return names
	}
	for _, m := range members {
		names[m.ID] = m.Name
	}
	return names
}

// spreading returns how the trees use the connections. It is empty while the replica is not running.
func (n *Node) spreading() (s replica.Spreading) {
	if feature.Closed(n.ready) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		s, _ = n.replica.Spreading(ctx)
	}
	return s
}

func (n *Node) peer(id peer.ID, c network.Conn, name string) Peer {
	p := Peer{
		ID: id, Name: name, Direction: "out", Transport: addrs.Transport(c.RemoteMultiaddr()), Addr: c.RemoteMultiaddr(),
		RTT: n.host.Peerstore().LatencyEWMA(id), Since: c.Stat().Opened, Relayed: addrs.IsCircuit(c.RemoteMultiaddr()),
	}
	if c.Stat().Direction == network.DirInbound {
		p.Direction = "in"
	}
	p.Why = conns.Why(n.bare, id).Names()
	if agent, err := n.host.Peerstore().Get(id, "AgentVersion"); err == nil {
		p.Agent, _ = agent.(string)
	}
	for _, topic := range n.pubsub.Tracer.Topics(id) {
		name := strings.TrimPrefix(topic, addrs.ProtocolPrefix+n.cfg.Network.Name+"/state/")
		p.Mesh = append(p.Mesh, strings.TrimSuffix(name, "/1"))
	}
	return p
}
