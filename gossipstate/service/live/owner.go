// This file derives one member's part of the catalog.

package live

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
)

// maxPartial is the number of changed keys above which all instances of their owner are listed again (guess).
const maxPartial = 64

// owner is what the reader knows of one member.
type owner struct {
	records
	node  *service.Node // nil if it is no member
	addrs []netip.Addr  // the last that node had

	// These are read only while it has instances.
	member    replica.Member
	announced announcement

	lostAt time.Time              // since when an outage hides it; zero if none does
	lostIn gossipstate.Generation // its generation then, until the outage ends
}

// isPartial reports whether the changes, which are not applied yet, affect only the instances that they name.
func (o *owner) isPartial(changes keyChanges) bool {
	if _, switched := changes[service.MaintenanceKey]; switched || len(o.byID) == 0 {
		return false
	}
	return len(changes) <= maxPartial && len(o.byID)+len(changes) <= service.MaxInstances
}

// hasRestarted reports whether one of the instances has a result from a later process than the known one. No watch
// reports a restart that was too short for a change of status.
func (o *owner) hasRestarted(instances []string) bool {
	return slices.ContainsFunc(instances, func(id string) bool { return o.get(id).Checked > o.member.Generation })
}

// needsRecheck reports whether the listing may change without an event.
func (o *owner) needsRecheck(now time.Time, staleFor time.Duration) bool {
	if o.node == nil || o.member.ID == "" {
		return false
	}
	fleeting := o.member.Status != o.node.Status // the watch skips a status that lasts only a moment
	return fleeting || o.announced.inRestart(now) || o.isStale(now, staleFor)
}

func (o *owner) isStale(now time.Time, staleFor time.Duration) bool {
	return !o.lostAt.IsZero() && now.Sub(o.lostAt) < staleFor
}

func (o *owner) setNode(n *service.Node) {
	if o.node = n; n != nil && len(n.Addrs) > 0 {
		o.addrs = n.Addrs
	}
}

// listedNode returns the node as the catalog shows it.
func (o *owner) listedNode(now time.Time, staleFor time.Duration) *service.Node {
	if o.node == nil || o.member.ID == "" {
		return o.node
	}
	n := *o.node
	n.Status = o.member.Status // which was read together with the generation
	n.Restarting = !n.Up() && o.member.Generation == o.announced.Generation && o.announced.inRestart(now)
	if o.announced.inRestart(now) {
		n.Addrs = o.addrs // a starting node may not have published its own yet
	}
	if o.isStale(now, staleFor) {
		n.StaleSince = o.lostAt
	}
	return &n
}

// update returns the state of the given instances of a member.
func (r *reader) update(id peer.ID, instances []string, now time.Time) service.Update {
	o := r.owner(id)
	u := service.Update{ID: id.String(), Node: o.listedNode(now, r.s.cfg.StaleFor)}
	if o.member.ID == "" || !o.member.MayHold(r.s.topic.Name()) {
		return u
	}
	g := cmp.Or(o.lostIn, o.member.Generation) // after an outage, news of a restart arrives before the new results
	for _, instance := range instances {
		if d := o.byID[instance]; d != nil && r.s.mayOffer(id, d.Name) {
			u.Entries = append(u.Entries, o.entry(o.announced.amend(d.Record, g, now), g))
		}
	}
	return u
}
