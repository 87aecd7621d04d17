// This file holds FollowMembers, a watch on the member list that starts with a snapshot.

package replica

import (
	"context"
	"encoding/json"
	"iter"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/discovery/addrrank"
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// MemberInfo is a member's status and what it publishes about itself. The zero value means no member.
type MemberInfo struct {
	ID     peer.ID
	Self   bool
	Status string // alive, suspect, dead or left
	Name   string
	Agent  string
	Tags   map[string]string     // nil if it has none
	Addrs  []multiaddr.Multiaddr // from its signed peer record; nil if it publishes none (see Config.AdvertiseAddrs)
	IPs    []netip.Addr          // its address, then at most one of the other family (see Description.IP)

	NameTaken bool // see Member.NameTaken
}

// MemberEvent is one event of FollowMembers. The receiver owns its maps and slices.
type MemberEvent struct {
	Kind EventKind  // Put for a new or changed member, Deleted for a forgotten one, or Synced at the end of the snapshot
	Old  MemberInfo // as in the previous event about this member; zero if there was none
	New  MemberInfo // zero for Deleted and Synced
}

// FollowMembers yields a Put event for each member, including this node, then Synced, and then an event whenever a member appears, is
// forgotten, or changes its status, name, agent, tags or addresses. A member that is dead or has left stays in the list until it is
// forgotten. The snapshot is taken once the replica is ready.
//
// Applying the events to an empty map always leads to the current member list. A slow reader loses nothing but intermediate states:
// several changes of one member become one event. WatchMembers reports each change of status, with its evidence.
//
// The sequence ends when the caller stops iterating, or with an error when ctx ends or the replica stops. The caller may use any method
// of the replica while iterating.
func (r *Replica) FollowMembers(ctx context.Context) iter.Seq2[MemberEvent, error] {
	return func(yield func(MemberEvent, error) bool) {
		if err := r.followMembers(ctx, func(e MemberEvent) bool { return yield(e, nil) }); err != nil {
			yield(MemberEvent{}, err)
		}
	}
}

// followMembers returns nil once yield returns false. Its feeds only tell it which members to read again.
func (r *Replica) followMembers(ctx context.Context, yield func(MemberEvent) bool) error {
	if err := r.awaitReady(ctx); err != nil {
		return err
	}
	statuses, keys, access := newFeed[Transition](), newFeed[*Event](), newFeed[*Event]()
	if err := r.do(ctx, func(t *loop) {
		t.feeds[statuses], t.topics[wire.Members].feeds[keys] = true, holder.DescriptionPrefix
		t.topics[wire.Members].feeds[access] = gossipstate.AccessPrefix
	}); err != nil {
		return err
	}
	defer r.do(context.WithoutCancel(ctx), func(t *loop) {
		delete(t.feeds, statuses)
		delete(t.topics[wire.Members].feeds, keys)
		delete(t.topics[wire.Members].feeds, access)
	})
	reported := map[peer.ID]memberRecord{}
	largest := 0 // of reported, since it was made
	for first := true; ; first = false {
		stale, missed := takeStale(statuses, keys)
		rules, missedRules := access.take() // they may change whom a name belongs to
		all := first || missed || len(rules) > 0 || missedRules > 0
		if all {
			stale = slices.Collect(maps.Keys(reported))
		}
		current, err := r.memberRecords(ctx, stale, all)
		if err != nil {
			return err
		}
		for _, id := range slices.Sorted(maps.Keys(current)) {
			old, now := reported[id], current[id]
			if old == now {
				continue
			}
			kind := Put
			if reported[id] = now; now == (memberRecord{}) {
				kind = Deleted
				delete(reported, id)
			}
			if !yield(MemberEvent{Kind: kind, Old: r.memberInfo(old), New: r.memberInfo(now)}) {
				return nil
			}
		}
		if largest = max(largest, len(reported)); len(reported) < largest/4 { // Go maps do not shrink by themselves
			reported, largest = maps.Collect(maps.All(reported)), 0
		}
		if first && !yield(MemberEvent{Kind: Synced}) {
			return nil
		}
		select {
		case <-statuses.wake:
		case <-keys.wake:
		case <-access.wake:
		case <-ctx.Done():
			return ctx.Err()
		case <-r.idle:
			return r.errStopped()
		}
	}
}

// takeStale empties the feeds. It returns the members that their events concern, and reports whether events were dropped.
func takeStale(statuses *feed[Transition], keys *feed[*Event]) (stale []peer.ID, missed bool) {
	transitions, missedStatuses := statuses.take()
	for _, tr := range transitions {
		stale = append(stale, tr.ID)
	}
	events, missedKeys := keys.take()
	for _, e := range events {
		stale = append(stale, e.New.Owner)
	}
	slices.Sort(stale)
	return slices.Compact(stale), missedStatuses+missedKeys > 0
}

// memberRecord is a MemberInfo before decoding, which is too slow for the loop. The zero value means no member.
type memberRecord struct {
	owner                        gossipstate.ID
	status                       liveness.Status
	name, agent, tags, addrs, ip string
	nameTaken                    bool
}

// memberRecords returns the records of ids and, if all is set, of every other member.
func (r *Replica) memberRecords(ctx context.Context, ids []peer.ID, all bool) (map[peer.ID]memberRecord, error) {
	var owners []gossipstate.ID
	for _, id := range ids {
		if owner, err := OwnerOf(id); err == nil {
			owners = append(owners, owner)
		}
	}
	records := map[peer.ID]memberRecord{}
	err := r.do(ctx, func(t *loop) {
		if all {
			for _, m := range t.view.Live.Members(time.Now()) {
				owners = append(owners, m.Owner)
			}
		}
		for _, owner := range owners {
			var rec memberRecord
			if status := t.view.Live.Status(owner); status != 0 {
				field := func(key string) string { return string(t.view.Described(owner, key)) }
				name := t.view.NameOf(owner)
				rec = memberRecord{
					owner, status, name, field(holder.KeyAgent), field(holder.KeyTags), field(holder.KeyAddrs), field(holder.KeyIP), t.view.NameTaken(owner, name),
				}
			}
			records[PeerOf(owner)] = rec
		}
	})
	return records, err
}

func (r *Replica) memberInfo(rec memberRecord) MemberInfo {
	if rec == (memberRecord{}) {
		return MemberInfo{}
	}
	info := MemberInfo{
		ID: PeerOf(rec.owner), Self: rec.owner == r.self, Status: rec.status.String(), Name: rec.name, Agent: rec.agent,
		Addrs: recordAddrs(rec.owner, []byte(rec.addrs)), NameTaken: rec.nameTaken,
	}
	info.IPs = addrrank.Chosen(info.Addrs, rec.ip)
	if json.Unmarshal([]byte(rec.tags), &info.Tags) != nil {
		info.Tags = nil // malformed tags are the owner's fault
	}
	return info
}
