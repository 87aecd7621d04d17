// This file reports the contact state of each topic.

package replication

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// Contact reports the topics on which the node is not current. They do not fail readiness, which must not depend on
// other machines: a new node could then not be deployed while a holder reboots or is out of reach.
func Contact(rep *replica.Replica, isOpen func() bool) feature.Feature {
	report := func(_ context.Context, r *feature.Report) error {
		for _, p := range contactProblems(rep.Contacts(), time.Now()) {
			if isOpen() { // the missing holders may be visitors that have vanished
				p = feature.Warn(p.Code, p.Detail, p.Hint)
			}
			r.AddProblems(p)
			r.Add(p.Check("contact"))
		}
		if c, found := freshnessCheck(rep.Contacts()); found {
			r.Add(c)
		}
		return nil
	}
	return feature.Feature{
		Report:  report,
		Metrics: func(_ context.Context, m *feature.Metrics) { contactMetrics(m, rep.Contacts(), time.Now()) },
	}
}

// freshnessCheck states as of when each topic of a reader is complete.
func freshnessCheck(contacts []replica.Contact) (_ feature.Check, found bool) {
	var times []string
	for _, c := range contacts[1:] {
		if c.State == replica.ContactCurrent && !c.AsOf.IsZero() {
			times = append(times, "topic "+c.Topic+" is "+completeness(c, time.Now()))
		}
	}
	return feature.Check{Name: "freshness", Status: feature.CheckOK, Detail: strings.Join(times, "; ")}, len(times) > 0
}

func completeness(c replica.Contact, now time.Time) string {
	return "complete as of " + c.AsOf.UTC().Format(time.RFC3339) + ", " + feature.FormatDuration(now.Sub(c.AsOf)) + " ago"
}

// ContactProblem returns the warning for a state other than replica.ContactCurrent. Its code is the state.
func ContactProblem(c replica.Contact) feature.Problem {
	hint := "p2pnode health"
	switch {
	case c.Behind:
		hint = "give this node a faster link or more CPU time; until then it skips to the latest values"
	case c.Reader && c.State == replica.ContactNotAdmitted:
		hint = "start with a new --link, or name a published topic with --topic; to become a member instead, start with --invite"
	case c.Reader && len(c.Missing) > 0:
		hint = "this reader keeps dialling the members that it knows; if all of them have moved, start it with a new link"
	case c.State == replica.ContactCutOff:
		hint = "run 'p2pnode netcheck' to see whether this node's own connection is at fault; if not, start or reconnect those members"
	case len(c.Missing) > 0:
		hint = "start or reconnect those members; if they are gone for good, run 'p2pnode access retire' " +
			"or, without authorities, 'p2pnode access forget' for each"
	}
	return feature.Warn(string(c.State), c.String(), hint)
}

// contactProblems returns one problem for each set of missing members, or one for refused state. The checks sync and access
// cover the states that have other reasons. Only a topic of which the node has nothing is an error.
func contactProblems(contacts []replica.Contact, now time.Time) (all []feature.Problem) {
	var reported []string
	for _, c := range slices.Concat(contacts[1:], contacts[:1]) { // members matters least to a user
		switch {
		case c.Err == nil, len(all) > 0:
		case c.State == replica.ContactNotAdmitted:
			if contacts[0].State != replica.ContactNotAdmitted { // otherwise the check access reports it
				all = append(all, ContactProblem(c))
			}
		default:
			all = append(all, feature.Warn(string(c.State), c.String(), "p2pnode errors cut-off"))
		}
		switch {
		case c.Behind && c.Topic != wire.Members:
		case len(c.Missing) == 0, slices.Equal(c.Missing, reported) && !c.Empty:
			continue
		}
		p := ContactProblem(c)
		if c.Empty {
			p.Level = "error"
		}
		if !c.Last.IsZero() {
			p.Detail += "; last contact with any holder " + feature.FormatDuration(now.Sub(c.Last)) + " ago"
		}
		if !c.AsOf.IsZero() {
			p.Detail += "; its copy is " + completeness(c, now)
		}
		all, reported = append(all, p), c.Missing
	}
	return all
}

func contactMetrics(m *feature.Metrics, contacts []replica.Contact, now time.Time) {
	for _, c := range contacts {
		for _, state := range []replica.ContactState{
			replica.ContactSyncing, replica.ContactCurrent, replica.ContactCutOff, replica.ContactNotAdmitted,
		} {
			*m = append(*m, feature.Metric{
				Name: "p2pnode_topic_contact", Kind: feature.Gauge, Value: feature.Bit(c.State == state),
				Help:   "1 for the topic's state: syncing, current, cut-off or not-admitted.",
				Labels: map[string]string{"topic": c.Topic, "state": string(state)},
			})
		}
		if !c.Last.IsZero() {
			m.Gauge("p2pnode_topic_last_contact_seconds", "Time since the latest proof of life of another holder.",
				now.Sub(c.Last).Seconds(), "topic", c.Topic)
		}
	}
}
