package holder

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/feed"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/internal/membership"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Inputs lists the methods that change a Holder. All its other exported methods belong to View, which a test checks.
//
// A driver also reports the results of its own I/O to the component that has asked for it:
//
//	Engine       beat streams and probes
//	Meter        late timers and queues
//	Syncs        connections, and the sessions that it serves
//	Disk         the batches that it has written, and its own records
//	Topic.Tree   push streams
//
// Life takes the operator's requests to forget a member or to adopt its keys.
type Inputs interface {
	// The life of the process, in this order.
	Start() (err error)
	PublishSelf(description []gossipstate.Mutation, now time.Time) error
	PublishTopics(now time.Time) error
	PublishLeaving(now time.Time) error
	Close(now time.Time)

	// Time.
	Tick(now time.Time)
	TickLifetime(now time.Time)
	Maintain(now time.Time) (cleaned bool)

	// This node's writes.
	Write(tt *Topic, mutations []gossipstate.Mutation, now time.Time) error
	WriteTogether(tt *Topic, mutations []gossipstate.Mutation, now time.Time) (valid bool, err error)
	Commit(tt *Topic, mutations []gossipstate.Mutation, now time.Time) (gossipstate.Result, error)
	CommitDecided(c lifetime.Commit, now time.Time) error
	Announce(key, value string, now time.Time) error
	FitQuota(tt *Topic, mutations []gossipstate.Mutation, now time.Time) ([]gossipstate.Mutation, error)
	SetExpendable(topic string, prefixes []string)
	RefuseWrites(until time.Time)

	// Sending those writes.
	HoldsRumors(tt *Topic, now time.Time) bool
	NoteSlowSubscribers(needBatches bool, now time.Time)
	NextMessage(tt *Topic, now time.Time) Outgoing
	Push(tt *Topic, signed *wire.PushMessage, u *wire.Update, now time.Time)

	// Updates from peers.
	Receive(tt *Topic, v *wire.Verified, a Arrival, now time.Time) (outcome gossipstate.Outcome, newer bool, err error)
	ReceiveRumor(tt *Topic, v *wire.Verified, from wire.ID, now time.Time) bool
	ReceivePush(tt *Topic, v *wire.Verified, signed *wire.PushMessage, from wire.ID, now time.Time) bool
	ReceivePushedUpdate(tt *Topic, v *wire.Verified, from wire.ID, now time.Time)
	ReceiveFrame(tt *Topic, from wire.ID, f *wire.PushFrame, now time.Time)
	Redundant(tt *Topic, from wire.ID, version wire.PushVersion)
	ApplyPostponed()

	// Connections, syncs and pulls. Package syncer passes the frames of a sync to its Sync.
	AddLink(peer wire.ID, salt wire.Salt) *Link
	RemoveLink(l *Link)
	Sketch(l *Link, tt *Topic) *reconcile.Sketch
	NewSync(peer wire.ID) *Sync
	SyncEnded(l *Link, s *Sync, ok, refused bool, now time.Time) (resume bool)
	Pulls() *policy.Pulls
	PullsDue(now time.Time) (due []Pull)
	PullEnded(p Pull, result policy.SessionResult, now time.Time)
	FetchedOwn(tt *Topic, from wire.ID, result policy.SessionResult, now time.Time)

	// Beats and the statuses of members.
	BeatFrame(s *membership.Stream, now time.Time) *wire.BeatFrame
	ReceiveBeats(l *Link, s *membership.Stream, f *wire.BeatFrame, announced *wire.Verified, now time.Time) error
	RenewBeats(now time.Time)
	PollBeats(now time.Time) (from wire.ID, wants []wire.Want)
	PublishAccusations(changes []gossipstate.Mutation, now time.Time)
	Transitions(all []liveness.Transition)

	// Contact with the other holders.
	DecideContact(now time.Time)
	CheckSources(now time.Time) (unserved []string)
	IsServedBy(member wire.ID, since, now time.Time) bool
	LoseSource(peer wire.ID)

	// Access lists and readers.
	NoteOpenMember()
	Exclude(x lifetime.Exclusion, authorities []wire.ID, now time.Time) (err error)
	CheckAdmitted(now time.Time)
	RefusedBy(by wire.ID, versions *[]wire.Want)
	CopyAccessLists(now time.Time)
	SealAccess(now time.Time)
	AnswerReader(f *wire.SyncFrame, now time.Time) (feed.Answer, error)

	// Joining a topic while the node runs, and leaving it.
	CreateTopic(name string, now time.Time) (*Topic, error)
	LoadNotes(topics ...string) error
	Restore(tt *Topic, c *store.Copy)
	LoadRecords(tt *Topic) error
	SignSalvaged(tt *Topic, now time.Time) error
	JoinTopic(tt *Topic, now time.Time) error
	LeaveTopic(tt *Topic, now time.Time) error
	UnloadTopic(tt *Topic) *Topic
}

var _ Inputs = (*Holder)(nil)
