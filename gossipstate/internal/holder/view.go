package holder

import (
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/contact"
	"github.com/p2pnode/p2pnode/gossipstate/internal/disk"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/feed"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/memory"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/topiclist"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/internal/load"
	"github.com/p2pnode/p2pnode/gossipstate/internal/membership"
	"github.com/p2pnode/p2pnode/gossipstate/internal/news"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/tree/graph"
	"github.com/p2pnode/p2pnode/gossipstate/internal/tree/survey"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

// View answers questions about a Holder's state. It has no Driver, and its methods change nothing but caches. They may therefore be
// called at any time in the driver's goroutine, even while an input waits for the disk.
type View struct {
	postponed   postponed
	steadyOffer steadyOffer
	sharing     policy.Sharing

	cfg  Config
	Self gossipstate.ID
	env  Env

	// The topics and their storage.
	topics map[string]*Topic
	all    []*Topic // the same in a fixed order, including those that were left; members is first
	names  []string // of the topics that the node is on; members is first
	Disk   *disk.Disk
	Life   *lifetime.Engine

	// This node's own state.
	Me       identity
	recovery recoveryState
	rollback rollbackCheck

	// What the node may hold.
	access    accessControl
	reads     bool // the node is a reader
	reader    *feed.Reader
	Admission *policy.Admission
	Memory    *memory.Budget
	reports   *memory.Reports

	// The connected peers, and the transfers from them.
	links        map[gossipstate.ID]*Link
	Peers        policy.Peers // the same links, as package policy sees them
	policyView   policy.View  // only its functions, which would otherwise be allocated for each PolicyView
	pulls        *policy.Pulls
	downloads    []*Sync     // the slow ones, oldest first
	lastDownload policy.Flow // the slow one that has last made progress
	Syncs        *policy.Syncs
	Contact      *contact.Monitor

	// The members.
	Live       *liveness.Table
	Engine     *membership.Engine
	Meter      load.Meter
	membership uint64 // see MembershipVersion
	Lists      *topiclist.Index

	// The round trips between the members.
	Graph  graph.Graph
	Survey *survey.Survey

	News *news.Spreader // of the changes on members
}
