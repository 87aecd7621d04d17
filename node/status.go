// This file holds the status summary and the list of connected peers.

package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/nat"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/sha256d"
)

// Status returns a summary of the node's current state.
func (n *Node) Status(ctx context.Context) (Status, error) {
	s := Status{Info: n.Info(), Uptime: time.Since(n.info.Started), Peers: len(n.host.Network().Peers()), Counters: n.Metrics()}
	b := n.bootstrap.State()
	s.Bootstrap = Bootstrap{Wanted: b.Wanted, Connected: b.Connected, Failures: b.Failures}
	s.Joined = s.Peers > 0 || b.Wanted == 0
	members, err := n.replica.Members(ctx)
	if err != nil {
		return Status{}, err
	}
	s.Members, s.Trust = countMembers(members), n.trust(members)
	if s.State, err = n.topicStatus(ctx); err != nil {
		return Status{}, err
	}
	if s.Work, err = n.workStatus(ctx); err != nil {
		return Status{}, err
	}
	identity, err := n.replica.Identity(ctx)
	if err != nil {
		return Status{}, err
	}
	storage, err := n.replica.Storage(ctx)
	if err != nil {
		return Status{}, err
	}
	access, err := n.replica.Access(ctx)
	if err != nil {
		return Status{}, err
	}
	room, err := n.replica.Room(ctx)
	if err != nil {
		return Status{}, err
	}
	recovery, err := n.replica.Recovery(ctx)
	if err != nil {
		return Status{}, err
	}
	unadopted, err := n.replica.Unadopted(ctx)
	if err != nil {
		return Status{}, err
	}
	s.ClockOffset, s.Memory = clockOffset(members), Memory{Used: room.Used, Limit: room.Limit}
	s.Problems = slices.Concat(identityProblems(identity), n.accessProblems(access), storageProblems(n.cfg.DataDir, storage),
		recoveryProblems(recovery, members), memoryProblems(room, members), n.splitProblems(ctx, members), n.problems(members, b, access), unadoptedProblems(unadopted, members),
		consensusProblems(n.consensus.Status()), reachProblems(n.Reachability(), s.Uptime), clockProblems(members, n.cfg.Membership.MaxClockSkew))
	return s, nil
}

func countMembers(members []replica.Member) MemberCount {
	var c MemberCount
	for _, m := range members {
		switch m.Status {
		case "alive":
			c.Alive++
		case "suspect":
			c.Suspect++
		case "dead":
			c.Dead++
		case "left":
			c.Left++
		}
	}
	return c
}

func (n *Node) topicStatus(ctx context.Context) ([]TopicStatus, error) {
	agree, of, err := n.replica.Neighbours(ctx)
	if err != nil {
		return nil, err
	}
	var all []TopicStatus
	for _, name := range append([]string{wire.Members}, n.Topics()...) {
		topic, err := n.replica.Topic(name)
		if err != nil {
			continue // it has just been left
		}
		d, err := topic.Digest(ctx)
		if err != nil && n.hasLeft(name) {
			continue
		}
		if err != nil {
			return nil, err
		}
		all = append(all, TopicStatus{
			Topic: name, Fingerprint: d.Fingerprint, Owners: d.Owners, Keys: d.Keys, Tombstones: d.Tombstones, Bytes: d.Bytes,
			Agree: agree, Of: of, MeshPeers: n.tracer.Peers(replica.GossipTopic(n.cfg.Network.Name, name)),
		})
	}
	return all, nil
}

func (n *Node) workStatus(ctx context.Context) (WorkStatus, error) {
	w := WorkStatus{Enabled: n.self.Load().works, Kernel: sha256d.Implementation()}
	select {
	case <-n.replica.Ready():
	default:
		return w, nil // the pools are not running yet
	}
	for _, s := range n.topics.all() {
		jobs, err := s.pool.Jobs(ctx)
		if err != nil && n.hasLeft(s.name) {
			continue
		}
		if err != nil {
			return WorkStatus{}, err
		}
		for _, j := range jobs {
			switch j.State {
			case nonce.Running:
				w.Running++
			case nonce.Canceled:
				w.Canceled++
			default:
				w.Done++
			}
		}
		w.Rate += s.pool.Rate()
	}
	return w, nil
}

// problems reports a damaged store, unreachable bootstrap peers, and equivocating or suspected members, most severe first.
func (n *Node) problems(members []replica.Member, b bootstrap.State, access replica.AccessList) []Problem {
	var all []Problem
	if n.damaged != nil {
		all = append(all, Problem{
			Level: "error", Code: CodeStoreCorrupt, Detail: n.damaged.Error(), Hint: "p2pnode errors " + CodeStoreCorrupt,
		})
	}
	switch {
	case b.Wanted == 0 || b.Connected+b.Spared > 0:
	case access.Refused || access.Held && access.Role == "": // this node is not admitted, so running peers disconnect it
		all = append(all, Problem{
			Level: "warn", Code: CodeBootstrapUnreachable,
			Detail: fmt.Sprintf("none of %d bootstrap peers stays connected", b.Wanted), Hint: "if they are running, they will accept this node once it is admitted",
		})
	case b.Foreign != "":
		all = append(all, Problem{Level: "warn", Code: CodeWrongNetwork, Detail: "bootstrap peer " + b.Foreign, Hint: wrongNetworkHint})
	default:
		all = append(all, Problem{
			Level: "warn", Code: CodeBootstrapUnreachable,
			Detail: fmt.Sprintf("none of %d bootstrap peers is reachable", b.Wanted), Hint: unreachableHint,
		})
	}
	for _, m := range members {
		if m.Equivocated {
			all = append(all, Problem{
				Level: "warn", Code: CodeEquivocation,
				Detail: fmt.Sprintf("member %s has signed two conflicting histories", label(m)), Hint: "p2pnode errors " + CodeEquivocation,
			})
		}
		if m.Status == "suspect" {
			all = append(all, suspectProblem(m, members, time.Now()))
		}
	}
	return all
}

// reachProblems warns if peers cannot connect to this node, directly or through a relay.
func reachProblems(r Reachability, uptime time.Duration) []Problem {
	if r.Status != ReachPrivate || len(r.Relays)+len(r.Reachable) > 0 || uptime < nat.RelaySettleTime {
		return nil
	}
	return []Problem{{
		Level: "warn", Code: CodeInboundBlocked, Detail: "peers cannot connect to this node, and it has no relay reservation", Hint: "p2pnode netcheck",
	}}
}

// suspectProblem reports how long m has been suspected, and by how many of the members that could accuse it.
func suspectProblem(m replica.Member, members []replica.Member, now time.Time) Problem {
	possible := 0
	for _, other := range members {
		if other.ID != m.ID && (other.Status == "alive" || slices.Contains(m.Accusers, other.ID)) {
			possible++
		}
	}
	least := ""
	if len(m.Accusers) >= liveness.MaxNamed {
		least = "at least " // the list of accusers is truncated
	}
	return Problem{
		Level: "warn", Code: CodeMemberSuspected, Hint: "p2pnode members " + uniqueSuffix(m.ID, members),
		Detail: fmt.Sprintf("member %s suspected for %s (phi %.1f) by %s%d of %d", label(m), formatDuration(now.Sub(m.Since)), m.Phi,
			least, len(m.Accusers), possible),
	}
}

// uniqueSuffix returns the shortest suffix of id, at least 4 characters, that matches no other member's id or name.
func uniqueSuffix(id peer.ID, members []replica.Member) string {
	text := id.String()
	for n := min(4, len(text)); n < len(text); n++ {
		end := text[len(text)-n:]
		if !slices.ContainsFunc(members, func(m replica.Member) bool {
			return m.ID != id && (m.Name == end || strings.HasSuffix(m.ID.String(), end))
		}) {
			return end
		}
	}
	return text
}

// identityProblems reports problems with this node's identity, most severe first.
func identityProblems(i replica.Identity) []Problem {
	var all []Problem
	switch {
	case i.Stopped:
		all = append(all, Problem{
			Level: "error", Code: CodeIdentityConflict,
			Detail: "another node is running with this node's key; this node has stopped writing, and writes made since it started may be lost",
			Hint:   "stop one of the two nodes and give it a new key with 'p2pnode init --force'",
		})
	case i.Moved:
		all = append(all, Problem{
			Level: "error", Code: CodeIdentityConflict, Detail: "newer state was signed with this node's key, by another process or before this node lost its store",
			Hint: "if the key was copied, stop the other node and give it a new key with 'p2pnode init --force'",
		})
	case i.CopiedAt != nil:
		all = append(all, Problem{
			Level: "warn", Code: CodeIdentityConflict,
			Detail: fmt.Sprintf("a node with a copy of this node's key was started at %s, and has stopped writing", i.CopiedAt),
			Hint:   "create a new key on that machine with 'p2pnode init --force'; if it is not yours, create a new key here",
		})
	}
	if i.Withdrawn > 0 {
		all = append(all, Problem{
			Level: "warn", Code: CodeKeysWithdrawn,
			Detail: fmt.Sprintf("peers had dropped this node's state; it withdrew %d shared keys", i.Withdrawn), Hint: "p2pnode errors " + CodeKeysWithdrawn,
		})
	}
	return all
}

// storageProblems reports a full disk, or a failure to write this node's own state to disk.
func storageProblems(dir string, s replica.Storage) []Problem {
	if free, _, err := diskSpace(dir); err == nil && free < fullBelow {
		s.Fault = syscall.ENOSPC
	}
	if s.Fault == nil || errors.Is(s.Fault, store.ErrClosed) { // ErrClosed: the node is stopping
		return nil
	}
	e := StorageError(dir, s.Fault)
	return []Problem{{Level: "error", Code: e.Code, Detail: e.Detail, Hint: e.Hint}}
}

// label returns a member's name, or its abbreviated id if it has none.
func label(m replica.Member) string {
	if m.Name != "" {
		return m.Name
	}
	id := m.ID.String()
	if len(id) <= 12 {
		return id
	}
	return id[:4] + "…" + id[len(id)-4:]
}

// Peers returns the connected peers, sorted by id.
func (n *Node) Peers() []Peer {
	names := n.names()
	var all []Peer
	for _, id := range n.host.Network().Peers() {
		conns := n.host.Network().ConnsToPeer(id)
		if len(conns) == 0 {
			continue
		}
		all = append(all, n.peer(id, addrs.BestConn(conns), names[id]))
	}
	slices.SortFunc(all, func(a, b Peer) int { return strings.Compare(string(a.ID), string(b.ID)) })
	return all
}

// names returns the members' display names. It is empty while the replica is not running.
func (n *Node) names() map[peer.ID]string {
	names := map[peer.ID]string{}
	select {
	case <-n.ready:
	default:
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

func (n *Node) peer(id peer.ID, c network.Conn, name string) Peer {
	p := Peer{
		ID: id, Name: name, Direction: "out", Transport: transport(c.RemoteMultiaddr()), Addr: c.RemoteMultiaddr(),
		RTT: n.host.Peerstore().LatencyEWMA(id), Since: c.Stat().Opened, Relayed: addrs.IsCircuit(c.RemoteMultiaddr()),
	}
	if c.Stat().Direction == network.DirInbound {
		p.Direction = "in"
	}
	if agent, err := n.host.Peerstore().Get(id, "AgentVersion"); err == nil {
		p.Agent, _ = agent.(string)
	}
	for _, topic := range n.tracer.Topics(id) {
		name := strings.TrimPrefix(topic, addrs.ProtocolPrefix+n.cfg.Network.Name+"/state/")
		p.Mesh = append(p.Mesh, strings.TrimSuffix(name, "/1"))
	}
	return p
}

func transport(addr multiaddr.Multiaddr) string {
	if name := bootstrap.BrowserTransport(addr); name != "" {
		return name
	}
	if _, err := addr.ValueForProtocol(multiaddr.P_QUIC_V1); err == nil {
		return "quic-v1"
	}
	if _, err := addr.ValueForProtocol(multiaddr.P_UDP); err == nil {
		return "webrtc-direct" // libp2p gives the remote address of an inbound connection only up to the port
	}
	return "tcp"
}
