// This file holds the membership API: node descriptions, the member list, and leaving the network.

package replica

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/deep"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/session"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Description is the metadata that a node advertises about itself. Empty fields are not published.
type Description struct {
	Name  string // at most 64 bytes
	Agent string // program and version, at most 64 bytes
	Tags  map[string]string
	Addrs []byte // signed peer record, as a marshalled libp2p envelope

	Coordinate []byte // network coordinate, as encoded by package vivaldi

	// IP is the one of the IP addresses in Addrs under which the node and its services are listed. A space and one of the
	// other IP family may follow. If it is empty, readers guess; "none" means that the node has no usable address.
	IP string
}

// values returns the entries that represent d, in a fixed order. An empty value means that the field is not published.
func (d *Description) values() []gossipstate.Mutation {
	var tags []byte
	if len(d.Tags) > 0 {
		var err error
		if tags, err = json.Marshal(d.Tags); err != nil {
			panic("replica: strings always have a JSON form: " + err.Error())
		}
	}
	return []gossipstate.Mutation{
		{Key: holder.KeyName, Value: []byte(d.Name)}, {Key: holder.KeyAgent, Value: []byte(d.Agent)},
		{Key: holder.KeyTags, Value: tags}, {Key: holder.KeyAddrs, Value: d.Addrs}, {Key: holder.KeyCoord, Value: d.Coordinate},
		{Key: holder.KeyIP, Value: []byte(d.IP)},
	}
}

// Validate returns a *gossipstate.KeyError if a field is too long, and nil otherwise.
func (d *Description) Validate() error {
	for _, m := range d.values() {
		if limit := holder.MaxFieldSize(m.Key); len(m.Value) > limit {
			return &gossipstate.KeyError{Key: m.Key, Reason: fmt.Sprintf("%d bytes, the limit is %d", len(m.Value), limit)}
		}
	}
	return nil
}

// onlyTags reports whether Tags is the only field of d that is set.
func (d *Description) onlyTags() bool {
	return d.Tags != nil && !slices.ContainsFunc(d.values(), func(m gossipstate.Mutation) bool { return m.Key != holder.KeyTags && len(m.Value) > 0 })
}

// Describe publishes d as this node's description on "members". If Tags is the only field that is set, only the tags change, as with
// SetTags. Otherwise d replaces the whole description, except for addresses that Config.AdvertiseAddrs maintains. Unchanged fields are
// not written again. Possible errors are *gossipstate.KeyError, ErrIdentityConflict and ErrStopped.
func (r *Replica) Describe(ctx context.Context, d Description) error {
	if d.onlyTags() {
		return r.SetTags(ctx, d.Tags)
	}
	return r.describe(ctx, d, func(key string) bool { return key != holder.KeyAddrs || !r.cfg.AdvertiseAddrs })
}

// SetTags replaces this node's tags, and keeps the rest of its description. A nil map removes all tags. The errors are those of
// Describe. The next process starts with Config.Description again. For the replica of a node.Node, use Node.SetTags instead, because the
// node publishes its own tags again whenever its description changes.
func (r *Replica) SetTags(ctx context.Context, tags map[string]string) error {
	return r.describe(ctx, Description{Tags: tags}, func(key string) bool { return key == holder.KeyTags })
}

// describe publishes the fields of d whose keys are selected.
func (r *Replica) describe(ctx context.Context, d Description, selected func(key string) bool) error {
	if err := d.Validate(); err != nil {
		return err
	}
	if err := r.awaitReady(ctx); err != nil {
		return err
	}
	var err error
	stopped := r.do(ctx, func(t *loop) {
		mutations := slices.DeleteFunc(t.view.DescriptionChanges(deep.Copy(d.values())), func(m gossipstate.Mutation) bool { return !selected(m.Key) })
		if len(mutations) > 0 {
			_, err = t.holder.Commit(t.view.Members(), t.view.WithTopicList(mutations), time.Now())
		}
	})
	return errors.Join(stopped, err)
}

// tagsOf returns the tags of owner. Malformed tags are the owner's fault and are shown as no tags.
func tagsOf(view *holder.View, owner gossipstate.ID) map[string]string {
	encoded := view.Described(owner, holder.KeyTags)
	if encoded == nil {
		return nil
	}
	var tags map[string]string
	_ = json.Unmarshal(encoded, &tags)
	return tags
}

// Members returns all members, including this node, sorted by owner ID.
func (r *Replica) Members(ctx context.Context) (members []Member, err error) {
	err = r.read(ctx, func(t *loop) {
		all := t.view.Live.Members(time.Now())
		members = slices.Grow(members, len(all))
		for _, m := range all {
			out := Member{
				ID: PeerOf(m.Owner), Name: t.view.NameOf(m.Owner), Self: m.Owner == r.self, Status: m.Status.String(), Phi: m.Phi,
				Heard: m.Heard, Generation: m.Generation, Version: m.Version, Agent: string(t.view.Described(m.Owner, holder.KeyAgent)),
				Since: m.Since, Accusers: peersOf(m.Accusers), Refuter: peerOrNone(m.Refuter), Refuted: m.Refuted,
			}
			if out.Self && !t.view.Me.Published { // the stored status is that of the previous run
				out.Status = liveness.Alive.String()
			}
			out.Tags, out.Topics = tagsOf(t.view, m.Owner), t.view.Lists.TopicsOf(m.Owner)
			out.Refuses = (m.Status == liveness.Suspect || m.Status == liveness.Dead) && t.view.Live.Refuses(m.Owner)
			out.Equivocated, out.NameTaken = t.view.Flagged(m.Owner), t.view.NameTaken(m.Owner, out.Name)
			out.ReadOnly = t.view.Access().ReadOnly(m.Owner)
			out.Clock, out.ClockKnown = m.Clock, m.ClockKnown && m.Neighbour // either clock may have been set since
			if l := t.links[out.ID]; l != nil && l.beats != nil {
				out.Neighbour, out.Agrees = true, l.beats.Agrees
			}
			members = append(members, out)
		}
	})
	return members, err
}

// Phis returns the suspicion level (phi) of each neighbour and of each suspect or dead member. Phi means little for other members.
func (r *Replica) Phis(ctx context.Context) (map[peer.ID]float64, error) {
	phis := map[peer.ID]float64{}
	err := r.do(ctx, func(t *loop) {
		for owner, phi := range t.view.Live.Phis(time.Now()) {
			phis[PeerOf(owner)] = phi
		}
	})
	return phis, err
}

// Grace returns the scheduling-lag allowance: the extra time that this node allows before it considers a member silent, because the node
// itself is starved of CPU. It is normally 0. See liveness.Table.SetGrace.
func (r *Replica) Grace(ctx context.Context) (grace time.Duration, err error) {
	err = r.do(ctx, func(t *loop) { grace = t.view.Meter.Grace() })
	return grace, err
}

// Story returns a member's status history in this process, oldest first: the transition by which it became known, and its last 15
// changes. It returns ErrNotFound for an unknown member.
func (r *Replica) Story(ctx context.Context, member peer.ID) (story []Transition, err error) {
	owner, err := OwnerOf(member)
	if err != nil {
		return nil, err
	}
	known := false
	stopped := r.do(ctx, func(t *loop) {
		known = t.view.Live.Status(owner) != 0
		all := t.view.Live.Story(owner)
		for i := range all {
			story = append(story, transitionOf(t.view, &all[i]))
		}
	})
	switch {
	case stopped != nil:
		return nil, stopped
	case !known:
		return nil, ErrNotFound
	}
	return story, nil
}

// Neighbours returns the number of neighbours whose last beat carried this node's fingerprints on all topics, and the total number of
// neighbours.
func (r *Replica) Neighbours(ctx context.Context) (agree, of int, err error) {
	err = r.do(ctx, func(t *loop) {
		for _, l := range t.links {
			if l.beats != nil && l.beats.TheirTopics != nil {
				of++
				if l.beats.Agrees {
					agree++
				}
			}
		}
	})
	return agree, of, err
}

const (
	leaveLinger = 500 * time.Millisecond // extra time for the other connected peers, once policy.LeavePeers have confirmed
)

// Leave announces that this node is shutting down deliberately. It waits up to 5 s until three peers have the announcement, or all
// connected peers if there are fewer. Run continues until Close is called, which makes the announcement itself if Leave
// has not.
func (r *Replica) Leave(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, policy.LeaveTimeout)
	defer cancel()
	var peers []peer.ID
	var last gossipstate.Version
	var err error
	if stopped := r.do(ctx, func(t *loop) { peers, last, err = t.publishLeaving() }); stopped != nil {
		return stopped
	}
	if err != nil || len(peers) == 0 {
		return err
	}
	defer r.departed.Store(true)
	told := make(chan struct{}, len(peers))
	var g errgroup.Group
	g.SetLimit(2 * policy.LeavePeers)
	for _, p := range peers {
		g.Go(func() error {
			if r.pushOwnState(ctx, p, last) == nil {
				told <- struct{}{}
			}
			if len(told) >= policy.LeavePeers { // enough to spread it, but the others should get it before the port closes
				time.AfterFunc(leaveLinger, cancel)
			}
			return nil
		})
	}
	_ = g.Wait() // failures show in the number of confirmations
	if need := min(policy.LeavePeers, len(peers)); len(told) < need {
		return fmt.Errorf("only %d of %d peers confirmed that this node is leaving", len(told), need)
	}
	return nil
}

// pushOwnState syncs with p and confirms that p has this node's state at version v. The confirmation is needed because data that was
// only sent may be lost when this process exits.
func (r *Replica) pushOwnState(ctx context.Context, p peer.ID, v gossipstate.Version) error {
	_, err := r.openSession(ctx, syncRequest{peer: p, topics: r.topicNames()}, func(ctx context.Context, s *session.Session) error {
		if err := s.SyncAll(ctx); err != nil {
			return err
		}
		items, err := s.Digests(digestQuery{topic: wire.Members, owner: r.self}.frame())
		if err == nil && !r.includesOwn(items, v) {
			err = fmt.Errorf("peer %s has not received the write", p)
		}
		return err
	})
	return err
}

// publishLeaving signs the last digest of this process. It returns the peers to notify and the version that they must confirm.
func (t *loop) publishLeaving() ([]peer.ID, gossipstate.Version, error) {
	if !t.view.Me.Writable() {
		return nil, 0, nil
	}
	if err := t.holder.PublishLeaving(time.Now()); err != nil {
		return nil, 0, err
	}
	var peers []peer.ID
	for _, l := range t.links {
		if l.TakesSyncs {
			peers = append(peers, l.peer)
		}
	}
	last, _, _ := t.view.Members().State.Digest(t.r.self)
	return peers, last.Version, nil
}
