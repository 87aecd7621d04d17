// This file holds the types of the ring routes.

package api

import "github.com/p2pnode/p2pnode/gossipstate/ring"

// EventRing is the event of /v1/watch/rings/{name}. Its data is a RingChange.
const EventRing = "ring"

// RingOptions are the settings with which a node joins a ring; see ring.Options. The zero value selects the defaults.
type RingOptions struct {
	Weight           int      `json:"weight,omitempty" minimum:"1" maximum:"64" doc:"share of the partitions relative to the other members of the zone; default: 1"`
	Zone             string   `json:"zone,omitempty" doc:"failure domain; the replicas of a key are spread over zones"`
	DownAfterSeconds *float64 `json:"down_after_seconds,omitempty" minimum:"0" maximum:"2592000" doc:"how long the node remains an owner after it has died or stopped; default: 600"`
	Handoff          bool     `json:"handoff,omitempty" doc:"serve partitions only after reporting ready, and leave only after the others have"`
}

// RingMember is one member of a ring.
type RingMember struct {
	ID               string   `json:"id"`
	Weight           int      `json:"weight"`
	Zone             string   `json:"zone"`
	DownAfterSeconds float64  `json:"down_after_seconds"`
	Handoff          bool     `json:"handoff"`
	State            string   `json:"state" enum:"joining,active,leaving,drained"`
	Settled          bool     `json:"settled" doc:"all live nodes have seen the state"`
	Health           string   `json:"health" enum:"up,down,dropped"`
	WaitingFor       []string `json:"waiting_for,omitempty" doc:"members that must report ready before this one can leave"`
}

// RingSummary is one node's view of a ring, in brief.
type RingSummary struct {
	Name        string      `json:"name"`
	Fingerprint string      `json:"fingerprint" doc:"nodes with equal fingerprints place every key identically"`
	Size        int         `json:"size" doc:"number of members"`
	Self        *RingMember `json:"self,omitempty" doc:"absent if this node is not a member"`
}

// RingShare is a member with its share of the ring.
type RingShare struct {
	RingMember
	Partitions int `json:"partitions" doc:"number of partitions that the member owns"`
}

// RingStatus is one node's view of a ring.
type RingStatus struct {
	RingSummary
	Replicas   int         `json:"replicas"`
	Partitions int         `json:"partitions" doc:"number of partitions of the ring"`
	Members    []RingShare `json:"members"`
	Views      []RingView  `json:"views,omitempty" doc:"with all: one for each live node, including this one"`
}

// RingView is the fingerprint that one node has of a ring.
type RingView struct {
	ID          string `json:"id"`
	Name        string `json:"name"`
	Fingerprint string `json:"fingerprint,omitempty"`
	Agrees      bool   `json:"agrees"`
	Error       string `json:"error,omitempty" doc:"why there is no fingerprint"`
}

// RingPlacement names the members that are responsible for a key; see ring.Placement.
type RingPlacement struct {
	Fingerprint string   `json:"fingerprint"`
	Partition   int      `json:"partition"`
	Owners      []string `json:"owners" doc:"members that should hold the key, in order of preference, including those that are down"`
	Serving     []string `json:"serving" doc:"members to read from: the owners that are up, and a substitute for each other one"`
	Writers     []string `json:"writers" doc:"members to write to: the serving ones, and those that need the key for a handoff"`
}

// RingChange is what a node must do to follow a ring; see live.Change.
type RingChange struct {
	Fingerprint string           `json:"fingerprint" doc:"report it as ready when the gained partitions are copied"`
	Member      bool             `json:"member" doc:"this node is a member that may report ready"`
	Gained      []ring.Partition `json:"gained"`
	Sources     []RingSource     `json:"sources"`
	Lost        []ring.Partition `json:"lost"`
}

// RingSource is a member from which partitions can be copied.
type RingSource struct {
	ID         string           `json:"id"`
	Partitions []ring.Partition `json:"partitions"`
}

// RingReady is the report that a node has copied its partitions.
type RingReady struct {
	Fingerprint string `json:"fingerprint" doc:"of the last change whose partitions are copied"`
}
