// This file holds the leader's background work: it expires sessions, and publishes lock holders and records as ordinary keys.

package consensus

import (
	"context"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/node/consensus/internal/group"
	"github.com/p2pnode/p2pnode/node/internal/fsm"
)

const (
	// publishInterval is the least time between two commits of one publisher. Rumors are batched for as long.
	publishInterval = 50 * time.Millisecond
	// publishRate bounds the records that are gossiped, in bytes per second. Every node pays for them, whether or not it reads them.
	// Above this rate the leader publishes only the head, and readers fetch. Guess.
	publishRate = 32 << 10
	// retryInterval is the pause after a failed proposal, call or fetch.
	retryInterval = 100 * time.Millisecond
)

// leadership is one term in which this node leads.
type leadership struct {
	*group.Leader
	service *service
	m       *machine
	topic   *replica.Topic
}

// Lead implements group.Service.
func (s *service) Lead(ctx context.Context, l *group.Leader) {
	o := &leadership{l, s, l.Machine.(*machine), s.group.Topic()}
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, publish := range []func(context.Context) error{o.publishLocks, o.publishLog} {
		wg.Go(func() {
			// A write fails for reasons that the node's health reports, such as a full quota. See standIn.
			for publish(ctx) != nil && wait.Sleep(ctx, time.Second) {
			}
		})
	}
	o.expire(ctx, &wg)
}

// expire proposes the end of sessions whose timers have run out.
func (o *leadership) expire(ctx context.Context, proposals *sync.WaitGroup) {
	for {
		changed := o.m.sessionsChanged.next()
		due, next := o.due()
		for _, r := range due {
			proposals.Go(func() { o.insist(ctx, r) })
		}
		var timer <-chan time.Time
		if !next.IsZero() {
			timer = time.After(time.Until(next))
		}
		select {
		case <-changed:
		case <-timer:
		case <-ctx.Done():
			return
		}
	}
}

func (o *leadership) due() ([]fsm.Request, time.Time) {
	o.m.mu.Lock()
	defer o.m.mu.Unlock()
	if timers := o.m.timersOf(o.Term); timers != nil {
		return timers.Due(o.m.state, time.Now())
	}
	return nil, time.Time{}
}

// insist proposes r until it is applied or the term ends. Raft drops proposals while it tries to transfer the leadership.
func (o *leadership) insist(ctx context.Context, r fsm.Request) {
	for {
		_, err := o.Propose(ctx, fsm.Entry(gossipstate.ID{}, time.Now(), r.Encode()))
		if err == nil && r.Op == fsm.Expire {
			o.service.expired.Add(1)
		}
		if err == nil || !wait.Sleep(ctx, retryInterval) {
			return
		}
	}
}

// publishLocks writes all buckets, since a predecessor may have left any of them out of date, and then those that change.
func (o *leadership) publishLocks(ctx context.Context) error {
	var from uint64
	for {
		changed := o.m.locksChanged.next()
		mutations, index := o.m.encodeBuckets(o.Group, func(_ int, changed uint64) bool { return changed >= from })
		if err := o.publish(ctx, mutations, changed); err != nil {
			return err
		}
		from = index + 1
	}
}

// encodeBuckets returns the mutations that publish the wanted buckets, and the index that they reflect. wanted gets the number of a bucket
// and the index of its last change.
func (m *machine) encodeBuckets(id fsm.Group, wanted func(bucket int, changed uint64) bool) (mutations []gossipstate.Mutation, index uint64) {
	m.mu.Lock()
	holders, index, changed := m.state.Holders(""), m.state.Index(), m.changed
	m.mu.Unlock()
	for i, bucket := range bucketsOf(id, index, holders) {
		if wanted(i, changed[i]) {
			mutations = append(mutations, bucket.Publish(i)...)
		}
	}
	return mutations, index
}

func bucketsOf(id fsm.Group, index uint64, holders []fsm.Holder) (buckets [fsm.Buckets]*fsm.Bucket) {
	for i := range buckets {
		buckets[i] = &fsm.Bucket{Group: id, Index: index}
	}
	for _, h := range holders {
		b := buckets[fsm.BucketOf(h.Name)]
		b.Holders = append(b.Holders, h)
	}
	return buckets
}

// publishLog deletes this node's segments of earlier terms and writes the head. Then it writes the records as they are committed.
func (o *leadership) publishLog(ctx context.Context) error {
	published := o.m.last()
	old, err := o.topic.List(ctx, replica.ListOptions{Prefix: fsm.LogKey + "/", Owner: o.service.group.Replica().Host().ID()})
	if err != nil {
		return err
	}
	window, budget := fsm.Window{Group: o.Group}, rate.NewLimiter(publishRate, fsm.MaxPublish)
	mutations := window.Append(fsm.Segment{}, published, time.Now())
	for _, v := range old {
		mutations = append(mutations, gossipstate.Mutation{Key: v.Key, Delete: true})
	}
	if _, err := o.topic.Write(ctx, mutations...); err != nil {
		return err
	}
	for {
		changed := o.m.onRecords.next()
		records, last, err := o.m.read(published, fsm.MaxPublish)
		if err != nil {
			return err
		}
		if records.Last() < last || !budget.AllowN(time.Now(), sizeOf(records.Records)) {
			records = fsm.Segment{}
		}
		if mutations = nil; last > published {
			mutations, published = window.Append(records, last, time.Now()), last
		}
		if err := o.publish(ctx, mutations, changed); err != nil {
			return err
		}
	}
}

// publish writes the mutations, if any, and waits for the next change.
func (o *leadership) publish(ctx context.Context, mutations []gossipstate.Mutation, changed <-chan struct{}) error {
	if len(mutations) > 0 {
		if _, err := o.topic.Write(ctx, mutations...); err != nil {
			return err
		}
		wait.Sleep(ctx, publishInterval)
	}
	select {
	case <-changed:
	case <-ctx.Done():
	}
	return ctx.Err()
}
