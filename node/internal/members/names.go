package members

// This file reports names that several members use.

import (
	"fmt"
	"maps"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/charset"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// duplicateNames returns the problem of the names that several running members use, or that one uses although it belongs
// to another. holderOf describes whom a name belongs to.
func duplicateNames(members []replica.Member, holderOf func(name string) string) (p feature.Problem, found bool) {
	users := map[string][]replica.Member{}
	for _, m := range members {
		if m.Name != "" && feature.Running(m) {
			name := charset.Lower(m.Name)
			users[name] = append(users[name], m)
		}
	}
	maps.DeleteFunc(users, func(_ string, all []replica.Member) bool { return len(all) == 1 && !all[0].NameTaken })
	if len(users) == 0 {
		return p, false
	}
	describe := func(name string) string {
		all := users[name]
		if others := slices.DeleteFunc(slices.Clone(all), func(m replica.Member) bool { return !m.NameTaken }); len(others) > 0 {
			return fmt.Sprintf("%q belongs to %s but is used by %s", name, holderOf(name), feature.JoinLimited(others, idOf))
		}
		return fmt.Sprintf("%q is used by %s", name, feature.JoinLimited(all, idOf))
	}
	return feature.Warn("duplicate-name", "the name "+feature.JoinLimited(slices.Sorted(maps.Keys(users)), describe),
		"restart a member with another --name; if it replaces the member that the name belongs to, retire that one by its ID"), true
}

func idOf(m replica.Member) string { return m.ID.String() }

// reportNames adds the problem of duplicate names, if there is one.
func (o *Monitor) reportNames(r *feature.Report) {
	holderOf := func(name string) string {
		list := o.Gate.List() // only a network with authorities has taken names
		holder, _ := list.NameHolder(name)
		if !list.Member(holder) {
			return "the invite " + invite.ID(holder)
		}
		return replica.PeerOf(holder).String()
	}
	if p, found := duplicateNames(r.Members, holderOf); found {
		r.AddProblems(p)
		r.Add(p.Check("names"))
	}
}
