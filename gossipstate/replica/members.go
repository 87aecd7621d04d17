// This file holds the membership API: node descriptions, the member list, and leaving the network.

package replica

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Keys on "members" under which every node describes itself, and their size limits.
const (
	descriptionPrefix = "node."

	keyName  = "node.name"  // UTF-8
	keyAgent = "node.agent" // UTF-8
	keyTags  = "node.tags"  // JSON object of strings
	keyAddrs = "node.addrs" // libp2p signed peer record
	keyIP    = "node.ip"    // the chosen addresses, as text
	keyCoord = "node.coord" // network coordinate

	maxName  = 64      // bytes
	maxTags  = 1024    // bytes of JSON
	maxAddrs = 4 << 10 // bytes; libp2p's own limit for a signed record is larger
	maxIP    = 64      // bytes
	maxCoord = 41      // bytes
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
		{Key: keyName, Value: []byte(d.Name)}, {Key: keyAgent, Value: []byte(d.Agent)},
		{Key: keyTags, Value: tags}, {Key: keyAddrs, Value: d.Addrs}, {Key: keyCoord, Value: d.Coordinate},
		{Key: keyIP, Value: []byte(d.IP)},
	}
}

// maxFieldSize returns the size limit, in bytes, of the description field with the given key.
func maxFieldSize(key string) int {
	switch key {
	case keyName, keyAgent:
		return maxName
	case keyTags:
		return maxTags
	case keyAddrs:
		return maxAddrs
	case keyIP:
		return maxIP
	case keyCoord:
		return maxCoord
	case keyLimits:
		return maxLimits
	default:
		return wire.MaxValue
	}
}

// Validate returns a *gossipstate.KeyError if a field is too long, and nil otherwise.
func (d *Description) Validate() error {
	for _, m := range d.values() {
		if limit := maxFieldSize(m.Key); len(m.Value) > limit {
			return &gossipstate.KeyError{Key: m.Key, Reason: fmt.Sprintf("%d bytes, the limit is %d", len(m.Value), limit)}
		}
	}
	return nil
}

// onlyTags reports whether Tags is the only field of d that is set.
func (d *Description) onlyTags() bool {
	return d.Tags != nil && !slices.ContainsFunc(d.values(), func(m gossipstate.Mutation) bool { return m.Key != keyTags && len(m.Value) > 0 })
}

// Describe publishes d as this node's description on "members". If Tags is the only field that is set, only the tags change, as with
// SetTags. Otherwise d replaces the whole description, except for addresses that Config.AdvertiseAddrs maintains. Unchanged fields are
// not written again. Possible errors are *gossipstate.KeyError, ErrIdentityConflict and ErrStopped.
func (r *Replica) Describe(ctx context.Context, d Description) error {
	if d.onlyTags() {
		return r.SetTags(ctx, d.Tags)
	}
	return r.describe(ctx, d, func(key string) bool { return key != keyAddrs || !r.cfg.AdvertiseAddrs })
}

// SetTags replaces this node's tags, and keeps the rest of its description. A nil map removes all tags. The errors are those of
// Describe. The next process starts with Config.Description again. For the replica of a node.Node, use Node.SetTags instead, because the
// node publishes its own tags again whenever its description changes.
func (r *Replica) SetTags(ctx context.Context, tags map[string]string) error {
	return r.describe(ctx, Description{Tags: tags}, func(key string) bool { return key == keyTags })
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
		mutations := slices.DeleteFunc(t.members().descriptionChanges(&d, encodeLimits(r.limits(), r.keepsKeys())), func(m gossipstate.Mutation) bool { return !selected(m.Key) })
		if len(mutations) > 0 {
			_, err = t.commit(t.members(), t.owners().withTopicList(mutations), time.Now())
		}
	})
	return errors.Join(stopped, err)
}

// descriptionChanges returns the mutations that make d this node's description and advertise its limits. tt must be the members topic.
func (tt *topicState) descriptionChanges(d *Description, limits []byte) []gossipstate.Mutation {
	var mutations []gossipstate.Mutation
	for _, m := range append(d.values(), gossipstate.Mutation{Key: keyLimits, Value: limits}) {
		rec := tt.state.GetOwned(tt.self, m.Key)
		switch {
		case len(m.Value) == 0 && rec.Live():
			mutations = append(mutations, gossipstate.Mutation{Key: m.Key, Delete: true})
		case len(m.Value) > 0 && (!rec.Live() || !bytes.Equal(rec.Entry.Value, m.Value)):
			mutations = append(mutations, m)
		}
	}
	return mutations
}

// describedAs returns the value that owner publishes under key, or nil if it is absent or too long. tt must be the members topic.
func (tt *topicState) describedAs(owner gossipstate.ID, key string) []byte {
	if rec := tt.state.GetOwned(owner, key); rec.Live() && len(rec.Entry.Value) <= maxFieldSize(key) {
		return rec.Entry.Value
	}
	return nil
}

// nameOf returns the name that owner's invite gave it, or else the one that it publishes. tt must be the members topic.
func (tt *topicState) nameOf(owner gossipstate.ID) string {
	if tt.access != nil && tt.access.FixedName(owner) != "" {
		return tt.access.FixedName(owner)
	}
	return string(tt.describedAs(owner, keyName))
}

// nameTaken reports whether the access list gives name to another than owner. tt must be the members topic.
func (tt *topicState) nameTaken(owner gossipstate.ID, name string) bool {
	if tt.access == nil {
		return false
	}
	holder, held := tt.access.NameHolder(name)
	return held && holder != owner
}

// tagsOf returns the tags of owner. Malformed tags are the owner's fault and are shown as no tags.
func (tt *topicState) tagsOf(owner gossipstate.ID) map[string]string {
	encoded := tt.describedAs(owner, keyTags)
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
		all := t.live.Members(time.Now())
		members = slices.Grow(members, len(all))
		for _, m := range all {
			out := Member{
				ID: PeerOf(m.Owner), Name: t.members().nameOf(m.Owner), Self: m.Owner == r.self, Status: m.Status.String(), Phi: m.Phi,
				Heard: m.Heard, Generation: m.Generation, Version: m.Version, Agent: string(t.members().describedAs(m.Owner, keyAgent)),
				Since: m.Since, Accusers: peersOf(m.Accusers), Refuter: peerOrNone(m.Refuter), Refuted: m.Refuted,
			}
			if out.Self && !t.me.Published { // the stored status is that of the previous run
				out.Status = liveness.Alive.String()
			}
			out.Tags, out.Topics = t.members().tagsOf(m.Owner), t.owners().topicsOf(m.Owner)
			out.Refuses = (m.Status == liveness.Suspect || m.Status == liveness.Dead) && t.live.Refuses(m.Owner)
			out.Equivocated, out.NameTaken = t.flagged(m.Owner), t.members().nameTaken(m.Owner, out.Name)
			out.ReadOnly = t.access.list.ReadOnly(m.Owner)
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
		for owner, phi := range t.live.Phis(time.Now()) {
			phis[PeerOf(owner)] = phi
		}
	})
	return phis, err
}

// Grace returns the scheduling-lag allowance: the extra time that this node allows before it considers a member silent, because the node
// itself is starved of CPU. It is normally 0. See liveness.Table.Grace.
func (r *Replica) Grace(ctx context.Context) (grace time.Duration, err error) {
	err = r.do(ctx, func(t *loop) { grace = t.meter.Grace() })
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
		known = t.live.Status(owner) != 0
		all := t.live.Story(owner)
		for i := range all {
			story = append(story, t.members().transition(&all[i]))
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
// connected peers if there are fewer. Run continues until Close is called.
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
	_, err := r.openSession(ctx, p, r.topicNames(), func(ctx context.Context, s *session) error {
		if err := s.syncAll(ctx); err != nil {
			return err
		}
		return s.hasOwn(wire.Members, v)
	})
	return err
}

// publishLeaving signs the last digest of this process. It returns the peers to notify and the version that they must confirm.
func (t *loop) publishLeaving() ([]peer.ID, gossipstate.Version, error) {
	if !t.me.Writable() {
		return nil, 0, nil
	}
	t.me.Status = wire.Leaving
	if _, err := t.commit(t.members(), t.engine.WithdrawAccusations(), time.Now()); err != nil {
		return nil, 0, err
	}
	var peers []peer.ID
	for _, l := range t.links {
		if l.TakesSyncs {
			peers = append(peers, l.peer)
		}
	}
	last, _, _ := t.members().state.Digest(t.r.self)
	return peers, last.Version, nil
}
