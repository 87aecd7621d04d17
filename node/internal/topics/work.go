// This file connects the worker pools to the members and to the replicated state.

package topics

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/node/internal/description"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/records"
	"github.com/p2pnode/p2pnode/nonce/worker"
)

// SetWork replaces Config.Work, also in the running pools.
func (ts *Set) SetWork(ctx context.Context, work worker.Config) (err error) {
	ts.Work = work
	for _, s := range ts.All() {
		err = errors.Join(err, s.Pool.Reconfigure(ctx, ts.workConfig()))
	}
	return err
}

// accessRecheck is how often a node checks its own access while jobs of others run, since no membership event reports it (guess).
const accessRecheck = 2 * time.Second

// workConfig returns Config.Work for a pool. A node that was retired or revoked stops the jobs of others: it no longer learns which cells
// are done, and would run all of them again. So does a read-only member, whose results would be ignored.
func (ts *Set) workConfig() worker.Config {
	cfg := ts.Work
	if trusted := cfg.Trusted; trusted != nil {
		recheck := &rate.Sometimes{Interval: accessRecheck}
		cfg.Trusted = func(id nonce.ID) bool {
			recheck.Do(ts.MembersChanged)
			return !ts.expelled.Load() && trusted(id)
		}
	}
	return cfg
}

const (
	// Rebuilding the worker list visits every member, and an open network may see hundreds of joins per second. After a
	// rebuild the node therefore waits workersDelayFactor times as long as it took, but at least workersMinDelay. The wait
	// is capped at workersMaxDelay, because the process may have been suspended during the rebuild.
	workersMinDelay    = 100 * time.Millisecond
	workersDelayFactor = 50
	workersMaxDelay    = 5 * time.Second
	// workersDelayPerMember keeps the cost of many joins from growing with the square of their number (guess).
	workersDelayPerMember = 15 * time.Millisecond
)

// followMembers maintains the list of live workers and notifies the pools when it changes.
func (ts *Set) followMembers(ctx context.Context) error {
	settled := time.After(workersMaxDelay) // catches changes made before the watch started
	stopped := make(chan error, 1)
	go func() { stopped <- feature.IgnoreShutdown(ts.watchMembers(ctx)) }()
	for known := 0; ; {
		began := time.Now()
		members := ts.refreshWorkers(ctx)
		delay := max(workersMinDelay, workersDelayFactor*time.Since(began))
		if hasGrown := members > known; hasGrown {
			delay = max(delay, time.Duration(members)*workersDelayPerMember)
		}
		known = members
		select {
		case err := <-stopped:
			return err
		case <-time.After(min(delay, workersMaxDelay)):
		}
		select {
		case err := <-stopped:
			return err
		case <-ts.changed:
		case <-settled:
		}
	}
}

// watchMembers calls MembersChanged for every membership event until ctx is done.
func (ts *Set) watchMembers(ctx context.Context) error {
	for _, err := range ts.Replica.WatchMembers(ctx) {
		if err != nil {
			return err
		}
		ts.MembersChanged()
	}
	return ctx.Err()
}

// MembersChanged schedules a rebuild of the worker list. Pending requests are coalesced.
func (ts *Set) MembersChanged() {
	wait.Signal(ts.changed)
}

// refreshWorkers rebuilds the lists of workers, and returns the number of members.
func (ts *Set) refreshWorkers(ctx context.Context) int {
	members, err := ts.Replica.Members(ctx)
	if err != nil {
		return 0
	}
	live, down := make(map[nonce.ID]bool, len(members)), make(map[nonce.ID]bool)
	for _, m := range members {
		if owner, err := replica.OwnerOf(m.ID); err == nil {
			live[nonce.ID(owner)] = m.Status == "alive" || m.Status == "suspect"
			down[nonce.ID(owner)] = m.Status == "left" || m.Refuses
		}
	}
	ts.live.Store(&live)
	ts.down.Store(&down)
	if list, err := ts.Replica.Access(ctx); err == nil {
		ts.expelled.Store(list.Role == gossipstate.RoleReadOnly || (list.Held && list.Refused))
	}
	for _, s := range ts.All() {
		workers := workersOf(slices.DeleteFunc(slices.Clone(members), func(m replica.Member) bool { return m.ReadOnly || !m.MayHold(s.Name) }))
		if old := s.workers.Swap(&workers); old == nil || !slices.Equal(*old, workers) {
			s.Pool.WorkersChanged()
		}
	}
	return len(members)
}

// alive reports whether a member is alive or suspected.
func (ts *Set) alive(member nonce.ID) bool {
	live := ts.live.Load()
	return live != nil && (*live)[member]
}

// contact returns how far a pool can rely on its list of workers.
func (ts *Set) contact(topic *replica.Topic) nonce.Contact {
	down := ts.down.Load()
	if down == nil {
		return nonce.Contact{Behind: true}
	}
	return nonce.Contact{Behind: topic.Contact().State != replica.ContactCurrent, Down: *down}
}

// workersOf returns the members that work on jobs. A suspected member counts until it is declared dead, because it may still
// refute the suspicion and its leased range would then be searched twice.
func workersOf(members []replica.Member) []nonce.Worker {
	var workers []nonce.Worker
	for _, m := range members {
		if m.Status != "alive" && m.Status != "suspect" || !strings.EqualFold(m.Tags[description.WorkTag], "true") {
			continue
		}
		if owner, err := replica.OwnerOf(m.ID); err == nil {
			workers = append(workers, nonce.Worker{ID: nonce.ID(owner)})
		}
	}
	return workers
}

func (ts *Set) makePool(s *Services) error {
	self, err := replica.OwnerOf(ts.Replica.Host().ID())
	if err != nil {
		return err
	}
	topic, err := ts.Replica.Topic(s.Name)
	if err != nil {
		return err
	}
	cfg := ts.workConfig()
	if cfg.Key, err = ts.Replica.Host().Peerstore().PrivKey(ts.Replica.Host().ID()).Raw(); err != nil {
		return err
	}
	cfg.Alive = ts.alive
	cfg.Contact = func() nonce.Contact { return ts.contact(topic) }
	cfg.Self, cfg.Workers, cfg.Logger = nonce.ID(self), s.Workers, ts.Log
	s.Pool, err = worker.New(cfg, &workState{replica: ts.Replica, name: s.Name, topic: topic, self: ts.Replica.Host().ID()})
	return err
}

// runPool runs a pool once the node is ready. Before that, the node may not have recovered its writes from earlier runs.
func (ts *Set) runPool(ctx context.Context, pool *worker.Pool) error {
	select {
	case <-ts.Replica.Ready():
	case <-ctx.Done(): // run the pool anyway, so that its callers are unblocked
	}
	return pool.Run(ctx)
}

// Workers returns the live members that work on the topic's jobs.
func (s *Services) Workers() []nonce.Worker {
	if workers := s.workers.Load(); workers != nil {
		return *workers
	}
	return nil
}

// workState adapts a state topic to the interface of the worker pool.
type workState struct {
	replica *replica.Replica
	name    string // of the topic
	topic   *replica.Topic
	self    peer.ID
}

// errMissed means that the watch fell behind, which makes the pool restart it.
var errMissed = errors.New("changes were missed")

func (s *workState) SetExpendable(ctx context.Context, prefixes []string) error {
	return s.topic.SetExpendable(ctx, prefixes)
}

func (s *workState) FreeBytes(ctx context.Context) (int, error) {
	room, err := s.replica.Room(ctx)
	for _, q := range room.Quotas {
		if q.Topic == s.name {
			return q.Limits().Bytes - q.Bytes, err
		}
	}
	return 0, cmp.Or(err, worker.ErrStopped) // the node has left the topic
}

func (s *workState) OverQuota(err error) bool { return errors.As(err, new(*gossipstate.QuotaError)) }

func (s *workState) Put(ctx context.Context, writes ...worker.Write) error {
	err := s.put(ctx, writes)
	if errors.Is(err, replica.ErrNotFound) { // another write deleted a key after put had looked it up
		err = s.put(ctx, writes)
	}
	if refused, is := errors.AsType[*replica.NotAllowedError](err); is && refused.ReadOnly && !slices.ContainsFunc(writes, definesJob) {
		return nil // no node would read this report, so the pool need not repeat it
	}
	return err
}

func definesJob(w worker.Write) bool { return records.IsDefinition(w.Key) }

func (s *workState) put(ctx context.Context, writes []worker.Write) error {
	mutations := make([]gossipstate.Mutation, 0, len(writes))
	for _, w := range writes {
		if w.Delete {
			_, err := s.topic.Get(ctx, w.Key, s.self)
			if errors.Is(err, replica.ErrNotFound) {
				continue
			}
			if err != nil {
				return err
			}
		}
		mutations = append(mutations, gossipstate.Mutation{Key: w.Key, Value: w.Value, Delete: w.Delete, ContentType: w.ContentType})
	}
	if len(mutations) == 0 {
		return nil
	}
	_, err := s.topic.Write(ctx, mutations...)
	return err
}

func (s *workState) Watch(ctx context.Context, prefix string) iter.Seq2[worker.Change, error] {
	return func(yield func(worker.Change, error) bool) {
		for e, err := range s.topic.Watch(ctx, prefix) {
			var c worker.Change
			switch {
			case err != nil:
			case e.Kind == replica.Lagged:
				err = errMissed
			case e.Kind == replica.Synced:
				var replay []worker.Change
				replay, err = s.replayRetired(ctx)
				for _, retired := range replay {
					if !yield(retired, nil) {
						return
					}
				}
				c.Synced = true
			case e.Kind == replica.Put || e.Kind == replica.Deleted:
				c, err = workChange(e.New)
				if err == nil && c.Deleted && (e.Cause == replica.CauseForgotten || e.Cause == replica.CauseAccess) {
					c, err = s.departure(ctx, e.New)
				}
			default:
				continue
			}
			if !yield(c, err) || err != nil {
				return
			}
		}
	}
}

// replayRetired returns the keys of recently dropped owners, followed by their deletions, because the pool may have
// missed both.
func (s *workState) replayRetired(ctx context.Context) ([]worker.Change, error) {
	values, err := s.topic.FormerWork(ctx)
	if err != nil {
		return nil, err
	}
	var puts, deletions []worker.Change
	for _, v := range values {
		c, err := workChange(v)
		if err != nil {
			return nil, err
		}
		deletion, err := s.departure(ctx, v)
		if err != nil {
			return nil, err
		}
		puts, deletions = append(puts, c), append(deletions, deletion)
	}
	return append(puts, deletions...), nil
}

// departure returns the change with which v goes together with its owner.
func (s *workState) departure(ctx context.Context, v replica.Value) (worker.Change, error) {
	c, err := workChange(replica.Value{Owner: v.Owner, Key: v.Key, Deleted: true})
	if err != nil {
		return c, err
	}
	c.Retired = true
	c.Revoked, err = s.topic.Revoked(ctx, v.Owner)
	return c, err
}

func workChange(v replica.Value) (worker.Change, error) {
	owner, err := replica.OwnerOf(v.Owner)
	return worker.Change{Owner: nonce.ID(owner), Key: v.Key, Value: v.Value, Deleted: v.Deleted}, err
}
