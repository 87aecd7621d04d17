package main

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) membersCommand() *cobra.Command {
	var filter memberFilter
	var watch, initial, full bool
	var order string
	var quiet duration
	c := &cobra.Command{
		Use:   "members [PEER] [--watch -- CMD ARG...]",
		Short: "List the members of the network, or show one member",
		Long: `List the members of the network as this node sees them, or show the details and status history of one member.

PEER is a node name, a peer ID, or a unique suffix of a peer ID with at least 4 characters.

A permanent member of a private network that has been gone for membership.forget_after is absent until it is retired.

Columns:
  FAILING  the codes of the member's failing health checks, if any member has one; 'p2pnode errors CODE' explains each
  HEARD    the time since the member's last proof of life arrived
  REACH    how the member can be reached, judging by its addresses
  CLOCK    the member's clock relative to this node's; ! marks a large difference
  ADDRESS  the member's main direct address and, in parentheses, that of its NAT; 'p2pnode members PEER' lists all of them

With --verbose:
  PHI      the failure detector's level of suspicion, for neighbours only; by default a member is suspected at 8
  GEN      the age of the member's generation, which begins when its process starts
  STATE    whether a neighbour's last heartbeat showed the same state as this node's

With --watch and CMD, run the command whenever a member joins or changes its status or tags, one run at a time. The environment has
P2PNODE_EVENT=member, P2PNODE_ID, P2PNODE_MEMBER (the name), P2PNODE_STATUS (alive, suspect, dead, left or forgotten) and
P2PNODE_PREVIOUS (empty for a new member). Standard input has the same and the tags as one line of JSON. --status and --tag select
the members that match before or after the change. If the node restarts, the watch reconnects and catches up on the changes.`,
		Example: `  p2pnode members --tag role=db
  p2pnode members --watch --initial --tag role=web -- ./update-backends.sh`,
		Args: func(c *cobra.Command, args []string) error {
			if watch {
				return argsThenCommand("PEER")(c, args)
			}
			if c.ArgsLenAtDash() == 0 && len(args) > 1 {
				return usageError("CMD needs --watch")
			}
			return argsBetween(0, "PEER")(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error {
			var tags []string
			for _, value := range filter.tags {
				tags = append(tags, config.SplitTags(value)...)
			}
			filter.tags = tags
			var argv []string
			if watch {
				args, argv = splitCommand(c, args)
			}
			switch filter.status {
			case "", "alive", "suspect", "dead", "left", "absent":
			default:
				return usageError("--status %q: must be alive, suspect, dead, left or absent", filter.status)
			}
			switch {
			case order != "name" && order != "rtt":
				return usageError("--sort %q: must be name or rtt", order)
			case quiet.set && argv == nil:
				return usageError("--debounce needs --watch and CMD")
			case initial && argv == nil:
				return usageError("--initial needs --watch and CMD")
			case order == "rtt" && (watch || len(args) == 1):
				return usageError("--sort rtt cannot be used with --watch or PEER")
			}
			if len(args) == 1 {
				if watch {
					return usageError("--watch cannot be used with PEER")
				}
				return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
					m, err := node.Member(ctx, args[0])
					if err != nil {
						return err
					}
					return a.showMember(m, time.Now())
				})
			}
			if argv != nil {
				return a.runOnMembers(c.Context(), filter, initial, quiet.d, argv)
			}
			if watch {
				return a.watching(c.Context(), func(ctx context.Context, node *api.Client) error {
					return a.watchMembers(ctx, node, filter, full)
				})
			}
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				members, err := filter.list(ctx, node)
				if err != nil {
					return err
				}
				defer a.warnIfNotAdmitted(ctx, node)
				view := memberView{full: full, now: time.Now()}
				if order == "rtt" {
					if view.rtts, err = roundTrips(ctx, node); err != nil {
						return err
					}
				}
				return a.showMembers(members, view)
			})
		},
	}
	c.Flags().StringVar(&filter.status, "status", "", "list only members with this status: alive, suspect, dead, left or absent")
	c.Flags().StringArrayVar(&filter.tags, "tag", nil, "list only members with this tag, given as `NAME[=VALUE]` (repeatable: all must match)")
	c.Flags().StringVar(&order, "sort", "name", "order of the table: name, or rtt for the nearest first (also with --json and --quiet; see 'p2pnode rtt')")
	c.Flags().BoolVar(&watch, "watch", false, "print the list, then every status change until interrupted")
	c.Flags().BoolVar(&initial, "initial", false, "with CMD, first run it for each existing member")
	c.Flags().BoolVar(&full, "full", false, "show full peer IDs")
	debounceFlag(c, &quiet)
	return a.reconnectFlag(c)
}

// memberFilter holds the flags that select members.
type memberFilter struct {
	status string
	tags   []string
}

// list returns the selected members.
func (f memberFilter) list(ctx context.Context, node *api.Client) ([]api.Member, error) {
	members, err := node.Members(ctx, api.MemberFilter{Status: f.status})
	return slices.DeleteFunc(members, func(m api.Member) bool { return !m.HasTags(f.tags...) }), err
}

// listedMember is a member as --json lists it.
type listedMember struct {
	api.Member
	RTT *float64 `json:"rtt_seconds,omitempty"` // with --sort rtt, if the member has a coordinate
}

func (a *app) showMembers(members []api.Member, v memberView) error {
	if !a.json && !a.quiet {
		slices.SortStableFunc(members, func(x, y api.Member) int { return strings.Compare(x.Name, y.Name) })
	}
	distance := func(m api.Member) float64 {
		if rtt, ok := v.rtts[m.ID]; ok {
			return rtt
		}
		return math.Inf(1)
	}
	slices.SortStableFunc(members, func(x, y api.Member) int { return cmp.Compare(distance(x), distance(y)) })
	switch {
	case a.json:
		listed := make([]listedMember, len(members))
		for i, m := range members {
			listed[i].Member = m
			if rtt, ok := v.rtts[m.ID]; ok {
				listed[i].RTT = &rtt
			}
		}
		return a.writeJSON(struct {
			Schema  string         `json:"schema"`
			Members []listedMember `json:"members"`
		}{"p2pnode.members/v1", listed})
	case a.quiet:
		for _, m := range members {
			a.printf("%s\n", m.ID)
		}
		return nil
	}
	return a.showMemberTable(members, v)
}

func countMembers(members []api.Member) (n api.MemberCount) {
	for _, m := range members {
		switch m.Status {
		case "alive":
			n.Alive++
		case "suspect":
			n.Suspect++
		case "dead":
			n.Dead++
		case "left":
			n.Left++
		case "absent":
			n.Absent++
		}
	}
	return n
}

// generation formats a member's generation as its age by the member's own clock or, if that is unknown, as the last
// digits of its number.
func generation(m api.Member, now time.Time) string {
	if began := age(m.Began.Time, now); began != none {
		return began
	}
	digits := m.Generation.String()
	return digits[max(0, len(digits)-6):]
}

// clock formats a member's clock offset, and appends "!" if the clock is skewed.
func clock(m api.Member) string {
	if m.ClockSkewed {
		return offset(m.ClockOffset) + "!"
	}
	return offset(m.ClockOffset)
}

// agreement returns the table cell that shows whether a member has the same state, judging by its beats.
func agreement(m api.Member) string {
	switch {
	case m.Self || m.Neighbour && m.Agrees:
		return "same"
	case m.Neighbour:
		return "differs"
	default:
		return none
	}
}

func (a *app) showMember(m api.MemberStory, now time.Time) error {
	switch {
	case a.json:
		return a.writeJSON(m)
	case a.quiet:
		a.printf("%s\n", m.ID)
		return nil
	}
	line := func(name, format string, args ...any) { a.printf("%-10s  %s\n", name, fmt.Sprintf(format, args...)) }
	if m.NameTaken {
		line("name", "%s (belongs to another member)", cell(m.Name, 64))
	} else {
		line("name", "%s", cell(m.Name, 64))
	}
	line("id", "%s", plain(m.ID))
	if m.ReadOnly {
		line("access", "read-only")
	}
	switch {
	case m.Self:
		line("status", "%s (this node)", a.status(m.Status))
	case m.Status == "absent":
		line("status", "%s until it returns or is retired", a.status(m.Status))
		line("last seen", "%s", lastSeen(m.LastHeard.Time, now))
		return nil
	case a.verbose:
		line("status", "%s, phi %.1f", a.status(m.Status), m.Phi)
	default:
		line("status", "%s", a.status(m.Status))
	}
	if len(m.Failing) > 0 {
		line("failing", "%s", failingCodes(m.Member))
	}
	if !m.LastHeard.IsZero() {
		line("heard", "%s ago", age(m.LastHeard.Time, now))
	} else if !m.Self {
		line("heard", "never")
	}
	if a.verbose && len(m.PhiHistory) > 0 {
		line("phi", "%s  over the last %s", sparkline(m.PhiHistory), span(seconds(float64(len(m.PhiHistory))*m.PhiInterval)))
	}
	if len(m.Story) > 0 && m.Story[0].From == "" {
		line("known", "for %s: %s", age(m.Story[0].At.Time, now), plain(m.Story[0].Reason))
	}
	if len(m.SuspectedBy) > 0 {
		line("accused by", "%s", a.ids(m.SuspectedBy))
	}
	if m.Refuter != "" {
		line("refuted", "%s ago, by a heartbeat received from %s", age(m.RefutedAt.Time, now), shortID(m.Refuter))
	}
	if m.Equivocated {
		line("warning", "it signed conflicting states with the same version: two processes share its key, or it is malicious")
	}
	if !m.Began.IsZero() {
		line("started", "%s ago by its own clock", age(m.Began.Time, now))
	}
	if a.verbose {
		line("generation", "%s", m.Generation)
		line("version", "%s of its state on topic members", m.StateVersion)
	}
	for i, addr := range m.Addrs {
		line([]string{"addresses", ""}[min(i, 1)], "%s", plain(addr))
	}
	if m.Reachability != "" {
		line("reach", "%s, judging by these addresses", m.Reachability)
	}
	if m.ClockOffset != nil {
		line("clock", "%s relative to this node", clock(m.Member))
	}
	line("program", "%s", cell(firstOf(m.Agent, m.Version), 64))
	switch {
	case m.Self:
	case m.Neighbour:
		line("state", "%s, according to its last heartbeat", agreement(m.Member))
	default:
		line("state", "unknown: not a neighbour of this node (query it with 'p2pnode state digest --all')")
	}
	line("tags", "%s", tags(m.Tags))
	if len(m.Story) > 0 {
		a.printf("\nstatus history, as seen by this node\n")
	}
	for _, t := range m.Story {
		a.printf("%s%s\n", a.transition(t.At.Time, t.Name, t.ID, t.From, t.To, t.Phi, t.Reason), a.grounds(t.Accusers, t.Timeout, t.Refuter))
	}
	return nil
}

func lastSeen(at, now time.Time) string {
	if at.IsZero() {
		return "unknown: neither this node nor an authority has recorded it"
	}
	return at.Local().Format(time.RFC3339) + ", " + age(at, now) + " ago"
}

// usualPhi is the default suspicion threshold, and the smallest full-scale value of a sparkline.
const usualPhi = 8

// sparkline draws one bar per number. The scale runs from 0 to usualPhi, or to the largest number if that is greater.
func sparkline(numbers []float64) string {
	bars := []rune("▁▂▃▄▅▆▇█")
	top := max(usualPhi, slices.Max(numbers))
	var b strings.Builder
	for _, n := range numbers {
		b.WriteRune(bars[int(max(0, n)/top*float64(len(bars)-1))])
	}
	return b.String()
}

// ids abbreviates peer IDs and joins them with spaces.
func (a *app) ids(ids []string) string {
	short := make([]string, len(ids))
	for i, id := range ids {
		short[i] = shortID(id)
	}
	return strings.Join(short, " ")
}

// grounds formats a member's accusers and suspicion timeout, or else the peer that delivered the refutation.
func (a *app) grounds(accusers []string, timeout float64, refuter string) string {
	switch {
	case len(accusers) > 0:
		return fmt.Sprintf("  by %s  timeout %s", a.ids(accusers), span(seconds(timeout)))
	case refuter != "":
		return "  refuted via " + shortID(refuter)
	default:
		return ""
	}
}

// watchMembers lists the members and then prints every change. It misses changes between the listing and the start of
// the stream, because the API does not replay them.
func (a *app) watchMembers(ctx context.Context, node *api.Client, filter memberFilter, full bool) error {
	tagged := tagged{filter.tags, map[string]bool{}}
	if !a.json {
		members, err := filter.list(ctx, node)
		if err != nil {
			return err
		}
		if err := a.showMembers(members, memberView{full: full, now: time.Now()}); err != nil {
			return err
		}
	}
	err := a.watchTransitions(ctx, node, func(t api.Transition) error {
		if filter.status != "" && t.To != filter.status && t.From != filter.status {
			return nil
		}
		if wanted, err := tagged.has(ctx, node, t.ID); err != nil || !wanted {
			return err
		}
		if a.json {
			return a.writeJSON(t)
		}
		a.printf("%s%s\n", a.transition(t.At.Time, t.Name, t.ID, t.From, t.To, t.Phi, t.Reason), a.grounds(t.Accusers, t.Timeout, t.Refuter))
		return nil
	})
	if ctx.Err() == nil {
		return err
	}
	return ended(ctx)
}

// tagged knows the members that have all of some tags, or had them when they were last seen.
type tagged struct {
	tags []string // none: every member
	seen map[string]bool
}

// has reports whether the member matches the tag filter. It queries the node, because the member's tags may have
// changed too.
func (s *tagged) has(ctx context.Context, node *api.Client, id string) (bool, error) {
	if len(s.tags) == 0 {
		return true, nil
	}
	all, err := allMembers(ctx, node)
	if err != nil {
		return false, err
	}
	for _, m := range all {
		s.seen[m.ID] = m.HasTags(s.tags...)
	}
	return s.seen[id], nil
}

// transition formats a change of a member's status as one line.
func (a *app) transition(at time.Time, name, id, from, to string, phi float64, reason string) string {
	what := a.status(to)
	if from == "" {
		what = "joined, " + what
	} else {
		what = from + " -> " + what
	}
	if a.verbose && phi > 0 {
		what += fmt.Sprintf("  phi %.1f", phi)
	}
	if reason != "" {
		what += "  (" + plain(reason) + ")"
	}
	return fmt.Sprintf("%s  %s %s  %s", at.Local().Format(time.TimeOnly), cell(name, 20), shortID(id), what)
}
