// This file follows the visible keys of a topic.

package consul

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
)

// keys are the shared keys of a topic under some prefixes. Its methods are safe for concurrent use.
type keys struct {
	topic    *replica.Topic
	prefixes []string

	started chan struct{}    // closed once run has set tracker, or failed to
	tracker *replica.Tracker // one for all prefixes, so that a batch across them appears whole

	mu    sync.Mutex
	index *keyIndex
}

func newKeys(topic *replica.Topic, prefixes []string) *keys {
	k := &keys{topic: topic, started: make(chan struct{}), index: newKeyIndex(service.FirstIndex(time.Now()))}
	for _, prefix := range prefixes {
		k.prefixes = append(k.prefixes, strings.TrimPrefix(prefix, "/")) // as Consul's clients do
	}
	return k
}

// covers reports whether r may hold visible keys.
func (k *keys) covers(r keyRange) bool {
	return slices.ContainsFunc(k.prefixes, func(prefix string) bool {
		return strings.HasPrefix(r.key, prefix) || (r.prefix && strings.HasPrefix(prefix, r.key))
	})
}

func (k *keys) visible(key string) bool {
	return k.covers(keyRange{key: key}) && gossipstate.Shared(k.topic.Name(), key)
}

// run applies changes as they arrive, until ctx ends or the replica stops.
func (k *keys) run(ctx context.Context) {
	if len(k.prefixes) == 0 {
		return
	}
	var err error
	k.tracker, err = k.topic.Track(ctx, commonPrefix(k.prefixes))
	for close(k.started); err == nil; {
		select {
		case <-ctx.Done():
			return
		case <-k.tracker.Changed():
			k.mu.Lock()
			err = k.catchUp(ctx)
			k.mu.Unlock()
		}
	}
}

func commonPrefix(all []string) string {
	common := all[0]
	for _, s := range all {
		for !strings.HasPrefix(s, common) {
			common = common[:len(common)-1]
		}
	}
	return common
}

// catchUp applies all commits so far. The caller holds mu.
func (k *keys) catchUp(ctx context.Context) error {
	events, err := k.tracker.Take(context.WithoutCancel(ctx)) // other requests need the events too
	if err == nil {
		k.index.apply(events, k.visible)
	}
	return err
}

// checkSynced returns an error while this node may lack keys. A client would take those for deleted.
func (k *keys) checkSynced(ctx context.Context) error {
	if c := k.topic.Contact(); !c.WasCurrent || c.State == replica.ContactSyncing || c.State == replica.ContactNotAdmitted {
		return errors.New("the keys are not available: " + c.String())
	}
	select {
	case <-k.started:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if k.tracker == nil {
		return replica.ErrStopped
	}
	return nil
}

// await returns the result of keyIndex.read once its index differs from known, or when timeout is closed.
func (k *keys) await(
	ctx context.Context, r keyRange, separator string, known uint64, timeout <-chan struct{},
) ([]keyEntry, uint64, error) {
	for {
		if err := k.checkSynced(ctx); err != nil {
			return nil, 0, err
		}
		k.mu.Lock()
		err := k.catchUp(ctx) // run may be behind the sync, or behind a write that the client has just made
		found, index := k.index.read(r, separator)
		if err != nil || index != known {
			k.mu.Unlock()
			return found, index, err
		}
		w := k.index.join(r)
		k.mu.Unlock()
		select {
		case <-w.changed:
		case <-timeout:
			known = 0
		}
		k.mu.Lock()
		k.index.leave(r, w)
		k.mu.Unlock()
		if ctx.Err() != nil {
			return nil, 0, context.Cause(ctx)
		}
	}
}

// staleSince returns the last contact with the network if the node is cut off, and otherwise the zero time.
func (k *keys) staleSince() time.Time {
	if c := k.topic.Contact(); c.State == replica.ContactCutOff {
		return c.Last
	}
	return time.Time{}
}
