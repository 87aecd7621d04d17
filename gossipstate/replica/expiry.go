package replica

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// followerLag is how long after its expiry a follower hides an entry that its owner has not ended. A follower has no failure
// detector, so it allows for the difference between clocks that a node tolerates without a warning.
const followerLag = time.Minute

// userTopics are the topics other than members.
func (t *loop) userTopics() []*topicState {
	all := make([]*topicState, 0, len(t.r.cfg.Topics))
	for _, name := range t.r.cfg.Topics {
		all = append(all, t.topics[name])
	}
	return all
}

// isGone reports whether a member of that status can no longer end its own entries.
func isGone(s liveness.Status) bool { return s == liveness.Dead || s == liveness.Left }

// isLive reports whether owner is this node, or a member that is alive or suspect.
func (t *loop) isLive(owner gossipstate.ID) bool {
	s := t.live.Status(owner)
	return owner == t.r.self || s != 0 && !isGone(s)
}

// noteGone tells the topics which members have gone or come back.
func (t *loop) noteGone(all []liveness.Transition) {
	for i := range all {
		tr := &all[i]
		if isGone(tr.From) == isGone(tr.To) {
			continue
		}
		for _, tt := range t.userTopics() {
			tt.state.SetGone(tr.Owner, isGone(tr.To), tr.At)
		}
	}
}

// hideExpired hides from readers the expired entries of owners that cannot end them. It runs with every tick, so a key
// goes at most tickIdle after its expiry or its owner's verdict.
func (t *loop) hideExpired(now time.Time) {
	for _, tt := range t.userTopics() {
		if t.r.follows {
			tt.state.SetExpiryLag(followerLag)
		}
		events := tt.state.Expire(now)
		for i := range events {
			cause := CauseExpired
			if events[i].Kind == gossipstate.EventPut {
				cause = CauseSync // its owner is back, and by the owner's clock it has not expired
			}
			t.notify(tt, events[i:i+1], cause)
		}
	}
}

// A key may go without anybody deleting it. This file finds the cause, remembers it for History, and logs it.

// causeOf is why e happened. cause is how the change came; it stands unless the value was ended by a tombstone of its own write.
func (t *loop) causeOf(e *gossipstate.Event, cause Cause) Cause {
	if e.Kind != gossipstate.EventDelete || e.New.Entry == nil || cause == CauseAccess {
		return cause
	}
	ended := origin.Of(e.Old.Owner, e.Old.Entry)
	switch {
	case !ended.SameOrigin(origin.Of(e.New.Owner, e.New.Entry)):
		return cause
	case t.access != nil && (!t.access.Member(ended.Author) || !t.access.Writers().Allow(ended.Author, e.Key)):
		return CauseAccess
	case e.Old.Entry.Expires != 0:
		return CauseExpired
	}
	return CauseWithdrawn
}

// ending is how a value went that nobody deleted.
type ending struct {
	owner, author gossipstate.ID
	clock         gossipstate.Clock
	at            time.Time
	cause         Cause
}

// endingKey names a shared key, or the key of one owner.
type endingKey struct {
	owner gossipstate.ID // zero for a shared key
	hash  [32]byte
}

func (tt *topicState) endingKey(owner gossipstate.ID, key string) endingKey {
	if gossipstate.Shared(tt.name, key) {
		owner = gossipstate.ID{}
	}
	return endingKey{owner, wire.KeyHash(key)}
}

// endings remembers at least the newest wire.MaxEntries endings, all that one owner can cause, and at most twice as many, of 200 bytes
// each. The zero value is empty.
type endings struct{ newer, older map[endingKey]ending }

func (all *endings) add(key endingKey, e ending) {
	if all.newer == nil || len(all.newer) >= wire.MaxEntries {
		all.newer, all.older = map[endingKey]ending{}, all.newer
	}
	all.newer[key] = e
}

func (all *endings) get(key endingKey) (ending, bool) {
	if e, ok := all.newer[key]; ok {
		return e, true
	}
	e, ok := all.older[key]
	return e, ok
}

func (all *endings) remove(key endingKey) {
	delete(all.newer, key)
	delete(all.older, key)
}

// endingReasons explain the causes for which a key goes without a delete.
var endingReasons = map[Cause]string{
	CauseExpired:   "its time to live is over",
	CauseForgotten: "the member that held it was forgotten",
	CauseAccess:    "an authority revoked or forgot its writer, or changed who may write it",
	CauseWithdrawn: "its writer withdrew it, usually for a newer value that has not arrived yet",
}

// noteEnding records and logs e if it ends a value without a delete. Keys of work and of members come and go with their owners.
func (t *loop) noteEnding(tt *topicState, e *gossipstate.Event, cause Cause, now time.Time) {
	if e.Kind == gossipstate.EventPut && len(tt.endings.newer)+len(tt.endings.older) > 0 {
		tt.endings.remove(tt.endingKey(e.New.Owner, e.Key))
	}
	if e.Kind != gossipstate.EventDelete || tt.name == wire.Members || strings.HasPrefix(e.Key, gossipstate.WorkPrefix) {
		return
	}
	reason, undeleted := endingReasons[cause]
	if !undeleted {
		return
	}
	author := e.Old.Author()
	tt.endings.add(tt.endingKey(e.Old.Owner, e.Key), ending{e.Old.Owner, author, e.Old.Entry.Clock, now, cause})
	log, level := &t.routineEndings, slog.LevelInfo
	if gossipstate.Shared(tt.name, e.Key) && (cause == CauseForgotten || cause == CauseAccess) {
		log, level = &t.lostKeys, slog.LevelWarn
	}
	if log.allow(now) {
		t.r.log.Log(context.Background(), level, "a key is gone without a delete",
			"topic", tt.name, "key", e.Key, "cause", string(cause), "reason", reason, "writer", PeerOf(author))
	} else {
		log.skipped++
	}
}

// noteDormantEndings records and logs the values that go with a dormant copy whose owner is forgotten. No event tells of them, since
// this process has never shown them to readers.
func (t *loop) noteDormantEndings(d *dormant, now time.Time) {
	tt, u := t.topics[d.topic], d.copy.Update()
	for i := range u.Entries {
		old := gossipstate.Record{Owner: u.Digest.Owner, Entry: &u.Entries[i]}
		if held := tt.signed(old.Entry.Key, old.Owner); old.Live() && !held.Live() && (held.Entry == nil || held.Entry.Clock < old.Entry.Clock) {
			t.noteEnding(tt, &gossipstate.Event{Kind: gossipstate.EventDelete, Key: old.Entry.Key, Old: old}, CauseForgotten, now)
		}
	}
}

// Of each level, so many keys are named in the log at one time, and then one in every interval. Guess.
const (
	endingLogBurst = 20
	endingLogEvery = 6 * time.Second
)

// endingLog limits the log lines about keys that went. The zero value is ready to use.
type endingLog struct {
	limiter *rate.Limiter
	skipped int // keys not logged since the last summary
	summary time.Time
}

func (l *endingLog) allow(now time.Time) bool {
	if l.limiter == nil {
		l.limiter = rate.NewLimiter(rate.Every(endingLogEvery), endingLogBurst)
	}
	return l.limiter.AllowN(now, 1)
}

// summarize logs how many keys were not named, at most once a minute.
func (l *endingLog) summarize(log *slog.Logger, level slog.Level, now time.Time) {
	if l.skipped == 0 || now.Sub(l.summary) < time.Minute {
		return
	}
	log.Log(context.Background(), level, "more keys are gone without a delete than the log names; the history of a key gives its cause",
		"keys", l.skipped)
	l.skipped, l.summary = 0, now
}

func (t *loop) summarizeEndings(now time.Time) {
	t.lostKeys.summarize(t.r.log, slog.LevelWarn, now)
	t.routineEndings.summarize(t.r.log, slog.LevelInfo, now)
}
