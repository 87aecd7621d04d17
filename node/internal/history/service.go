package history

// This file holds the histories of all topics of a node.

import (
	"context"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// Dir is the name of the directory in the data directory that has a journal for each topic.
const Dir = "history"

// Service records the topics of one replica. Set its fields, give Observe to the replica, and call Start. It is then safe for
// concurrent use.
type Service struct {
	DataDir string // "" records nothing
	Limit   int64  // bytes for each topic; 0 records nothing
	Log     *slog.Logger

	replica   *replica.Replica
	names     names
	recorders sync.Map // the *recorder of each topic
}

// Enabled reports whether the service records.
func (s *Service) Enabled() bool { return s.DataDir != "" && s.Limit > 0 }

// Start prepares the topics of a replica that does not run yet. If the history is switched off, it deletes that of earlier runs.
func (s *Service) Start(r *replica.Replica, g *gate.Gate) {
	s.replica, s.names.members, s.names.access = r, r.Members, g.List
	for _, topic := range r.Topics() {
		s.Prepare(topic)
	}
	if !s.Enabled() {
		s.Remove("")
	}
}

// Prepare begins to collect the changes of a topic that the replica is about to load.
func (s *Service) Prepare(topic string) {
	if s.Enabled() {
		s.recorders.Store(topic, &recorder{
			began: time.Now(), queue: newQueue(int(s.Limit)), names: &s.names, log: s.Log.With("topic", topic),
			opened: make(chan struct{}), turn: make(chan struct{}, 1),
			journal: journal{dir: filepath.Join(s.DataDir, Dir, topic), limit: s.Limit},
		})
	}
}

// Remove deletes the history of a topic that the node has left, or all histories for "".
func (s *Service) Remove(topic string) {
	s.recorders.Delete(topic)
	if s.DataDir == "" {
		return
	}
	if err := os.RemoveAll(filepath.Join(s.DataDir, Dir, topic)); err != nil {
		s.Log.Warn("cannot delete a history that is no longer kept", "error", err)
	}
}

// recorder returns nil if the topic is not recorded.
func (s *Service) recorder(topic string) *recorder {
	stored, _ := s.recorders.Load(topic)
	r, _ := stored.(*recorder)
	return r
}

// Observe implements replica.Config.Observe.
func (s *Service) Observe(topic string, at time.Time, e replica.Event) {
	if r := s.recorder(topic); r != nil {
		r.queue.addChange(at, &e)
	}
}

// Run writes the changes of a topic until ctx ends. It begins once the replica is ready, so that it does not delay the start.
func (s *Service) Run(ctx context.Context, name string) {
	select {
	case <-s.replica.Ready():
	case <-ctx.Done():
		return
	}
	r := s.recorder(name)
	topic, err := s.replica.Topic(name)
	if err == nil && r != nil {
		err = r.run(ctx, topic)
	}
	if feature.IgnoreShutdown(err) != nil {
		s.Log.Warn("cannot record the history", "topic", name, "error", err)
	}
}

// Close writes what is left. All calls of Run must have returned, and the replica must have stopped.
func (s *Service) Close() {
	for topic, r := range s.recorders.Range {
		s.recorders.Delete(topic)
		r.(*recorder).close()
	}
}

// require returns the recorder of a topic, or explains why there is none.
func (s *Service) require(topic string) (*recorder, error) {
	switch r := s.recorder(topic); {
	case r != nil:
		return r, nil
	case s.DataDir == "":
		return nil, feature.NewError("history-off", nil, "this node runs in memory, and so records no history", "give it a data directory")
	case !s.Enabled():
		return nil, feature.NewError("history-off", nil, "this node records no history, because state.history_size is 0",
			"ask another member, or set state.history_size and restart the node")
	case topic == "members":
		return nil, feature.NewError("history-off", nil, "the topic members has no history", "'p2pnode access log' lists changes of access")
	}
	return nil, replica.ErrStopped
}

// Entries yields all gaps, and the changes of the keys under prefix, that follow a position, oldest first.
func (s *Service) Entries(ctx context.Context, topic, prefix string, after Position) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		r, err := s.require(topic)
		wanted := true
		if err == nil {
			err = r.scan(ctx, prefix, after, func(e Entry) bool {
				if e.Gap != nil || e.Change.Kind != replica.Lost {
					wanted = yield(e, nil)
				}
				return wanted
			})
		}
		if err != nil && wanted {
			yield(Entry{}, err)
		}
	}
}
