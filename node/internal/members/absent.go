package members

// This file lists the members with their failing checks, and adds the permanent members that the replica has forgotten.

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// Absent is the status of a permanent member of a private network that has been gone for so long that its state was dropped.
const Absent = "absent"

// Member is node.Member, whose fields the manual shows and which is therefore declared there.
type Member struct {
	replica.Member
	Failing []string
	OuterIP netip.Addr
}

// List returns the replica's members, followed by the absent ones.
func (o *Monitor) List(ctx context.Context) ([]Member, error) {
	members, err := o.Replica.Members(ctx)
	if err != nil {
		return nil, err
	}
	announced, err := o.announcements(ctx, failingName, "")
	if err != nil {
		return nil, err
	}
	outer, err := o.announcements(ctx, outerIPName, "")
	if err != nil {
		return nil, err
	}
	absent, err := o.Absent(ctx, members)
	all := make([]Member, 0, len(members)+len(absent))
	for _, m := range slices.Concat(members, absent) {
		listed := Member{Member: m, OuterIP: decodeOuterIP(outer[m.ID])}
		if feature.Running(m) {
			listed.Failing = decodeFailing(m.Generation, announced[m.ID])
		}
		all = append(all, listed)
	}
	return all, err
}

// permanent returns the rules of the members that stay until they are retired. It is empty unless the network is private.
func (o *Monitor) permanent() map[peer.ID]gossipstate.Rule {
	all := map[peer.ID]gossipstate.Rule{}
	if !o.Gate.Private() || o.Replica.IsReader() {
		return all
	}
	for _, r := range o.Gate.List().Rules() {
		if r.Kind == gossipstate.RuleTakesPart && !r.Ephemeral {
			all[replica.PeerOf(r.Owner)] = r
		}
	}
	return all
}

// Absent returns the permanent members that have taken part and are not in members, sorted by ID. A peer that has a grant and has
// never published anything, such as a follower, is not absent.
func (o *Monitor) Absent(ctx context.Context, members []replica.Member) (absent []replica.Member, _ error) {
	missing := o.permanent()
	delete(missing, o.Replica.Host().ID())
	for _, m := range members {
		delete(missing, m.ID)
	}
	if len(missing) == 0 {
		return nil, nil
	}
	known, err := o.knownRecords(ctx)
	if err != nil {
		return nil, err
	}
	for _, id := range slices.Sorted(maps.Keys(missing)) {
		rule := missing[id]
		if seen, ok := known[id.String()]; ok || o.provesPresence(rule) {
			absent = append(absent, replica.Member{
				ID: id, Name: cmp.Or(rule.Name, seen.Name), Status: Absent, Heard: seen.At, ReadOnly: rule.Role == gossipstate.RoleReadOnly,
			})
		}
	}
	return absent, nil
}

// arrivalTime is how long after its grant a member's state may still be on its way. It is the least membership.forget_after.
const arrivalTime = time.Minute

// provesPresence reports whether the access list alone shows that a member which this node lacks has once been present.
func (o *Monitor) provesPresence(rule gossipstate.Rule) bool {
	switch {
	case o.Replica.Contacts()[0].State == replica.ContactSyncing:
		return false
	case time.Since(time.UnixMilli(int64(rule.Written))) < arrivalTime:
		return false
	case o.Gate.List().FixedName(rule.Owner) != "": // its invite has named it
		return false
	}
	return rule.Name != "" // an authority records the name that a member has published
}

// reportMissing warns of the permanent members that are dead or absent. One that has left counts once it could have been forgotten,
// which never happens to an authority.
func (o *Monitor) reportMissing(ctx context.Context, r *feature.Report) (err error) {
	if r.Absent, err = o.Absent(ctx, r.Members); err != nil {
		return err
	}
	permanent := o.permanent()
	missing := slices.Clone(r.Absent)
	for _, m := range r.Members {
		if _, is := permanent[m.ID]; is && o.isOverdue(m) {
			missing = append(missing, m)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	describe := func(m replica.Member) string { return feature.Label(m) + " " + describeGone(m, time.Now()) }
	p := feature.Warn("member-absent", "a permanent member is missing: "+feature.JoinLimited(missing, describe),
		"start it or, if it is gone for good, run on an authority: p2pnode access retire NODE")
	if len(missing) > 1 {
		p.Detail = "permanent members are missing: " + feature.JoinLimited(missing, describe)
	}
	r.AddProblems(p)
	r.Add(p.Check("absent"))
	return nil
}

// isOverdue reports whether m has gone without notice, or for longer than a restart explains.
func (o *Monitor) isOverdue(m replica.Member) bool {
	return m.Status == "dead" || m.Status == Absent || m.Status == "left" && time.Since(m.Heard) >= o.ForgetAfter
}

// describeGone returns the status of a member that is not alive, and when it was last seen, as the rest of a sentence.
func describeGone(m replica.Member, now time.Time) string {
	status := "is " + m.Status
	if m.Status == "left" {
		status = "has left"
	}
	if m.Heard.IsZero() {
		return status
	}
	return status + " (last seen " + feature.FormatDuration(now.Sub(m.Heard)) + " ago)"
}
