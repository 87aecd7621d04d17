package replica

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// identity is what this node signs about itself, and what it has learned about its earlier processes.
type identity struct {
	policy.Self

	copiedAt multiaddr.Multiaddr // see Identity.CopiedAt

	// These are set before the first publication.
	lastLife time.Time      // about when this node last ran, according to its store; zero if unknown
	life     liveness.Proof // the highest proof of life of this identity that peers have shown
	returned bool           // peers have forgotten this node
	withdrew int            // shared keys that it withdrew for that reason
}

// renewChain makes a new beat chain from a random seed.
func (t *loop) renewChain(now time.Time) {
	var seed [16]byte
	rand.Read(seed[:])
	t.me.RenewChain(seed, t.r.cfg.Liveness.ChainLength(t.rng), now, now)
}

// selfOn returns the fields that this node signs in a digest on topic.
func (t *loop) selfOn(topic string) gossipstate.Self { return t.me.On(topic, t.keepsLineage(topic)) }

// publishSelf signs this node's first digests of this generation. From here on it writes.
func (t *loop) publishSelf() error {
	now := time.Now()
	if err := t.raiseGeneration(t.heldGeneration()); err != nil {
		return fmt.Errorf("%w: %w", ErrIdentityConflict, err)
	}
	t.me.Publish(t.r.cfg.Liveness.BeatInterval)
	t.renewChain(now)
	t.r.firstGeneration.Store(uint64(t.me.First))
	for _, tt := range t.topics {
		if held, _, ok := tt.state.Digest(t.r.self); ok {
			tt.published = held.Version // others have it: a restart ships one digest, not everything
		}
	}
	if err := t.signSalvaged(t.members(), now); err != nil {
		return err
	}
	if _, err := t.commit(t.members(), t.undescribed(&t.r.cfg.Description), now); err != nil {
		return err
	}
	t.heedAll(now)
	t.openBeats(now)
	if err := t.renew(now); err != nil {
		return err
	}
	t.sayReturned()
	for _, name := range t.r.topics {
		_ = t.mergeLost(t.topics[name], now) // it is logged and tried again
	}
	return nil
}

// sayReturned tells that this node has withdrawn its shared keys.
func (t *loop) sayReturned() {
	if t.me.withdrew > 0 {
		t.r.log.Warn("peers had forgotten this node: it has withdrawn its shared keys, which may have been deleted meanwhile",
			"keys", t.me.withdrew)
	}
}

// renew signs what this node holds of its own from an earlier generation as this one's, so that every topic shows one
// generation. What others have replaced meanwhile it withdraws.
func (t *loop) renew(now time.Time) error {
	for _, name := range t.r.topics {
		tt := t.topics[name]
		held, _, ok := tt.state.Digest(t.r.self)
		if ok || t.me.returned { // else a peer may still give back a copy
			if err := t.signSalvaged(tt, now); err != nil {
				return err
			}
		}
		if !ok || held.Generation == t.me.Generation {
			continue
		}
		var keys []string
		for _, rec := range tt.state.ListOwned(t.r.self, "") {
			keys = append(keys, rec.Entry.Key)
		}
		withdrawals, forgetBefore := t.withdrawals(tt, keys), t.forgetBefore(now)
		if t.me.returned && held.Generation < t.me.First { // what this process writes is new
			// Others wrote without knowing the clocks of this node: no entry of it may beat theirs, and no tombstone.
			withdrawals, forgetBefore = t.sharedOf(tt), gossipstate.ForgetAll
			t.me.withdrew += len(withdrawals)
			t.r.counters.add(CountForget, "withdrawn", uint64(len(withdrawals)))
		}
		if _, err := t.commitForgetting(tt, withdrawals, forgetBefore, now); err != nil {
			return err
		}
		t.expire(tt, now) // at once: peers have hidden these keys while this node was gone
	}
	return nil
}

// raiseGeneration makes sure that this process's generation is higher than above, and stored.
func (t *loop) raiseGeneration(above gossipstate.Generation) error {
	switch {
	case above == math.MaxUint64:
		return store.ErrGenerationExhausted
	case above < t.me.Generation:
		return nil
	case t.r.cfg.Store == nil:
		t.me.Generation = above + 1
		return nil
	}
	g, err := t.r.cfg.Store.NextGenerationAbove(above)
	if err != nil {
		return fmt.Errorf("taking a generation above %d: %w", above, err)
	}
	t.me.Generation = g
	return nil
}

// heldGeneration is the largest generation of this node's own copies, as adopted from peers: a node that lost its store
// must go above what it said before.
func (t *loop) heldGeneration() gossipstate.Generation {
	var largest gossipstate.Generation
	for _, tt := range t.topics {
		if d, _, ok := tt.state.Digest(t.r.self); ok {
			largest = max(largest, d.Generation)
		}
		largest = max(largest, tt.lost.Generation())
	}
	return largest
}

// commit changes this node's own namespace: prepared, on disk, then visible and published. Nothing is half done on error. A digest that
// changes no entry goes out although the disk refuses it: nothing can be lost with it, the next start takes a larger generation, and
// without a new beat chain now and then the node would be dead to all others.
func (t *loop) commit(tt *topicState, mutations []gossipstate.Mutation, now time.Time) (gossipstate.Result, error) {
	return t.commitForgetting(tt, mutations, t.forgetBefore(now), now)
}

// commitForgetting is commit that may drop tombstones written before forgetBefore: see gossipstate.State.Prepare.
func (t *loop) commitForgetting(tt *topicState, mutations []gossipstate.Mutation, forgetBefore uint64, now time.Time) (gossipstate.Result, error) {
	if !t.me.Published {
		return gossipstate.Result{}, ErrStopped
	}
	if t.me.Conflict {
		return gossipstate.Result{}, ErrIdentityConflict
	}
	pending, err := tt.state.Prepare(t.selfOn(tt.name), mutations, t.r.sign, now, forgetBefore)
	if err != nil {
		t.r.counters.one(CountWrites, "refused")
		return gossipstate.Result{}, err
	}
	return t.install(tt, pending, arrival{heard: true}, now)
}

// install stores a prepared change of this node's own namespace, and then makes it visible and publishes it.
func (t *loop) install(tt *topicState, pending *gossipstate.Pending, a arrival, now time.Time) (gossipstate.Result, error) {
	if err := t.disk.storeOwn(tt.name, pending, now); err != nil && len(pending.Changed())+len(pending.Removed()) > 0 {
		return gossipstate.Result{}, fmt.Errorf("%w: %w", ErrNotStored, err)
	}
	result := tt.state.Install(pending)
	t.r.counters.one(CountWrites, "applied")
	t.applied(tt, t.r.self, &result, a, now)
	tt.wakePublisher()
	return result, nil
}

func (tt *topicState) wakePublisher() {
	select {
	case tt.wake <- struct{}{}:
	default:
	}
}

// receiveOwn handles an update that carries this node's own signature, after the node has published itself.
//
//   - A state that its own includes is an echo, unless it is a second history under the same version.
//   - One of its generation or a later one was signed by another process with this key, or by this node before it lost its store
//     and its clock went back. The node moves above it, once.
//   - A state that it lacks becomes its own on a topic where it has nothing, and is merged on any other.
func (t *loop) receiveOwn(tt *topicState, v *wire.Verified, a arrival, now time.Time) (gossipstate.Outcome, error) {
	d := &v.Update().Digest
	held, signed, ok := tt.state.Digest(t.r.self)
	forked := ok && gossipstate.Contradict(d, &held)
	if ok && d.Compare(&held) <= 0 && !forked && !tt.lacks(d.Generation, d.Version) || t.me.Conflict {
		t.r.counters.one(CountDropped, "stale")
		return gossipstate.Stale, nil
	}
	if forked {
		proof := gossipstate.NewEquivocation(signed, v.Update().Signed, held.Root, d.Root)
		t.noteEquivocation(tt, t.r.self, &proof)
	}
	if d.Generation >= t.me.Generation {
		if err := t.moveAbove(tt, d, now); err != nil {
			return gossipstate.Stale, err
		}
	}
	outcome := gossipstate.Stale
	if !ok {
		var err error
		if outcome, _, err = t.apply(tt, v, a, now); err != nil {
			return outcome, err
		}
	}
	if err := t.renew(now); err != nil || !tt.lacks(d.Generation, d.Version) || outcome == gossipstate.Staged {
		return outcome, err
	}
	return t.collectLost(tt, v, a, now)
}

// moveAbove takes a generation above d, once per process. The second time there is another process that does the same; and of
// two, the younger gives way: a generation one above this process's own first one was taken in answer to it, by a process
// that was there before.
func (t *loop) moveAbove(tt *topicState, d *gossipstate.Digest, now time.Time) error {
	t.r.counters.one(CountDropped, "own_newer")
	if !t.me.MayMoveAbove(d.Generation) || t.raiseGeneration(d.Generation) != nil {
		t.me.Conflict = true
		t.r.counters.one(CountIdentity, "stopped")
		t.r.log.Error("another process uses this identity: this node writes no more", "topic", tt.name, "generation", d.Generation)
		return ErrIdentityConflict
	}
	t.me.Moved = true
	t.r.counters.one(CountIdentity, "moved")
	t.r.log.Error("another process has signed with this identity, or this node lost its memory: this node goes above it, once",
		"topic", tt.name, "generation", d.Generation)
	t.renewChain(now) // the chain is bound to the generation
	return nil
}

// signAnew signs what this node says on members once more: for a new beat chain, or to show that it lives. It drops no old tombstone on
// the way, since that could fail with the disk.
func (t *loop) signAnew(now time.Time) error {
	_, err := t.commitForgetting(t.members(), nil, 0, now)
	return err
}

// forgetTombstones raises the floor past this node's own tombstones whose time is over, though it writes nothing else.
func (t *loop) forgetTombstones(tt *topicState, now time.Time) {
	if !t.me.Writable() || !tt.state.CanForget(t.r.self, t.forgetBefore(now)) {
		return
	}
	if _, err := t.commit(tt, nil, now); err != nil && !errors.Is(err, ErrIdentityConflict) {
		t.r.log.Warn("cannot drop old tombstones", "topic", tt.name, "error", err)
	}
}

// forgetBefore is the time, unix ms, before which this node's tombstones were written that it need not keep.
func (t *loop) forgetBefore(now time.Time) uint64 {
	return uint64(max(0, now.Add(-t.r.cfg.TombstoneTTL).UnixMilli()))
}

// groupBytes is how much the writes of one commit may weigh beyond the first: half a rumor, so that what is committed
// together still goes out as one.
const groupBytes = wire.MaxRumor / 2

// ownWrite is a write that waits for the table.
type ownWrite struct {
	ifClock   *gossipstate.Clock
	mutations []gossipstate.Mutation
	peers     int

	done    chan struct{} // closed when written and err are valid
	written []Written
	err     error
}

// ownWrites are those of one topic, in the order in which they came. Whoever comes while the disk is busy waits here, and
// the next commit, with its one fsync, has them all: measured, BenchmarkSet.
type ownWrites struct {
	mu      sync.Mutex
	waiting []*ownWrite
}

func (q *ownWrites) add(w *ownWrite) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = append(q.waiting, w)
}

// remove takes back a write; false when the table has it.
func (q *ownWrites) remove(w *ownWrite) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.Index(q.waiting, w)
	if i < 0 {
		return false
	}
	q.waiting = slices.Delete(q.waiting, i, i+1)
	return true
}

func (q *ownWrites) takeAll() []*ownWrite {
	q.mu.Lock()
	defer q.mu.Unlock()
	all := q.waiting
	q.waiting = nil
	return all
}

// commitWrite has the table commit w, with whatever else waits. After ctx's error nothing of w was done.
func (t *Topic) commitWrite(ctx context.Context, w *ownWrite) ([]Written, error) {
	q := t.r.writes[t.name]
	q.add(w)
	err := t.do(ctx, func(tb *loop, tt *topicState) { tb.commitWaiting(tt, q.takeAll()) })
	if err != nil && q.remove(w) {
		return nil, err
	}
	select {
	case <-w.done: // by this call of the table, or by another's before it
	case <-t.r.idle:
		select {
		case <-w.done:
		default:
			return nil, ErrStopped
		}
	}
	return w.written, w.err
}

// commitWaiting commits all writes in order, as many as possible together.
func (t *loop) commitWaiting(tt *topicState, all []*ownWrite) {
	for len(all) > 0 {
		n := together(all)
		t.commitGroup(tt, all[:n])
		for _, w := range all[:n] {
			close(w.done)
		}
		all = all[n:]
	}
}

// together is how many of all, from the first on, may share a commit: they change different keys, so that each sees what it
// would see alone.
func together(all []*ownWrite) int {
	keys, bytes := map[string]bool{}, 0
	for i, w := range all {
		for _, m := range w.mutations {
			bytes += len(m.Key) + len(m.Value)
			if i > 0 && (keys[m.Key] || bytes > groupBytes) {
				return i
			}
		}
		for _, m := range w.mutations {
			keys[m.Key] = true
		}
	}
	return len(all)
}

// commitGroup commits writes of different keys. One that fails does not fail the others.
func (t *loop) commitGroup(tt *topicState, group []*ownWrite) {
	now := time.Now()
	if err := t.signSalvaged(tt, now); err != nil {
		for _, w := range group {
			w.err = err
		}
		return
	}
	var mutations []gossipstate.Mutation
	var fit []*ownWrite
	for _, w := range group {
		if w.err = cmp.Or(t.checkRight(tt, w.mutations), t.checkClock(tt, w.ifClock, w.mutations)); w.err == nil {
			fit = append(fit, w)
			mutations = append(mutations, w.mutations...)
		}
	}
	if len(fit) > 1 {
		if _, err := tt.state.Prepare(t.selfOn(tt.name), mutations, t.r.sign, now, t.forgetBefore(now)); err == nil {
			_, err := t.commit(tt, mutations, now)
			for _, w := range fit {
				t.finish(tt, w, err)
			}
			return
		}
	}
	for _, w := range fit { // one of them can't be done: which, and why, each is told by itself
		t.finish(tt, w, t.commitWithinQuota(tt, w.mutations, now))
	}
}

// finish notes what became of w.
func (t *loop) finish(tt *topicState, w *ownWrite, err error) {
	if w.err = err; err != nil {
		return
	}
	for _, m := range w.mutations {
		w.written = append(w.written, Written{Value: tt.value(tt.state.GetOwned(t.r.self, m.Key)), PeersSent: w.peers})
	}
}

// withdrawBeaten writes tombstones for this node's live entries that a change of another owner has beaten.
func (t *loop) withdrawBeaten(tt *topicState, result *gossipstate.Result, now time.Time) {
	if !t.me.Writable() {
		return
	}
	tt.noticeCopies(result.Changed)
	var keys []string
	for _, e := range result.Changed {
		keys = append(keys, e.Key)
	}
	withdrawals := t.withdrawals(tt, keys)
	if len(withdrawals) == 0 {
		return
	}
	if _, err := t.commit(tt, withdrawals, now); err != nil {
		t.r.log.Warn("cannot withdraw values that others have replaced", "topic", tt.name, "error", err)
	}
}

// withdrawals are what to write for those of keys under which another owner's entry beats a live one of this node.
func (t *loop) withdrawals(tt *topicState, keys []string) []gossipstate.Mutation {
	var all []gossipstate.Mutation
	for _, key := range tt.state.Beaten(t.r.self, keys) {
		all = append(all, gossipstate.Mutation{Key: key, Withdraw: true})
	}
	return all
}

// expire writes tombstones for this node's keys whose time is over.
func (t *loop) expire(tt *topicState, now time.Time) {
	if !t.me.Writable() {
		return
	}
	var expired []gossipstate.Mutation
	for _, key := range tt.state.Expired(t.r.self, now) {
		// With the entry's own clock: it ends what it wrote, not what another writes meanwhile.
		expired = append(expired, tt.state.GetOwned(t.r.self, key).Withdrawal())
	}
	if len(expired) == 0 {
		return
	}
	if _, err := t.commit(tt, expired, now); err != nil && !errors.Is(err, ErrIdentityConflict) {
		t.r.log.Warn("cannot expire keys", "topic", tt.name, "error", err)
	}
}
