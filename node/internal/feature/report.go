// This file holds problems and checks, and the helpers that word them.

package feature

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// Report collects the findings of all features. Status shows the problems; health and readiness show the checks.
type Report struct {
	Members []replica.Member // read once for all features
	Health  bool             // if false, Feature.Report may skip costly checks

	Problems []Problem
	Checks   []Check
	Absent   []replica.Member // the permanent members that Members lacks
}

// Add adds checks.
func (r *Report) Add(checks ...Check) { r.Checks = append(r.Checks, checks...) }

// AddProblems adds problems.
func (r *Report) AddProblems(all ...Problem) { r.Problems = append(r.Problems, all...) }

// Problem is a condition that an operator may need to act on.
type Problem struct {
	Level  string // warn, error
	Code   string // an error code; see node.Explain
	Detail string
	Hint   string
}

// Warn returns a problem despite which the node works correctly.
func Warn(code, detail, hint string) Problem { return Problem{"warn", code, detail, hint} }

// Fail returns a problem that fails a health check.
func Fail(code, detail, hint string) Problem { return Problem{"error", code, detail, hint} }

// Check returns p as a check with the given name.
func (p Problem) Check(name string) Check {
	c := Check{Name: name, Status: CheckWarn, Code: p.Code, Detail: p.Detail, Hint: p.Hint}
	if p.Level == "error" {
		c.Status = CheckFail
	}
	return c
}

// Values of Check.Status.
const CheckOK, CheckWarn, CheckFail = "ok", "warn", "fail"

// Check is the result of one health or readiness check.
type Check struct {
	Name    string // a one-word name
	Status  string // CheckOK, CheckWarn or CheckFail
	Code    string // the error code of a failure, and of most warnings; see node.Explain
	Detail  string // human-readable result
	Lines   []string
	Hint    string // how to fix a warning or failure; may be empty
	Measure *Measure
}

// Measure is the value that determined a Check. The check warns below Warn and fails below Fail.
type Measure struct {
	Name              string // a metric name without its prefix
	Value, Warn, Fail int
}

// Label returns a member's name, or its abbreviated id if it has none. It returns both if the name belongs to another member.
func Label(m replica.Member) string {
	switch {
	case m.Name == "":
		return ShortID(m.ID)
	case m.NameTaken:
		return fmt.Sprintf("%s (%s)", m.Name, ShortID(m.ID))
	}
	return m.Name
}

// ShortID abbreviates a peer ID as the commands do.
func ShortID(p peer.ID) string {
	id := p.String()
	if len(id) <= 12 {
		return id
	}
	return id[:4] + "…" + id[len(id)-4:]
}

// Running reports whether a member is alive or suspected.
func Running(m replica.Member) bool { return m.Status == "alive" || m.Status == "suspect" }

// LabelOf returns the label of an owner, which need not be in members.
func LabelOf(id peer.ID, members []replica.Member) string {
	if i := slices.IndexFunc(members, func(m replica.Member) bool { return m.ID == id }); i >= 0 {
		return Label(members[i])
	}
	return Label(replica.Member{ID: id})
}

// maxListed is the maximum number of members named in one problem.
const maxListed = 5

// JoinLimited joins the names of the first maxListed items and appends a count of the rest.
func JoinLimited[T any](all []T, name func(T) string) string {
	var names []string
	for _, x := range all[:min(len(all), maxListed)] {
		names = append(names, name(x))
	}
	if more := len(all) - len(names); more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names, ", "), more)
	}
	return strings.Join(names, ", ")
}

// FormatDuration formats d in a single unit, such as 3m, 12 s or 140 ms.
func FormatDuration(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%dd", d/(24*time.Hour))
	case d >= 2*time.Hour:
		return fmt.Sprintf("%dh", d/time.Hour)
	case d >= 2*time.Minute:
		return fmt.Sprintf("%dm", d/time.Minute)
	case d >= time.Second:
		return fmt.Sprintf("%d s", d/time.Second)
	default:
		return fmt.Sprintf("%d ms", max(0, d/time.Millisecond))
	}
}

// FormatBytes formats a byte count in IEC units.
func FormatBytes(n uint64) string {
	f, units := float64(n), []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB"}
	for len(units) > 1 && f >= 1023.95 {
		f, units = f/1024, units[1:]
	}
	return strings.Replace(fmt.Sprintf("%.1f %s", f, units[0]), ".0 ", " ", 1)
}

// AheadOrBehind words the sign of a clock offset.
func AheadOrBehind(offset time.Duration) string {
	if offset < 0 {
		return "behind"
	}
	return "ahead of"
}
