// This file holds the problems that both Status and Health report: memory budget, quotas and recovery.

package node

import (
	"fmt"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// maxListed is the maximum number of members named in one problem.
const maxListed = 5

// memoryProblems reports problems with the memory budget, on this node and on other members, and with this node's quotas,
// most severe first.
func memoryProblems(room replica.Room, members []replica.Member) []Problem {
	var all []Problem
	const raise = "raise state.max_memory (in MiB) and restart the node, or delete keys that are no longer needed"
	usage := fmt.Sprintf("%s of %s used", formatBytes(uint64(room.Used)), formatBytes(uint64(room.Limit)))
	switch {
	case len(room.Refused) > 0:
		p := Problem{
			Level: "warn", Code: CodeStateFull, Hint: raise,
			Detail: fmt.Sprintf("state.max_memory is full (%s): this node refuses updates of %s", usage,
				joinLimited(room.Refused, func(id peer.ID) string { return labelOf(id, members) })),
		}
		if room.RefusesEstablished { // otherwise a flood of new identities could fail the health check of every node
			p.Level = "error"
		}
		all = append(all, p)
	case room.Used > room.Limit: // it does not limit this node's own writes
		all = append(all, Problem{Level: "warn", Code: CodeStateNearlyFull, Detail: "state.max_memory is exceeded: " + usage, Hint: raise})
	case room.NearlyFull():
		all = append(all, Problem{Level: "warn", Code: CodeStateNearlyFull, Detail: "state.max_memory is nearly full: " + usage, Hint: raise})
	}
	if len(room.RefusedBy) > 0 {
		all = append(all, Problem{
			Level: "warn", Code: CodeStateRefused,
			Detail: "this node's writes are refused where state.max_memory is full: " + joinLimited(room.RefusedBy, func(m replica.FullMember) string {
				return fmt.Sprintf("%s (%s)", label(replica.Member{ID: m.ID, Name: m.Name}), formatBytes(m.Limit))
			}),
			Hint: "raise state.max_memory on those members, or delete keys that are no longer needed",
		})
	}
	for _, q := range room.Quotas {
		if q.NearlyFull() {
			all = append(all, quotaProblem(q, room.Limiting))
		}
	}
	return all
}

// quotaProblem reports a quota that is nearly full. limiting are the members that lower it.
func quotaProblem(q replica.Quota, limiting []replica.LimitingMember) Problem {
	limits := q.Limits()
	p := Problem{
		Level: "warn", Code: CodeQuotaNearlyFull,
		Detail: fmt.Sprintf("this node's quota on topic %s is nearly used up: %d of %d entries, %s of %s",
			q.Topic, q.Entries, limits.Entries, formatBytes(uint64(q.Bytes)), formatBytes(uint64(limits.Bytes))),
		Hint: "delete keys that are no longer needed, or write on other nodes or topics",
	}
	if len(limiting) == 0 {
		return p
	}
	names := joinLimited(limiting, func(m replica.LimitingMember) string { return label(replica.Member{ID: m.ID, Name: m.Name}) })
	p.Hint = "to raise the quota, upgrade these members, or forget them if they are gone: " + names
	if q.Entries > limits.Entries || q.Bytes > limits.Bytes {
		p.Detail = fmt.Sprintf("this node's state on topic %s (%d entries, %s) is too large for %s: they do not receive it, and it cannot grow",
			q.Topic, q.Entries, formatBytes(uint64(q.Bytes)), names)
	}
	return p
}

// joinLimited joins the names of the first maxListed items and appends a count of the rest.
func joinLimited[T any](all []T, name func(T) string) string {
	var names []string
	for _, x := range all[:min(len(all), maxListed)] {
		names = append(names, name(x))
	}
	if more := len(all) - len(names); more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names, ", "), more)
	}
	return strings.Join(names, ", ")
}

// labelOf returns the label of an owner, which need not be in members.
func labelOf(id peer.ID, members []replica.Member) string {
	if i := slices.IndexFunc(members, func(m replica.Member) bool { return m.ID == id }); i >= 0 {
		return label(members[i])
	}
	return label(replica.Member{ID: id})
}

// recoveryProblems reports writes of this node that its store has lost and that cannot be recovered from peers.
func recoveryProblems(r replica.Recovery, members []replica.Member) []Problem {
	p := Problem{Level: "error", Code: CodeRecoveryBlocked}
	switch {
	case r.Blocked != nil:
		p.Detail = fmt.Sprintf("peers hold writes that this node's store has lost, and it cannot merge them: %v", r.Blocked)
		p.Hint = "delete keys that this node has written since it started, or free disk space; peers reject its new writes until then"
	case len(r.Holders) > 0:
		p.Level = "warn" // a peer's claim, which is not verified
		p.Detail = "writes that this node's store has lost are held by members that it cannot reach: " +
			joinLimited(r.Holders, func(id peer.ID) string { return labelOf(id, members) })
		p.Hint = "make sure this node can connect to those members, directly or through a relay; they reject its new writes until then"
	default:
		return nil
	}
	return []Problem{p}
}
