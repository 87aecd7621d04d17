package main

// This file holds the table of members.

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/node/api"
)

// memberView holds what a list of members shows besides the members.
type memberView struct {
	rtts map[string]float64 // round trips in seconds by peer ID; if not nil, they are shown and decide the order
	full bool               // show full peer IDs
	now  time.Time
}

type memberColumn struct {
	heading string
	shown   bool
	cell    func(api.Member) string
}

func (a *app) memberColumns(members []api.Member, v memberView) []memberColumn {
	anyFails := slices.ContainsFunc(members, func(m api.Member) bool { return len(m.Failing) > 0 })
	all := []memberColumn{
		{"NAME", true, func(m api.Member) string { return cell(m.Name, 20) }},
		{"ID", true, func(m api.Member) string { return a.id(m.ID, v.full) }},
		{"RTT", v.rtts != nil, v.rtt},
		{"STATUS", true, func(m api.Member) string { return a.status(markedStatus(m)) }},
		{"FAILING", anyFails, failingCodes},
		{"PHI", a.verbose, phi},
		{"HEARD", true, func(m api.Member) string { return age(m.LastHeard.Time, v.now) }},
		{"GEN", a.verbose, func(m api.Member) string { return generation(m, v.now) }},
		{"REACH", true, func(m api.Member) string { return firstOf(m.Reachability, none) }},
		{"VERSION", true, func(m api.Member) string { return cell(m.Version, 16) }},
		{"CLOCK", true, clock},
		{"STATE", a.verbose, agreement},
		{"ADDRESS", true, memberAddress},
		{"TAGS", true, func(m api.Member) string { return tags(m.Tags) }},
	}
	return slices.DeleteFunc(all, func(c memberColumn) bool { return !c.shown })
}

func (a *app) showMemberTable(members []api.Member, v memberView) error {
	columns := a.memberColumns(members, v)
	var headings []string
	for _, c := range columns {
		headings = append(headings, c.heading)
	}
	t := a.table(headings...)
	equivocated := 0
	for _, m := range members {
		if m.Equivocated {
			equivocated++
		}
		var cells []any
		for _, c := range columns {
			cells = append(cells, c.cell(m))
		}
		t.row(cells...)
	}
	if len(members) > 0 {
		if err := t.write(); err != nil {
			return err
		}
	}
	a.printf("%s: %s  (* this node)\n", count(len(members), "member"), memberCount(countMembers(members)))
	if equivocated > 0 {
		a.printf("! %s signed conflicting states with the same version\n", count(equivocated, "member"))
	}
	return nil
}

func (v memberView) rtt(m api.Member) string {
	if rtt, ok := v.rtts[m.ID]; ok {
		return short(seconds(rtt))
	}
	return none
}

func markedStatus(m api.Member) string {
	status := m.Status
	if m.Equivocated {
		status += " !"
	}
	if m.Self {
		status += " *"
	}
	return status
}

func failingCodes(m api.Member) string { return firstOf(plain(strings.Join(m.Failing, ",")), none) }

func phi(m api.Member) string {
	if m.Self || !m.Neighbour {
		return none
	}
	return strconv.FormatFloat(m.Phi, 'f', 1, 64)
}
