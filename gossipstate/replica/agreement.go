// This file holds the queries that ask the other holders of a topic how much of it they have: Ask and WaitSeen.

package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/topiclist"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// askSilence is how long Ask waits for the next response. It exceeds the 5 s after which a dial fails with a more useful error.
const askSilence = 6 * time.Second

// Ask requests the topic's digests from every other live member that holds the topic. It dials those that are not connected, and asks
// through a peer if that fails. The responses are in the order of Members.
func (t *Topic) Ask(ctx context.Context) ([]Agreement, error) {
	holders, _, err := t.liveHolders(ctx, (*holder.View).LiveHolders)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(askSilence, func() { cancel(fmt.Errorf("no answer within %s", askSilence)) })
	defer silence.Stop()
	answers := make([]Agreement, len(holders))
	var asking sync.WaitGroup
	for i, member := range holders {
		asking.Go(func() {
			if answers[i] = t.ask(ctx, member); answers[i].Err == nil {
				silence.Reset(askSilence)
			} else if errors.Is(answers[i].Err, context.Canceled) && ctx.Err() != nil {
				answers[i].Err = context.Cause(ctx)
			}
		})
	}
	asking.Wait()
	return slices.DeleteFunc(answers, func(a Agreement) bool { return errors.Is(a.Err, errLacksTopic) }), nil
}

// liveHolders returns the other live holders that list selects, and whether this node was current at the same moment.
func (t *Topic) liveHolders(ctx context.Context, list func(*holder.View, string, time.Time) []gossipstate.ID,
) (holders []gossipstate.ID, current bool, err error) {
	err = t.do(ctx, func(tb *loop, _ *topicState) {
		now := time.Now()
		if tb.view.Live.Count(liveness.Suspect) > 0 { // the suspicion may be newer than the latest decision
			tb.holder.DecideContact(now)
		}
		holders, current = list(tb.view, t.name, now), t.Contact().State == ContactCurrent
	})
	return holders, current, err
}

func (t *Topic) ask(ctx context.Context, member gossipstate.ID) Agreement {
	answer := t.r.digests.ask(ctx, member, digestQuery{topic: t.name})
	a := Agreement{Peer: PeerOf(member), Err: answer.err}
	if a.Err == nil {
		a.Digest = Digest{Topic: t.name, Fingerprint: gossipstate.Fingerprint(answer.items), Owners: len(answer.items)}
		a.Digest.Disputed = answer.disputes
		a.Err = t.do(ctx, func(_ *loop, tt *topicState) { a.Behind = countNewer(tt.State.Items(), answer.items) })
	}
	return a
}

// countNewer counts the owners for which held is newer than items.
func countNewer(held, items []wire.Item) int {
	have := map[gossipstate.ID]wire.Item{}
	for _, it := range items {
		have[it.Owner] = it
	}
	n := 0
	for _, ours := range held {
		theirs := have[ours.Owner]
		if theirs.Generation < ours.Generation || theirs.Generation == ours.Generation && theirs.Version < ours.Version {
			n++
		}
	}
	return n
}

// All values are guesses.
const (
	// The pause between two queries to a holder that lacks the write doubles from seenPollMin to seenPollMax.
	seenPollMin = 5 * time.Millisecond
	seenPollMax = time.Second
	// seenRecheck is how often WaitSeen reads the holders again, and the shortest pause after a failed query.
	seenRecheck = 250 * time.Millisecond
)

// WaitSeen blocks until n other live members that hold the topic, or all of them if n < 0, have this node's state at version v or later.
// It returns the number that have confirmed it and the number of such members. It reaches them as Ask does. If ctx ends first, the
// error is an *UnseenError that wraps ctx's, and both counts are still valid.
//
// Read-only members are not counted. A member with a Store confirms only what is on its disk. A wait for all also lasts
// until the topic is ContactCurrent, because the live holders may otherwise not be all. CheckEffect then tells whether the write has won.
func (t *Topic) WaitSeen(ctx context.Context, v gossipstate.Version, n int) (seen, of int, err error) {
	w := seenWait{topic: t, version: v, asked: map[gossipstate.ID]context.CancelFunc{}, results: make(chan seenResult)}
	defer w.asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	recheck := time.NewTicker(seenRecheck)
	defer recheck.Stop()
	holders, current, err := t.liveHolders(ctx, (*holder.View).Confirmers)
	if err != nil {
		return 0, 0, err
	}
	// A wait for some holders starts with the connected ones, and widens only while they do not suffice.
	width := len(holders)
	if n >= 0 {
		width = min(n, width)
	}
	if n != 0 {
		w.ask(ctx, holders, width)
	}
	var missing []gossipstate.ID
	for held := map[gossipstate.ID]topiclist.Holding{}; err == nil; {
		seen, missing = 0, missing[:0]
		for _, id := range holders { // a member that confirmed earlier may have died since
			if held[id] == topiclist.Holds {
				seen++
			} else if held[id] != topiclist.Lacks {
				missing = append(missing, id)
			}
		}
		if all := current && len(missing) == 0; (n < 0 && all) || (n >= 0 && seen >= n) {
			return seen, seen + len(missing), nil
		}
		select {
		case <-ctx.Done():
			err = ctx.Err()
		case r := <-w.results:
			held[r.member] = r.held
		case <-recheck.C:
			holders, current, err = t.liveHolders(ctx, (*holder.View).Confirmers)
			width = min(2*width+1, len(holders))
			w.ask(ctx, holders, width)
		}
	}
	return seen, seen + len(missing), &UnseenError{err, peersOf(missing)}
}

// UnseenError means that WaitSeen has ended before enough members had confirmed.
type UnseenError struct {
	error
	Missing []peer.ID // the live holders that have not confirmed
}

func (e *UnseenError) Unwrap() error { return e.error }

// seenWait holds the goroutines of one WaitSeen. Each holder has its own, so that a stalled one delays no other.
type seenWait struct {
	topic   *Topic
	version gossipstate.Version
	asked   map[gossipstate.ID]context.CancelFunc
	asking  sync.WaitGroup
	results chan seenResult
}

// seenResult reports that a member holds the write, or lacks the whole topic.
type seenResult struct {
	member gossipstate.ID
	held   topiclist.Holding
}

// ask queries all connected holders, and others until width are being asked. It stops asking members that are no longer in holders,
// which must be sorted.
func (w *seenWait) ask(ctx context.Context, holders []gossipstate.ID, width int) {
	for id, cancel := range w.asked {
		if _, found := slices.BinarySearchFunc(holders, id, gossipstate.ID.Compare); !found {
			cancel()
			delete(w.asked, id)
		}
	}
	for _, dial := range []bool{false, true} {
		for _, id := range holders {
			if w.asked[id] == nil && (dial && len(w.asked) < width || w.topic.r.isConnected(PeerOf(id))) {
				ctx, cancel := context.WithCancel(ctx)
				w.asked[id] = cancel
				w.asking.Go(func() { w.poll(ctx, id) })
			}
		}
	}
}

// poll queries member until there is a result or ctx ends.
func (w *seenWait) poll(ctx context.Context, member gossipstate.ID) {
	r, result := w.topic.r, seenResult{member, topiclist.Holds}
	for pause := seenPollMin; ; pause = min(2*pause, seenPollMax) {
		a := r.digests.ask(ctx, member, digestQuery{w.topic.name, r.self, w.version})
		if errors.Is(a.err, errLacksTopic) {
			result.held = topiclist.Lacks
			break
		}
		if a.err != nil {
			pause = max(pause, seenRecheck)
		} else if w.topic.confirms(ctx, a.items, w.version) && w.topic.awaitRivals(ctx, member, a.items) {
			break
		}
		if !wait.Sleep(ctx, pause) {
			return
		}
	}
	select {
	case w.results <- result:
	case <-ctx.Done():
	}
}

// includesOwn reports whether items, the answer to a query for this node, shows this process's state at version v or later. A copy of an
// earlier generation does not count, whatever its version, because this node may have lost that state.
func (r *Replica) includesOwn(items []wire.Item, v gossipstate.Version) bool {
	return slices.ContainsFunc(items, func(it wire.Item) bool {
		return it.Owner == r.self && it.Version >= v && uint64(it.Generation) >= r.firstGeneration.Load()
	})
}

// confirms is like includesOwn, but does not count a copy that this process has signed and then lost by a revert.
func (t *Topic) confirms(ctx context.Context, items []wire.Item, v gossipstate.Version) bool {
	if !t.r.includesOwn(items, v) {
		return false
	}
	disowned := true
	err := t.read(ctx, func(_ *loop, tt *topicState) { disowned = slices.ContainsFunc(items, tt.Disowns) })
	return err == nil && !disowned
}
