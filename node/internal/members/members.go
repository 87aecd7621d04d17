// Package members reports on the other members: their statuses, health, clocks and suspicion levels.
package members

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// Monitor watches the members of a replica.
type Monitor struct {
	Replica      *replica.Replica
	Gate         *gate.Gate
	MaxClockSkew time.Duration // at which it warns
	IsOpen       func() bool   // reports whether anyone can become a member
	ForgetAfter  time.Duration
	Dir          string // the data directory, or ""
	Log          *slog.Logger
	Diagnose     func(context.Context) (feature.Report, error) // runs the node's health checks
	OuterIP      func() netip.Addr                             // returns the address of the NAT in front of the node, or the zero value

	phis                                 phiHistory
	seen                                 seenRecords
	failingRate, absentRate, outerIPRate *rate.Limiter // of the announcements
}

// Feature returns the feature.
func (o *Monitor) Feature() feature.Feature {
	run := func(ctx context.Context) error { return feature.RunAll(ctx, o.samplePhi, o.keepReviewing) }
	return feature.Feature{Run: run, Report: o.report, Metrics: o.metrics}
}

func (o *Monitor) report(ctx context.Context, r *feature.Report) error {
	r.Add(clockCheck(r.Members, o.MaxClockSkew), membershipCheck(Count(r.Members), o.IsOpen()))
	for _, m := range r.Members {
		if m.Equivocated {
			r.AddProblems(feature.Warn("equivocation", fmt.Sprintf("member %s has signed two conflicting histories", feature.Label(m)),
				"p2pnode errors equivocation"))
		}
		if m.Status == "suspect" {
			r.AddProblems(suspectProblem(m, r.Members, time.Now()))
		}
	}
	r.AddProblems(clockProblems(r.Members, o.MaxClockSkew)...)
	o.reportNames(r)
	return o.reportMissing(ctx, r)
}

func (o *Monitor) metrics(ctx context.Context, m *feature.Metrics) {
	if !feature.Closed(o.Replica.Ready()) {
		return
	}
	members, err := o.Replica.Members(ctx)
	if err != nil {
		return
	}
	if offset := replica.ClockOffset(members); offset != nil {
		m.Gauge("p2pnode_clock_offset_seconds", "How far this node's wall clock is ahead of the median of its neighbours'.", offset.Seconds(), "", "")
	}
	for _, member := range members { // only neighbours' clocks are known
		if member.ClockKnown && member.Status == "alive" {
			m.Gauge("p2pnode_member_clock_offset_seconds", "How far a neighbour's wall clock is ahead of this node's.", member.Clock.Seconds(),
				"member", member.ID.String())
		}
	}
	if grace, err := o.Replica.Grace(ctx); err == nil {
		m.Gauge("p2pnode_grace_seconds", "Extra time allowed to peers before suspicion because this node is starved of CPU.", grace.Seconds(), "", "")
	}
	absent, _ := o.Absent(ctx, members) // none while the replica is not responding
	c := Count(slices.Concat(members, absent))
	for _, s := range []struct {
		status string
		n      int
	}{{"alive", c.Alive}, {"suspect", c.Suspect}, {"dead", c.Dead}, {"left", c.Left}, {Absent, c.Absent}} {
		m.Gauge("p2pnode_members", "Members by status.", float64(s.n), "status", s.status)
	}
}

// Counts counts members by status.
type Counts struct{ Alive, Suspect, Dead, Left, Absent int }

// Count counts members.
func Count(members []replica.Member) Counts {
	var c Counts
	for _, m := range members {
		switch m.Status {
		case "alive":
			c.Alive++
		case "suspect":
			c.Suspect++
		case "dead":
			c.Dead++
		case "left":
			c.Left++
		case Absent:
			c.Absent++
		}
	}
	return c
}

// suspectProblem reports how long m has been suspected, and by how many of the members that could accuse it.
func suspectProblem(m replica.Member, members []replica.Member, now time.Time) feature.Problem {
	possible := 0
	for _, other := range members {
		if other.ID != m.ID && (other.Status == "alive" || slices.Contains(m.Accusers, other.ID)) {
			possible++
		}
	}
	least := ""
	if len(m.Accusers) >= liveness.MaxNamed {
		least = "at least " // the list of accusers is truncated
	}
	return feature.Warn("member-suspected",
		fmt.Sprintf("member %s suspected for %s (phi %.1f) by %s%d of %d", feature.Label(m), feature.FormatDuration(now.Sub(m.Since)), m.Phi,
			least, len(m.Accusers), possible),
		"p2pnode members "+uniqueSuffix(m.ID, members))
}

// uniqueSuffix returns the shortest suffix of id, at least 4 characters, that matches no other member's id or name.
func uniqueSuffix(id peer.ID, members []replica.Member) string {
	text := id.String()
	for n := min(4, len(text)); n < len(text); n++ {
		end := text[len(text)-n:]
		if !slices.ContainsFunc(members, func(m replica.Member) bool {
			return m.ID != id && (m.Name == end || strings.HasSuffix(m.ID.String(), end))
		}) {
			return end
		}
	}
	return text
}

// membershipCheck warns when fewer than 75% of the members that have not left are alive, and fails below 60% (guesses). It
// is then more likely that this node is partitioned than that all those members died. In an untrusted network it only warns,
// because visitors that have vanished can outnumber the servers.
func membershipCheck(m Counts, untrusted bool) feature.Check {
	all := m.Alive + m.Suspect + m.Dead
	c := feature.Check{
		Name: "membership", Status: feature.CheckOK, Detail: fmt.Sprintf("%d of %d alive", m.Alive, all),
		Measure: &feature.Measure{Name: "members_alive", Value: m.Alive, Warn: (3*all + 3) / 4, Fail: (3*all + 4) / 5},
	}
	if untrusted {
		c.Measure.Fail = 1
	}
	switch {
	case m.Alive < c.Measure.Fail:
		c.Status = feature.CheckFail
	case m.Alive < c.Measure.Warn:
		c.Status = feature.CheckWarn
	}
	if c.Status != feature.CheckOK {
		c.Detail += fmt.Sprintf(", %d suspect, %d dead", m.Suspect, m.Dead)
		c.Code, c.Hint = "members-down", "p2pnode members"
	}
	return c
}

func clockCheck(members []replica.Member, limit time.Duration) feature.Check {
	c := feature.Check{Name: "clock", Status: feature.CheckOK, Detail: "no neighbour's clock to compare with"}
	own := replica.ClockOffset(members)
	if own == nil {
		return c
	}
	c.Detail = fmt.Sprintf("%s from the members' median (limit %s)", formatOffset(*own), feature.FormatDuration(limit))
	if own.Abs() >= limit {
		c.Status, c.Hint = feature.CheckWarn, "enable NTP on the machine whose clock is wrong: timedatectl set-ntp true"
	}
	return c
}

// formatOffset formats a clock offset with its sign.
func formatOffset(d time.Duration) string {
	if d.Abs() < time.Second {
		return fmt.Sprintf("%+d ms", d.Milliseconds())
	}
	return fmt.Sprintf("%+.1f s", d.Seconds())
}

// clockProblems warns if this node's clock is off by limit or more, and otherwise about each member whose clock is. Wall
// clocks do not order writes, but displayed times and key expiry depend on the writer's clock.
func clockProblems(members []replica.Member, limit time.Duration) []feature.Problem {
	own := replica.ClockOffset(members)
	if own == nil {
		return nil
	}
	if own.Abs() >= limit {
		return []feature.Problem{feature.Warn("clock-skew",
			fmt.Sprintf("this node's clock is %s %s the other members' clocks", own.Abs().Round(time.Second), feature.AheadOrBehind(*own)),
			"p2pnode errors clock-skew")}
	}
	var all []feature.Problem
	for _, m := range members {
		if m.ClockKnown && m.Status == "alive" && m.Clock.Abs() >= limit {
			all = append(all, feature.Warn("clock-skew",
				fmt.Sprintf("the clock of member %s is %s %s this node's", feature.Label(m), m.Clock.Abs().Round(time.Second), feature.AheadOrBehind(m.Clock)),
				"p2pnode errors clock-skew"))
		}
	}
	return all
}
