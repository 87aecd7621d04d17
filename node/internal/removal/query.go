// This file holds the messages of the built-in query by which an authority has members take part in a removal. ask.go is the
// authority's side, and answer.go the members'. Section 20 of gossipstate/PROTOCOL.md specifies it.

package removal

import (
	"cmp"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/query"
)

const (
	// Query is the name of the built-in query.
	Query = query.BuiltinPrefix + "remove"

	stepSurvey       = "survey"        // report what you hold of the member, as a surveyAnswer
	stepLeaveRings   = "leave-rings"   // to the member: leave all rings
	stepRefuseWrites = "refuse-writes" // to the member: accept no more writes, and report a final survey
	stepAcceptWrites = "accept-writes" // to the member: the retirement was abandoned
	stepAdopt        = "adopt"         // adopt the member's keys on one topic, and report a keyCount
	stepRemoveVoter  = "remove-voter"  // take the member out of the voters

	maxRingsNamed = 32                     // in one answer
	busyRetry     = 250 * time.Millisecond // a member answers five queries a second
	listWait      = 3 * time.Second        // for a grant that was made just before the command (guess)
)

// request asks one node to carry out a step for the member that is being removed.
type request struct {
	Step       string  `json:"step"`
	Member     peer.ID `json:"member"`
	Own        bool    `json:"own,omitzero"`        // as in replica.TakeoverOptions
	Unverified bool    `json:"unverified,omitzero"` // likewise

	ListVersion gossipstate.Version `json:"list_version,omitzero"` // of the authority's state on members

	Rule *replica.RuleChange `json:"rule,omitzero"` // only for stepRule and stepGrant

	// Only for stepAdopt.
	Topic      string                 `json:"topic,omitzero"`
	Source     peer.ID                `json:"source,omitzero"`
	Generation gossipstate.Generation `json:"generation,omitzero"`
	Version    gossipstate.Version    `json:"version,omitzero"`
}

// surveyAnswer is what one node knows of the member.
type surveyAnswer struct {
	from peer.ID

	Topics map[string]keyCount `json:"topics"`          // all that the node holds
	Rings  []string            `json:"rings,omitempty"` // as Result.Rings
	Keeps  bool                `json:"keeps,omitzero"`  // the node has state.keep
	Votes  bool                `json:"votes,omitzero"`
	Leads  bool                `json:"leads,omitzero"`
	Group  *groupCount         `json:"group,omitzero"` // nil if the node knows no voters
}

// groupCount is what one node knows of the voters.
type groupCount struct {
	Listed   bool `json:"listed"`    // the member is a voter or a learner
	Others   int  `json:"others"`    // the other voters
	OthersUp int  `json:"others_up"` // those that count towards a majority now
}

// keyCount is the wire form of replica.TakeoverResult. Times are in unix ms.
type keyCount struct {
	Generation      gossipstate.Generation `json:"generation,omitzero"`
	Version         gossipstate.Version    `json:"version,omitzero"`
	Written         int                    `json:"written,omitzero"`
	Kept            int                    `json:"kept,omitzero"`
	Unverified      int                    `json:"unverified,omitzero"`
	Owned           int                    `json:"owned,omitzero"`
	Adopted         int                    `json:"adopted,omitzero"`
	Left            int                    `json:"left,omitzero"`
	Forbidden       []string               `json:"forbidden,omitempty"`
	KnownSince      int64                  `json:"known_since,omitzero"`
	UnverifiedSince int64                  `json:"unverified_since,omitzero"`

	Jobs  int  `json:"jobs,omitzero"`   // running jobs that the member submitted
	InUse bool `json:"in_use,omitzero"` // only from the member itself: the topic has a shared key of any writer
	Stale bool `json:"stale,omitzero"`  // the node is not current on the topic
	Empty bool `json:"empty,omitzero"`  // it has never had the topic's state
}

// compare orders counts by the state that was counted.
func (c keyCount) compare(other keyCount) int {
	return cmp.Or(cmp.Compare(c.Generation, other.Generation), cmp.Compare(c.Version, other.Version))
}
