// This file joins and leaves topics while the node runs, and stores those changes.

package topics

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/aggregate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/ring"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/storage"
)

// File is the name of the file in the data directory that holds the run-time changes to the configured topics.
const File = "topics.json"

// Changes is the difference between two lists of topics, and the content of File.
type Changes struct {
	Joined []string `json:"joined,omitempty"`
	Left   []string `json:"left,omitempty"`
}

// topicDifference returns the changes that turn from into to.
func topicDifference(from, to []string) Changes {
	return Changes{Joined: exceptTopics(to, from...), Left: exceptTopics(from, to...)}
}

// applyTo returns a changed copy of topics.
func (c Changes) applyTo(topics []string) []string {
	topics = exceptTopics(topics, c.Left...)
	for _, name := range c.Joined {
		if !slices.Contains(topics, name) {
			topics = append(topics, name)
		}
	}
	return topics
}

func exceptTopics(topics []string, removed ...string) []string {
	return slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return slices.Contains(removed, name) })
}

// storeTopics makes the next start with the configured topics use current. Without a difference there is no file.
func (ts *Set) storeTopics(configured, current []string) error {
	diff := topicDifference(configured, current)
	return storage.StoreChanges(ts.Dir, File, diff, len(diff.Joined)+len(diff.Left) > 0)
}

// Load returns the configured topics with the stored changes. A damaged file is an error, because this node may be the only
// holder of a topic that it lists. The default topic and the required ones count as joined even if the node once left them.
func Load(dir string, configured, required []string, log *slog.Logger) ([]string, error) {
	var stored Changes
	found, err := storage.LoadChanges(dir, File, &stored)
	if !found {
		return configured, nil
	}
	stored.Left = exceptTopics(stored.Left, slices.Concat(configured[:1], required)...)
	topics := stored.applyTo(configured)
	if err == nil {
		err = CheckNames(topics)
	}
	if err != nil {
		return nil, feature.NewError("bad-config", err, fmt.Sprintf("cannot apply the topics in %s: %v", filepath.Join(dir, File), err),
			"correct the file, or remove it and join the topics again; their state stays in the store")
	}
	if left := exceptTopics(configured, topics...); len(left) > 0 {
		log.Warn("configured topics were left at run time; 'p2pnode topics join' joins them again", "topics", left)
	}
	return topics, nil
}

// Reloaded returns the changes that a newly configured list asks for. Earlier changes of other topics stay in effect.
func (ts *Set) Reloaded(configured []string) Changes {
	current := ts.Names()
	return topicDifference(current, topicDifference(ts.Configured(), configured).applyTo(current))
}

// CheckNames rejects a list of topics that a node cannot be on.
func CheckNames(topics []string) error {
	for _, name := range topics {
		if wire.CheckName("", name) != nil {
			return feature.NewError("validation", nil, fmt.Sprintf("topic %.80q: must be 1 to 32 characters of a-z, 0-9 and -", name), "")
		}
		if name == wire.Members {
			return feature.NewError("validation", nil, `topic "members" is reserved, and every node is always on it`, "choose another name")
		}
	}
	if len(topics) > Max {
		return feature.NewError("validation", nil, fmt.Sprintf("a node can be on at most %d topics", Max), "leave another topic first")
	}
	return nil
}

// CheckChanges waits until the node is ready, and returns why c would be refused. It disturbs nothing that uses the topics.
func (ts *Set) CheckChanges(ctx context.Context, c Changes, o replica.LeaveOptions) error {
	if err := CheckNames(c.applyTo(ts.Names())); err != nil {
		return err
	}
	select {
	case <-ts.Ready:
	case <-ts.ended:
	case <-ctx.Done():
	}
	if _, err := ts.Replica.Generation(ctx); err != nil || ctx.Err() != nil { // a stopped node no longer owns its data directory
		return errors.Join(err, ctx.Err())
	}
	for _, name := range c.Left {
		if err := ts.checkLeave(ctx, name, o.Force); err != nil {
			return err
		}
	}
	return nil
}

func (ts *Set) checkLeave(ctx context.Context, name string, force bool) error {
	s, err := ts.Get(name)
	switch {
	case err != nil:
		return err
	case name == ts.Names()[0]:
		return feature.NewError("topic-in-use", replica.ErrDefaultTopic, fmt.Sprintf("%q is this node's default topic", name),
			"put another topic first in network.topics, and restart the node")
	case name == ts.ConsensusTopic:
		return feature.NewError("topic-in-use", nil, fmt.Sprintf("locks and the log use topic %q", name), "change consensus.topic, and restart the node")
	case name == ts.CatalogTopic:
		return feature.NewError("topic-in-use", nil, fmt.Sprintf("services use topic %q", name), "change catalog.topic, and restart the node")
	case force:
		return nil
	}
	if err := ts.checkHandoffs(ctx, s); err != nil {
		return err
	}
	return ts.Replica.LeaveTopic(ctx, name, replica.LeaveOptions{DryRun: true})
}

// checkHandoffs returns an error if other members of a ring may still have to copy this node's partitions.
func (ts *Set) checkHandoffs(ctx context.Context, s *Services) error {
	self, err := replica.OwnerOf(ts.Replica.Host().ID())
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(s.Rings.Memberships())) {
		r, err := s.Rings.Ring(ctx, name)
		if err != nil {
			return err
		}
		if m, _ := r.Table().Member(self); m.Handoff {
			return feature.NewError("topic-in-use", nil, fmt.Sprintf("this node has not handed off its partitions of ring %q on topic %q", name, s.Name),
				fmt.Sprintf("p2pnode ring leave %s --topic %s", name, s.Name))
		}
	}
	return nil
}

// Apply carries out c, and makes configured the list that File refers to.
func (ts *Set) Apply(ctx context.Context, c Changes, configured []string, o replica.LeaveOptions) (err error) {
	if err := ts.storeTopics(configured, c.applyTo(ts.Names())); err != nil {
		return err
	}
	for _, name := range c.Left {
		if err == nil {
			err = ts.leaveTopic(context.WithoutCancel(ctx), name, o) // the caller may be a handler of the topic, which this stops
		}
	}
	for _, name := range exceptTopics(c.Joined, ts.Names()...) {
		if err == nil {
			err = ts.joinTopic(ctx, name)
		}
	}
	if err != nil {
		return errors.Join(err, ts.storeTopics(ts.Configured(), ts.Names()))
	}
	ts.configured.Store(&configured)
	return nil
}

func (ts *Set) joinTopic(ctx context.Context, name string) error {
	if err := ts.Joining(name); err != nil {
		return fmt.Errorf("joining topic %q: %w", name, err)
	}
	ts.History.Prepare(name)
	if err := ts.Replica.JoinTopic(ctx, name); err != nil {
		return err
	}
	ts.Log.Info("joined a topic", "topic", name)
	return ts.startServices(context.WithoutCancel(ctx), name)
}

func (ts *Set) leaveTopic(ctx context.Context, name string, o replica.LeaveOptions) error {
	s, err := ts.Get(name)
	if err != nil {
		return err
	}
	ts.stopServices(ctx, s)
	if err = ts.withdrawMemberships(ctx, name); err == nil {
		err = ts.Replica.LeaveTopic(ctx, name, o)
	}
	if err != nil {
		return errors.Join(err, ts.startServices(ctx, name))
	}
	ts.History.Remove(name)
	ts.Log.Info("left a topic", "topic", name)
	return nil
}

// withdrawMemberships deletes this node's ring entries and gauges on a topic whose services have stopped.
func (ts *Set) withdrawMemberships(ctx context.Context, name string) error {
	topic, err := ts.Replica.Topic(name)
	if err != nil {
		return err
	}
	var deletions []gossipstate.Mutation
	for _, prefix := range []string{ring.Prefix, aggregate.Key} {
		values, err := topic.List(ctx, replica.ListOptions{Prefix: prefix, Owner: ts.Replica.Host().ID()})
		if err != nil {
			return err
		}
		for _, v := range values {
			deletions = append(deletions, gossipstate.Mutation{Key: v.Key, Delete: true})
		}
	}
	_, err = topic.Write(ctx, deletions...)
	return err
}
