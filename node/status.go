package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/nonce"
)

// Status sums the node up, as of now.
func (n *Node) Status(ctx context.Context) (Status, error) {
	s := Status{Info: n.Info(), Uptime: time.Since(n.info.Started), Peers: len(n.host.Network().Peers()), Counters: n.Metrics()}
	b := n.bootstrap.State()
	s.Bootstrap = Bootstrap{Wanted: b.Wanted, Connected: b.Connected, Failures: b.Failures}
	s.Joined = s.Peers > 0 || b.Wanted == 0
	members, err := n.replica.Members(ctx)
	if err != nil {
		return Status{}, err
	}
	s.Members, s.Trust = count(members), n.trust(members)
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
	s.ClockOffset, s.Memory = clockOffset(members), Memory{Used: room.Used, Limit: room.Limit}
	s.Problems = slices.Concat(identityProblems(identity), n.accessProblems(access), storageProblems(n.cfg.DataDir, storage),
		recoveryProblems(recovery, members), roomProblems(room, members), n.problems(members, b, access),
		reachProblems(n.Reachability(), s.Uptime), clockProblems(members, n.cfg.Membership.MaxClockSkew))
	return s, nil
}

func count(members []replica.Member) MemberCount {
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
	for _, name := range append([]string{wire.Members}, n.cfg.Network.Topics...) {
		topic, err := n.replica.Topic(name)
		if err != nil {
			return nil, err
		}
		d, err := topic.Digest(ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, TopicStatus{
			Topic: name, Fingerprint: d.Fingerprint, Owners: d.Owners, Keys: d.Keys, Tombstones: d.Tombstones, Bytes: d.Bytes,
			Agree: agree, Of: of, MeshPeers: n.tracer.peers(replica.GossipTopic(n.cfg.Network.Name, name)),
		})
	}
	return all, nil
}

func (n *Node) workStatus(ctx context.Context) (WorkStatus, error) {
	w := WorkStatus{Enabled: n.cfg.Work.Enabled}
	select {
	case <-n.replica.Ready():
	default:
		return w, nil // no pool answers yet
	}
	for _, pool := range n.pools {
		jobs, err := pool.Jobs(ctx)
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
		w.Rate += pool.Rate()
	}
	return w, nil
}

// problems are what an operator may want to act on, worst first.
func (n *Node) problems(members []replica.Member, b bootstrap.State, access replica.AccessList) []Problem {
	var all []Problem
	if n.damaged != nil {
		all = append(all, Problem{
			Level: "error", Code: CodeStoreCorrupt, Detail: n.damaged.Error(), Hint: "p2pnode errors " + CodeStoreCorrupt,
		})
	}
	switch {
	case b.Wanted == 0 || b.Connected+b.Spared > 0:
	case access.Held && access.Role == "": // they refuse it, unless they are away, too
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
			all = append(all, suspected(m, members, time.Now()))
		}
	}
	return all
}

// reachSettles is how long a node may take to find a relay: one that had no place is asked again after half a minute.
const reachSettles = relayRefused + relayAgain

// reachProblems warns of a node that nobody can connect to.
func reachProblems(r Reachability, uptime time.Duration) []Problem {
	if r.Status != ReachPrivate || len(r.Relays)+len(r.Reachable) > 0 || uptime < reachSettles {
		return nil
	}
	return []Problem{{
		Level: "warn", Code: CodeInboundBlocked, Detail: "peers cannot connect to this node, and it has no relay reservation", Hint: "p2pnode netcheck",
	}}
}

// suspected says of a member that is suspect for how long, and how many of the others that could say so do.
func suspected(m replica.Member, members []replica.Member, now time.Time) Problem {
	witnesses := 0
	for _, other := range members {
		if other.ID != m.ID && (other.Status == "alive" || slices.Contains(m.Accusers, other.ID)) {
			witnesses++
		}
	}
	least := ""
	if len(m.Accusers) >= liveness.MaxNamed {
		least = "at least " // no more are named
	}
	return Problem{
		Level: "warn", Code: CodeMemberSuspected, Hint: "p2pnode members " + suffix(m.ID, members),
		Detail: fmt.Sprintf("member %s suspected for %s (phi %.1f) by %s%d of %d", label(m), roughly(now.Sub(m.Since)), m.Phi,
			least, len(m.Accusers), witnesses),
	}
}

// suffix is the end of a member's id that no other member's id has, at least 4 characters.
func suffix(id peer.ID, members []replica.Member) string {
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

// identityProblems are those of this node's own key, worst first.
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

// storageProblems are those of writing this node's own state to disk.
func storageProblems(dir string, s replica.Storage) []Problem {
	if s.Fault == nil || errors.Is(s.Fault, store.ErrClosed) { // the node stops
		return nil
	}
	e := StorageError(dir, s.Fault)
	return []Problem{{Level: "error", Code: e.Code, Detail: e.Detail, Hint: e.Hint}}
}

// label is what people call a member: its name, or else the ends of its id.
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

// Peers are the connected peers, one row each, sorted by id.
func (n *Node) Peers() []Peer {
	names := n.names()
	var all []Peer
	for _, id := range n.host.Network().Peers() {
		conns := n.host.Network().ConnsToPeer(id)
		if len(conns) == 0 {
			continue
		}
		all = append(all, n.peer(id, best(conns), names[id]))
	}
	slices.SortFunc(all, func(a, b Peer) int { return strings.Compare(string(a.ID), string(b.ID)) })
	return all
}

// names are the names that members give themselves; none while the replica does not run.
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

// best is the connection that is used first: a direct one, then one through a relay without a limit; of several the oldest.
func best(conns []network.Conn) network.Conn {
	detour := func(c network.Conn) int {
		switch {
		case c.Stat().Limited:
			return 2
		case isCircuit(c.RemoteMultiaddr()):
			return 1
		}
		return 0
	}
	return slices.MinFunc(conns, func(a, b network.Conn) int {
		return cmp.Or(cmp.Compare(detour(a), detour(b)), a.Stat().Opened.Compare(b.Stat().Opened))
	})
}

func (n *Node) peer(id peer.ID, c network.Conn, name string) Peer {
	p := Peer{
		ID: id, Name: name, Direction: "out", Transport: transport(c.RemoteMultiaddr()), Addr: c.RemoteMultiaddr(),
		RTT: n.host.Peerstore().LatencyEWMA(id), Since: c.Stat().Opened, Relayed: isCircuit(c.RemoteMultiaddr()),
	}
	if c.Stat().Direction == network.DirInbound {
		p.Direction = "in"
	}
	if agent, err := n.host.Peerstore().Get(id, "AgentVersion"); err == nil {
		p.Agent, _ = agent.(string)
	}
	for _, topic := range n.tracer.topics(id) {
		name := strings.TrimPrefix(topic, prefix+n.cfg.Network.Name+"/state/")
		p.Mesh = append(p.Mesh, strings.TrimSuffix(name, "/1"))
	}
	return p
}

func transport(addr multiaddr.Multiaddr) string {
	if _, err := addr.ValueForProtocol(multiaddr.P_QUIC_V1); err == nil {
		return "quic-v1"
	}
	return "tcp"
}
