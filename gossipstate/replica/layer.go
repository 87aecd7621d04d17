package replica

// This file holds what layers on top of the state need from a replica: broadcasts, rings, aggregates and queries.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"

	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate"
)

// Network returns the name of the replica's network.
func (r *Replica) Network() string { return r.cfg.Network }

// Host returns the replica's host. Its streams are restricted to admitted peers, so a layer must register its
// protocols here.
func (r *Replica) Host() host.Host { return r.host }

// Generation returns the generation in which this node signs. It waits until the node has published itself. The generation is higher
// in every process, and rises within one only after an identity conflict or on a return to a topic that it has left.
// Errors: ErrStopped and that of ctx.
func (r *Replica) Generation(ctx context.Context) (g gossipstate.Generation, err error) {
	if err := r.awaitReady(ctx); err != nil {
		return 0, err
	}
	err = r.do(ctx, func(t *loop) { g = t.view.Me.Generation })
	return g, err
}

// Stream opens a stream to a member. If the member is not connected, Stream dials the addresses that it has signed. The connection may be
// a relayed one. ctx bounds only the opening.
func (r *Replica) Stream(ctx context.Context, member peer.ID, id protocol.ID) (network.Stream, error) {
	owner, err := OwnerOf(member)
	if err != nil {
		return nil, err
	}
	if r.host.Network().Connectedness(member) == network.NotConnected {
		if err := r.do(ctx, func(t *loop) { t.dialTarget(owner) }); err != nil {
			return nil, err
		}
	}
	s, err := conns.For(r.host, conns.Request).NewStream(network.WithAllowLimitedConn(ctx, string(id)), member, id)
	if err != nil {
		return nil, fmt.Errorf("opening a stream to %s: %w", member, err)
	}
	return s, nil
}

// HasAuthorities reports whether the network admits only members that an authority has granted.
func (r *Replica) HasAuthorities() bool { return r.gate.Private() }

// Admitted reports whether this node takes part in the network: its access list, if any, names it, and its peers do not refuse it. It is
// cheaper than Access. Errors: ErrStopped and that of ctx.
func (r *Replica) Admitted(ctx context.Context) (admitted bool, err error) {
	err = r.read(ctx, func(t *loop) { admitted = t.view.Admitted() })
	return admitted, err
}

// ReadOnly reports whether the access list gives p the role gossipstate.RoleReadOnly.
func (r *Replica) ReadOnly(p peer.ID) bool {
	if !r.gate.Private() {
		return false
	}
	owner, err := OwnerOf(p)
	return err == nil && r.gate.List().ReadOnly(owner)
}

// Contributes reports whether the keys of p count for the layer that uses prefix. In a non-private network everyone's do. With authorities
// those of every member do, unless there is a write rule for exactly that prefix: then only those of the writers that it names.
// Those of a read-only member never count.
func (r *Replica) Contributes(p peer.ID, prefix string) bool { return r.ContributesUnder(p, prefix) }

// ContributesUnder is like Contributes for the first of the prefixes that has a write rule.
func (r *Replica) ContributesUnder(p peer.ID, prefixes ...string) bool {
	if !r.gate.Private() {
		return true
	}
	owner, err := OwnerOf(p)
	list := r.gate.List()
	member := err == nil && list.Member(owner) && !list.ReadOnly(owner)
	for _, prefix := range prefixes {
		if ruled, writers, _ := list.Writers().Rule(prefix); ruled == prefix {
			return member && slices.Contains(writers, owner)
		}
	}
	return member
}

// Excludes reports whether the topic has a write rule of its own that does not name p. See gossipstate.TopicRule.
func (t *Topic) Excludes(p peer.ID) bool {
	if !t.r.gate.Private() {
		return false
	}
	owner, err := OwnerOf(p)
	return err != nil || t.r.gate.List().On(t.name).Writers().Excludes(owner)
}

// FormerWork returns the keys under gossipstate.WorkPrefix of the owners that were retired, revoked or forgotten in the
// last 30 s in which this node could write, also before a restart. They are in the order in which they were removed.
// Only Owner, Key and Value are set.
func (t *Topic) FormerWork(ctx context.Context) (values []Value, err error) {
	err = t.read(ctx, func(tb *loop, tt *topicState) {
		for _, k := range tt.FormerWork() {
			if _, returned := tt.State.Item(k.Owner); !returned || tb.view.Access().ReadOnly(k.Owner) {
				values = append(values, Value{Owner: PeerOf(k.Owner), Key: k.Key, Value: k.Value}.owned())
			}
		}
	})
	return values, err
}

// Revoked reports whether an authority has revoked p, and not just retired it.
func (t *Topic) Revoked(ctx context.Context, p peer.ID) (revoked bool, err error) {
	owner, err := OwnerOf(p)
	if err != nil {
		return false, err
	}
	err = t.read(ctx, func(tb *loop, _ *topicState) {
		list := tb.view.Access()
		revoked = list != nil && list.Distrusted(owner)
	})
	return revoked, err
}

// AnnouncementPrefix, followed by a name, is the key of an announcement on the topic members.
const AnnouncementPrefix = "announce/"

// Announce publishes a small value about this process on the topic members. Every member receives it before it learns
// of a later Leave. The value is published even if it cannot be stored, so it may or may not outlast the process, and
// should name the generation that it describes.
//
// Errors: *gossipstate.KeyError, *gossipstate.QuotaError, ErrIdentityConflict, ErrStopped and that of ctx.
func (r *Replica) Announce(ctx context.Context, name, value string) (err error) {
	if err := r.awaitReady(ctx); err != nil {
		return err
	}
	stopped := r.do(ctx, func(t *loop) { err = t.holder.Announce(AnnouncementPrefix+name, value, time.Now()) })
	return cmp.Or(stopped, err)
}
