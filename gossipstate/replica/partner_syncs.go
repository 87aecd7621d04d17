// This file schedules the syncs with partners. A neighbour's beats show when a sync is needed. A partner that is no neighbour
// sends no beats, so it is synced at intervals instead.

package replica

import (
	"context"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/contact"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

// holderPoll is how often awaitHolders checks its condition.
const holderPoll = 20 * time.Millisecond

// scheduleSyncs lets the connected partners on tt take turns, one in each interval.
func (ps *partners) scheduleSyncs(t *loop, tt *topicState, connected []gossipstate.ID, now time.Time) {
	round := t.partnerInterval(tt) * time.Duration(len(connected))
	changed := ps.syncedSeq[tt.Name] != tt.seq
	ps.syncedSeq[tt.Name] = tt.seq
	for _, id := range connected {
		l := t.links[PeerOf(id)]
		if isScheduled := !l.SyncAt.IsZero(); isScheduled || l.compares(tt) {
			continue
		}
		due := l.SyncedAt(tt.Topic).Add(round)
		if t.r.self.Compare(id) > 0 { // the lower ID goes first, so that only one side starts the sync
			due = due.Add(policy.YieldSync)
		}
		switch {
		case now.After(due) && !l.InSession():
			l.SyncAt = now
		case changed && t.getsNoRumors(l):
			l.SyncAt = now
		}
	}
}

// partnerInterval returns the time between two syncs with partners on tt. It is longer if a neighbour shows differences anyway.
func (t *loop) partnerInterval(tt *topicState) time.Duration {
	for _, l := range t.links {
		if l.compares(tt) {
			return max(t.r.cfg.AntiEntropy, policy.IdleSyncEvery/2)
		}
	}
	return t.r.cfg.AntiEntropy
}

func (t *loop) getsNoRumors(l *link) bool { return t.r.cfg.PullOnly || t.r.isLimited(l.peer) }

// compares reports whether the peer's beats carry a fingerprint of tt.
func (l *link) compares(tt *topicState) bool {
	return l.beats != nil && slices.Contains(l.beats.TheirTopics, tt.Name) && slices.Contains(l.beats.OurTopics, tt.Name)
}

// hurrySyncs brings forward the syncs with the partners for which a topic is waiting. It reports whether such a sync, or a search
// for partners, is under way.
func (ps *partners) hurrySyncs(results map[string]contact.Result, links linkSet, now time.Time) (fetching bool) {
	for name, topic := range ps.Topics() {
		if contactStates[results[name].State] != ContactSyncing {
			continue
		}
		fetching = fetching || topic.Searching
		for _, id := range topic.Connected {
			if !slices.Contains(results[name].Missing, id) {
				continue
			}
			fetching = true
			if l := links[PeerOf(id)]; !l.InSession() && l.SyncBackoff == 0 {
				l.SyncAt = now
			}
		}
	}
	return fetching
}

// awaitHolders blocks until each topic that only some members hold has been synced with one of them, or none can be reached, or ctx
// ends. A sync with any other peer leaves such a topic empty, and a write to it could then lose to an older value.
func (r *Replica) awaitHolders(ctx context.Context) error {
	for {
		var fetching bool
		if err := r.do(ctx, func(t *loop) {
			now := time.Now()
			t.partners.maintain(t, true, now)
			if fetching = t.partners.hurrySyncs(t.view.Contact.Results, t.links, now); fetching {
				t.dueSyncs(now)
			}
		}); err != nil || !fetching {
			return err
		}
		if !wait.Sleep(ctx, holderPoll) {
			return ctx.Err()
		}
	}
}
