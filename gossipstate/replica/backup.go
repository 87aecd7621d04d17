// This file holds Backup, which exports every topic of the network, and reads those that this node has not joined from their holders.

package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/contact"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/internal/progress"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/session"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Limits of reading a topic from its holders. All are guesses.
const (
	backupSources  = 3 // holders whose copies are merged, since one may be behind
	backupAttempts = 4 // sessions without progress for each holder; a busy one refuses some
	backupBackoff  = 500 * time.Millisecond
	backupTimeout  = 10 * time.Minute
)

// SavedTopic describes one topic of a backup.
type SavedTopic struct {
	Name    string
	Keys    int   // shared keys that have a value
	Owned   int   // keys under "~/" of all nodes, without the reserved ones
	Work    int   // keys under "work/" of all nodes
	Missing error // why the backup may lack some or all of the topic; nil if it does not

	// These are the topic's gossipstate.State.DroppedClock and DroppedOwnedClock; see Restoration.AddTopic.
	DroppedClock, DroppedOwnedClock gossipstate.Clock
}

// Backup calls save with the state of every owner, first on "members", and then on each topic that a member is known to hold. It joins
// no topic: one that this node lacks is read from other members, which takes up to Config.MaxMemory of additional memory. The result is
// sorted by name. Errors: those of Export and of save.
func (r *Replica) Backup(ctx context.Context, save func(*Snapshot) error) (topics []SavedTopic, err error) {
	_ = r.catchUp(ctx, wire.Members) // if it is not current, neither are the other topics
	names := r.Topics()
	if err := r.read(ctx, func(t *loop) { names = slices.AppendSeq(names, maps.Keys(t.view.Lists.Listed())) }); err != nil {
		return nil, err
	}
	slices.Sort(names)
	merged := r.newBackup(AdoptOptions{})
	for _, name := range append([]string{wire.Members}, slices.Compact(names)...) {
		topic := SavedTopic{Name: name}
		take := func(s *Snapshot) error {
			owned, work := ownedKeys(s, "")
			topic.Owned, topic.Work = topic.Owned+owned, topic.Work+work
			return errors.Join(merged.add(s), save(s))
		}
		if r.hasTopic(name) {
			if name != wire.Members {
				topic.Missing = r.catchUp(ctx, name)
			}
			err = r.exportJoined(ctx, &topic, take)
		} else {
			remote := &remoteTopic{r: r, name: name, state: gossipstate.New(gossipstate.DefaultConfig(r.domain(name)))}
			if topic.Missing = remote.read(ctx); topic.Missing == nil || remote.partial {
				err = remote.export(take)
			}
			topic.noteDropped(remote.state)
		}
		if err = cmp.Or(ctx.Err(), err); err != nil {
			return nil, err
		}
		topic.Keys = merged.Discard(name, uint64(time.Now().UnixMilli()))
		topics = append(topics, topic)
	}
	return topics[1:], nil
}

func (t *SavedTopic) noteDropped(s *gossipstate.State) {
	t.DroppedClock, t.DroppedOwnedClock = s.DroppedClock(), s.DroppedOwnedClock()
}

// ownedKeys counts the values in s under "~/", without those of layers, and under "work/". Only keys with prefix count.
func ownedKeys(s *Snapshot, prefix string) (owned, work int) {
	for _, e := range s.entries() {
		switch {
		case e.Tombstone || !strings.HasPrefix(e.Key, prefix) || gossipstate.Shared(s.topic, e.Key):
		case strings.HasPrefix(e.Key, gossipstate.WorkPrefix):
			work++
		case !gossipstate.Internal(e.Key):
			owned++
		}
	}
	return owned, work
}

// catchUp syncs a topic with the holders whose state differs, so that a backup includes the writes that are still on their way to this
// node. It gives up after holderTimeout without progress: this node's state is worth saving in any case. It returns an
// error unless the topic is current.
func (r *Replica) catchUp(ctx context.Context, name string) error {
	topic, err := r.Topic(name)
	if err != nil {
		return err
	}
	answers, _ := topic.Ask(ctx)
	ctx, cancel := progress.WithTimeout(ctx, holderTimeout)
	defer cancel()
	if name == wire.Members { // a node that has just started may still be looking for peers
		_, _ = topic.AwaitContact(ctx, ContactCurrent, ContactCutOff, ContactNotAdmitted)
	}
	for _, a := range answers {
		if own, err := topic.Digest(ctx); err == nil && a.Err == nil && own.Fingerprint != a.Digest.Fingerprint {
			for resume := true; resume; {
				resume = errors.Is(r.syncTopic(ctx, a.Peer, name), errHolderBehind) && wait.Sleep(ctx, holderDelay)
			}
		}
	}
	c := topic.Contact()
	if len(answers) > 0 { // a sync may be about to end
		c, _ = topic.AwaitContact(ctx, ContactCurrent, ContactCutOff, ContactNotAdmitted)
	}
	if c.State != ContactCurrent {
		return errors.New(c.String())
	}
	return nil
}

// AbandonedTopics returns, sorted, the topics that this node has seen members hold, and that no member holds now.
// Backup cannot read them. The Store remembers up to 256 names. Errors: ErrStopped and that of ctx.
func (r *Replica) AbandonedTopics(ctx context.Context) (names []string, err error) {
	err = r.read(ctx, func(t *loop) { names = t.view.Contact.Abandoned(t.view.Lists.Listed()) })
	return names, err
}

// exportJoined calls take with the snapshots of one topic. They are all of the same moment, since a key may move from one owner to
// another at any time.
func (r *Replica) exportJoined(ctx context.Context, saved *SavedTopic, take func(*Snapshot) error) error {
	var owners [][]wire.Update
	topic, joined := saved.Name, false
	if err := r.do(ctx, func(t *loop) {
		owners, joined = allUpdates(t.topics[topic].State), r.hasTopic(topic)
		saved.noteDropped(t.topics[topic].State)
	}); err != nil {
		return err
	}
	if !joined {
		return &UnknownTopicError{topic}
	}
	return takeSnapshots(r.domain(topic), owners, take)
}

// allUpdates returns the whole copy of each owner.
func allUpdates(state *gossipstate.State) (owners [][]wire.Update) {
	const overhead = 1 << 10
	for _, item := range state.Items() {
		owners = append(owners, state.Updates(wire.Want{Owner: item.Owner}, wire.MaxFrame-overhead))
	}
	return owners
}

func takeSnapshots(domain wire.Domain, owners [][]wire.Update, take func(*Snapshot) error) error {
	for _, updates := range owners {
		parts, faults := wire.VerifyBatch(domain, updates)
		if err := errors.Join(faults...); err != nil {
			return fmt.Errorf("a copy on topic %s: %w", domain.Topic, err)
		}
		if err := take(&Snapshot{topic: domain.Topic, parts: parts}); err != nil {
			return err
		}
	}
	return nil
}

// remoteTopic is a temporary copy of a topic that this node has not joined.
type remoteTopic struct {
	r        *Replica
	name     string
	state    *gossipstate.State
	received int  // updates that were applied or staged
	partial  bool // a holder that is not current has sent its copy
}

var (
	errRemoteTooLarge = errors.New("it does not fit into this node's state.max_memory (replica.Config.MaxMemory in Go)")
	errRemoteBehind   = errors.New("its running holders are not current")
)

func (c *remoteTopic) export(take func(*Snapshot) error) error {
	return takeSnapshots(c.r.domain(c.name), allUpdates(c.state), take)
}

// read merges the copies of some holders. It fails unless at least one is current and has sent all that it has.
func (c *remoteTopic) read(ctx context.Context) error {
	ctx, cancel := progress.WithTimeout(ctx, backupTimeout)
	defer cancel()
	holders, err := c.r.Holders(ctx, c.name)
	if err != nil {
		return err
	}
	sources, failure := 0, errors.New("none of its holders is running")
	for _, h := range holders {
		if h.Assumed || h.Status == "dead" || h.Status == "left" || sources == backupSources {
			continue
		}
		switch err := c.readFrom(ctx, h.ID); {
		case err == nil:
			sources++
		case errors.Is(err, errRemoteTooLarge):
			return errRemoteTooLarge
		case errors.Is(err, errRemoteBehind):
			failure, c.partial = errRemoteBehind, true
		default:
			failure = fmt.Errorf("no holder has sent it: %w", err)
		}
	}
	if sources == 0 {
		return failure
	}
	return nil
}

// readFrom runs sessions with p until the copy is at least as new as that of p.
func (c *remoteTopic) readFrom(ctx context.Context, p peer.ID) error {
	owner, err := OwnerOf(p)
	if err != nil {
		return err
	}
	if err := c.r.do(ctx, func(t *loop) { t.dialTarget(owner) }); err != nil {
		return err
	}
	for failed := 0; ; {
		before := c.received
		_, err := c.r.openSession(ctx, syncRequest{peer: p, peek: c.name}, func(ctx context.Context, s *session.Session) error {
			return c.pull(ctx, s, owner)
		})
		if err == nil || errors.Is(err, errRemoteTooLarge) {
			return err
		}
		if c.received > before {
			continue
		}
		if failed++; failed == backupAttempts {
			return err
		}
		if !wait.Sleep(ctx, backupBackoff) {
			return context.Cause(ctx)
		}
	}
}

// pull requests the owners in which the peer is ahead. It fails unless they have all arrived.
func (c *remoteTopic) pull(ctx context.Context, s *session.Session, from wire.ID) error {
	items, err := s.Digests(digestQuery{topic: c.name}.frame())
	if err != nil {
		return err
	}
	if err := c.r.do(ctx, func(t *loop) {
		items = slices.DeleteFunc(items, func(it wire.Item) bool {
			return lifetime.AccessRefusal(t.view.Access(), c.name, it.Owner, it.Generation) != ""
		})
	}); err != nil {
		return err
	}
	for wants := range slices.Chunk(c.wants(items, from), wire.MaxFrameItems) {
		if err := s.Fetch(ctx, c.name, wants, func(v *wire.Verified) error { return c.apply(v, from) }); err != nil {
			return err
		}
	}
	if left := c.wants(items, from); len(left) > 0 {
		return fmt.Errorf("the state of %s did not arrive", PeerOf(left[0].Owner))
	}
	shared, owned := s.TheirDroppedClocks(c.name)
	c.state.RaiseDroppedClock(shared)
	c.state.RaiseDroppedOwnedClock(owned)
	if state := s.TheirContact(c.name); state != contact.Current && state != contact.Unknown {
		return errRemoteBehind
	}
	return nil
}

// wants returns the requests for those of a peer's items that are newer than the copy.
func (c *remoteTopic) wants(items []wire.Item, from wire.ID) (wants []wire.Want) {
	for _, it := range items {
		held, _ := c.state.Item(it.Owner)
		if cmp.Or(cmp.Compare(it.Generation, held.Generation), cmp.Compare(it.Version, held.Version)) > 0 {
			wants = append(wants, wire.Want{Owner: it.Owner, Generation: held.Generation, Version: held.Version, Staged: c.state.Staged(it.Owner, from)})
		}
	}
	return wants
}

// apply adds an update from a peer to the copy.
func (c *remoteTopic) apply(v *wire.Verified, from wire.ID) error {
	result, err := c.state.Apply(v, from, time.Now())
	if err != nil {
		return err
	}
	if result.Outcome == gossipstate.Applied || result.Outcome == gossipstate.Staged {
		c.received++
	}
	if c.state.Footprint() > c.r.cfg.MaxMemory {
		return errRemoteTooLarge
	}
	return nil
}
