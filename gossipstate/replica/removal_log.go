// This file records and logs the keys that disappear without a delete.

package replica

import (
	"context"
	"log/slog"
	"time"

	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// removalReasons explains each cause for which a key can disappear without a delete.
var removalReasons = map[Cause]string{
	CauseExpired:   "its time to live has passed",
	CauseForgotten: "the member that held it was forgotten",
	CauseAccess:    "an authority revoked or forgot its writer, or changed who may write it",
	CauseWithdrawn: "its writer withdrew it, usually for a newer value that has not arrived yet",
}

// recordRemoval records and logs e if it removes a value without a delete. It ignores work keys and keys on "members", which routinely
// disappear with their owners.
func (tt *topicState) recordRemoval(e *gossipstate.Event, cause Cause, now time.Time) {
	if e.Kind == gossipstate.EventPut && !tt.removals.empty() {
		tt.removals.remove(tt.removalKey(e.New.Owner, e.Key))
	}
	if e.Kind != gossipstate.EventDelete || tt.Name == wire.Members || gossipstate.Internal(e.Key) {
		return
	}
	reason, undeleted := removalReasons[cause]
	if !undeleted {
		return
	}
	author := e.Old.Author()
	tt.removals.add(tt.removalKey(e.Old.Owner, e.Key), removal{removalSource{e.Old.Owner, author, cause}, e.Old.Entry.Clock, now})
	log := &tt.removalLogs.routine
	if gossipstate.Shared(tt.Name, e.Key) && (cause == CauseForgotten || cause == CauseAccess) {
		log = &tt.removalLogs.lost
	}
	if log.limiter.AllowN(now, 1) {
		log.logger.Log(context.Background(), log.level, "a key was removed without a delete",
			"topic", tt.Name, "key", e.Key, "cause", string(cause), "reason", reason, "writer", PeerOf(author))
	} else {
		log.skipped++
	}
}

// recordDormantRemovals records and logs the values that are lost when the owner of the dormant copy u is forgotten. No events are
// emitted for them, because this process never showed them to readers.
func (tt *topicState) recordDormantRemovals(u *gossipstate.Update, now time.Time) {
	for i := range u.Entries {
		old := gossipstate.Record{Owner: u.Digest.Owner, Entry: &u.Entries[i]}
		if held := tt.Signed(old.Entry.Key, old.Owner); old.Live() && !held.Live() && (held.Entry == nil || held.Entry.Clock < old.Entry.Clock) {
			tt.recordRemoval(&gossipstate.Event{Kind: gossipstate.EventDelete, Key: old.Entry.Key, Old: old}, CauseForgotten, now)
		}
	}
}

// Each log level has a token bucket for the keys that it names: a burst, and then one key per interval. Guess.
const (
	removalLogBurst = 20
	removalLogEvery = 6 * time.Second
)

// removalLog rate-limits the log messages of one level about removed keys.
type removalLog struct {
	logger  *slog.Logger
	level   slog.Level
	limiter *rate.Limiter
	skipped int // keys not logged since the last summary
	summary time.Time
}

// summarize logs the number of suppressed messages, at most once a minute.
func (l *removalLog) summarize(now time.Time) {
	if l.skipped == 0 || now.Sub(l.summary) < time.Minute {
		return
	}
	l.logger.Log(context.Background(), l.level, "more keys were removed without a delete than were logged; a key's history shows the cause",
		"keys", l.skipped)
	l.skipped, l.summary = 0, now
}

// removalLogs holds the two logs that all topics share. Each has its own rate limit, so that routine removals cannot suppress
// warnings.
type removalLogs struct {
	lost    removalLog // warnings: shared keys whose owner was forgotten or lost access
	routine removalLog // all other removals
}

func newRemovalLogs(logger *slog.Logger) *removalLogs {
	newLog := func(level slog.Level) removalLog {
		return removalLog{logger: logger, level: level, limiter: rate.NewLimiter(rate.Every(removalLogEvery), removalLogBurst)}
	}
	return &removalLogs{lost: newLog(slog.LevelWarn), routine: newLog(slog.LevelInfo)}
}

func (l *removalLogs) summarize(now time.Time) {
	l.lost.summarize(now)
	l.routine.summarize(now)
}
