package api

import (
	"context"
	"iter"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/nonce/worker"
)

// Node is the interface through which the API accesses a node. Its methods must be safe for concurrent use.
type Node interface {
	Info() node.Info
	Ready() <-chan struct{} // closed once the node is running
	Status(ctx context.Context) (node.Status, error)
	Readiness(ctx context.Context) []node.Check
	Health(ctx context.Context) []node.Check
	// PhiHistory returns a member's phi over the last minute, sampled every node.PhiEvery, oldest first.
	PhiHistory(member peer.ID) []float64
	// Reach returns the reachability of each member that advertises an address.
	Reach(ctx context.Context) (map[peer.ID]node.Reach, error)
	Peers() []node.Peer
	// Connect connects to a peer, using its known addresses if info has none. Disconnect reports whether the peer was connected.
	// Ping pings a connected peer.
	Connect(ctx context.Context, info peer.AddrInfo) error
	Disconnect(id peer.ID) (was bool, err error)
	Ping(ctx context.Context, id peer.ID) (node.Pong, error)
	// Netcheck diagnoses connectivity to and from the node, or to one peer if about is not empty.
	Netcheck(ctx context.Context, about peer.ID) (node.Netcheck, error)
	Metrics() []node.Metric
	Members(ctx context.Context) ([]replica.Member, error)
	// Access returns the access list. EditAccess and Forget change it. In a non-private network, Forget affects only this node.
	Access(ctx context.Context) (replica.AccessList, error)
	EditAccess(ctx context.Context, edit replica.AccessEdit) (changed bool, err error)
	Forget(ctx context.Context, member peer.ID) (changed bool, err error)
	WatchMembers(ctx context.Context) iter.Seq2[replica.Transition, error]
	// Story returns a member's status history, oldest first: how it became known, and its last 15 changes.
	Story(ctx context.Context, member peer.ID) ([]replica.Transition, error)
	// Topic returns a state topic. "" selects the node's first topic.
	Topic(name string) (Topic, error)
	// Work returns the jobs of a topic. "" selects the node's first topic.
	Work(topic string) (Jobs, error)
	Export(ctx context.Context, o replica.ExportOptions) iter.Seq2[*replica.Snapshot, error]
	// Import starts an import of snapshots.
	Import(dryRun bool) Importer
}

// Importer imports snapshots. It has the methods of replica.Import.
type Importer interface {
	Add(ctx context.Context, s *replica.Snapshot) (replica.ImportResult, error)
	// Flush waits until everything that was added is on disk.
	Flush(ctx context.Context) error
}

// Topic is the interface through which the API accesses a replicated topic. *replica.Topic implements it.
type Topic interface {
	Name() string
	Set(ctx context.Context, key string, value []byte, o replica.WriteOptions) (replica.Written, error)
	Delete(ctx context.Context, key string, o replica.WriteOptions) (replica.Written, error)
	Get(ctx context.Context, key string, owner peer.ID) (replica.Value, error)
	Prove(ctx context.Context, key string, owner peer.ID) (gossipstate.Proof, error)
	List(ctx context.Context, o replica.ListOptions) ([]replica.Value, error)
	History(ctx context.Context, key string, owner peer.ID) (replica.Versions, error)
	Watch(ctx context.Context, prefix string) iter.Seq2[replica.Event, error]
	Resume(ctx context.Context, prefix string, since uint64) iter.Seq2[replica.Event, error]
	Digest(ctx context.Context) (replica.Digest, error)
	Ask(ctx context.Context) ([]replica.Agreement, error)
	WaitSeen(ctx context.Context, v gossipstate.Version, n int) (seen, of int, err error)
}

// Of adapts n to the Node interface.
//
// A program may wrap the result to override some methods. The server still offers every route, provided that the wrapper's Info
// returns the Info of n, whose fields it may change. Operations for which the interfaces have no method, such as locks, rings,
// restoring a backup and writing several keys at once, go directly to n. A wrapper therefore cannot restrict access: use tokens.
func Of(n *node.Node) Node { return ofNode{n} }

// fullNode returns the node for the operations that the interface Node does not cover.
func (s *Server) fullNode() (*node.Node, error) {
	if s.full == nil {
		return nil, problem(node.CodeNotFound, "this server's node does not offer the operation",
			"create the server with api.Of, or with a wrapper of it that passes on Info")
	}
	return s.full, nil
}

// extension returns the implementation of T, an optional method of a Node: the server's Node if it has the method, and otherwise
// the node behind it. If the required methods suffice for the request, it never bypasses a wrapper, which may override them.
func extension[T any](s *Server, requiredSuffice bool) (T, bool) {
	n, ok := s.node.(T)
	if !ok && !requiredSuffice && s.full != nil {
		n, ok = Of(s.full).(T)
	}
	return n, ok
}

type ofNode struct{ *node.Node }

func (n ofNode) Members(ctx context.Context) ([]replica.Member, error) {
	return n.Replica().Members(ctx)
}

func (n ofNode) Access(ctx context.Context) (replica.AccessList, error) {
	return n.Replica().Access(ctx)
}

func (n ofNode) EditAccess(ctx context.Context, edit replica.AccessEdit) (bool, error) {
	return n.Replica().EditAccess(ctx, edit)
}

func (n ofNode) Forget(ctx context.Context, member peer.ID) (bool, error) {
	return n.Replica().Forget(ctx, member)
}

func (n ofNode) WatchMembers(ctx context.Context) iter.Seq2[replica.Transition, error] {
	return n.Replica().WatchMembers(ctx)
}

func (n ofNode) Story(ctx context.Context, member peer.ID) ([]replica.Transition, error) {
	return n.Replica().Story(ctx, member)
}

func (n ofNode) Export(ctx context.Context, o replica.ExportOptions) iter.Seq2[*replica.Snapshot, error] {
	return n.Replica().Export(ctx, o)
}

func (n ofNode) Import(dryRun bool) Importer { return n.Replica().Import(dryRun) }

func (n ofNode) Topic(name string) (Topic, error) {
	t, err := n.Node.Topic(name)
	if err != nil {
		return nil, err // return a nil interface, not one that holds a nil pointer
	}
	return t, nil
}

func (n ofNode) Work(topic string) (Jobs, error) {
	p, err := n.Node.Work(topic)
	if err != nil {
		return nil, err
	}
	return p, nil
}

var (
	_ Topic = (*replica.Topic)(nil)
	_ Jobs  = (*worker.Pool)(nil)
)
