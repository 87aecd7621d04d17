// Package fleet only supports tests. It checks the history of a network whose machines are restarted, restored,
// replaced and retired. The rule is that what was acknowledged stays until somebody asks for its removal, and that
// where this is impossible, the reader gets a notice.
//
// The package is pure. Its tests hold the driver, which produces histories with real processes; see docs/internals/testing.md.
//
// A history is divided into steps. In each step clients use the network while an operator changes it. Then the clients pause until
// every running node is up to date, and the step is settled. Nodes are identified by their names.
package fleet

import (
	"slices"
	"time"
)

// History is what the operator and the clients did. Each list is in the order of recording.
type History struct {
	Incidents   []Incident
	Writes      []*Write
	Watches     []*Watch
	Events      []*Event
	Subscribers []*Subscriber
	Appends     []*Append
	Log         []string // the payloads of the total-order log, as last read
	Leases      []Lease
	Ring        []string // the nodes that have joined the ring
	Instances   []*Instance
	Jobs        []*Job
	JobRuns     []JobRun
	DeathRuns   []DeathRun
}

// Incident is something that happened to a machine. Restarts are not recorded, because they excuse nothing.
type Incident struct {
	Step int
	Node string
	Kind IncidentKind
}

// IncidentKind is the kind of an Incident.
type IncidentKind string

// The kinds of incidents.
const (
	DiskLost IncidentKind = "disk lost" // the node continues with an empty or older disk
	Failed   IncidentKind = "failed"    // the node stays down beyond this step
	Returned IncidentKind = "returned"  // a failed node runs again
	Retired  IncidentKind = "retired"
)

// Ack is what a node promised in its response.
type Ack string

// The levels of acknowledgement.
const (
	Unknown    Ack = "not acknowledged" // the request failed or is in progress, and may take effect
	Stored     Ack = "stored"           // on the node's own disk
	Replicated Ack = "replicated"       // also on another node
)

// Request is what all requests of clients have in common. It is recorded before it is sent.
type Request struct {
	Step int
	Time time.Time
	Node string
	Ack  Ack
}

// binding reports whether r must have taken effect. What was only stored may be lost with its machine until its step is settled.
func (h *History) binding(r Request) bool {
	lost := func(i Incident) bool { return i.Node == r.Node && i.Step == r.Step && i.Kind != Returned }
	return r.Ack == Replicated || r.Ack == Stored && !slices.ContainsFunc(h.Incidents, lost)
}

// lastIncident returns the latest incident of a node up to and including a step, or the zero value.
func (h *History) lastIncident(node string, step int) (last Incident) {
	for _, i := range h.Incidents {
		if i.Node == node && i.Step <= step {
			last = i
		}
	}
	return last
}

// down reports whether the incident leaves its node out of service.
func (i Incident) down() bool { return i.Kind == Failed || i.Kind == Retired }

// clock formats a time so that it can be found in the nodes' logs.
func clock(t time.Time) string { return t.Format("15:04:05.000") }
