// This file schedules polls, which fetch the changes of all active owners from one neighbour, and derives back pressure from them.

package policy

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/load"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// PollEvery is the time between two polls of a node. Measured: with four neighbours, 99% of the changes reach all of 32 nodes in
	// about a second.
	PollEvery = 125 * time.Millisecond
	// PollEveryMin replaces PollEvery while the CPU and the links are so free that polls take a small part of that time.
	PollEveryMin = 60 * time.Millisecond
	// PollPeerEvery is the shortest time between two polls of one neighbour. It leaves part of SyncRate for syncs and pulls.
	PollPeerEvery = 300 * time.Millisecond
	// PollPatience is how long a running poll delays the next one, which would fetch the same data. A node that waits for the
	// CPU allows more, up to MaxPollPatience (guess).
	PollPatience    = time.Second
	MaxPollPatience = 8 * time.Second
	// PolledSyncEvery is the shortest time between two syncs that are caused by polled topics, whose fingerprints differ all the time.
	// Such a sync finds the owners whose lone rumor was lost.
	PolledSyncEvery = 4 * time.Second
	// SlowPoll is the duration above which polls show that the network is overloaded. A poll needs one round trip. Guess.
	SlowPoll = 500 * time.Millisecond
	// MaxWritePause is the longest that back pressure delays one write.
	MaxWritePause = time.Second
)

// Polls decides when to poll which neighbour. A node asks one neighbour at a time and names the versions that it holds, so each update
// arrives once. A node that falls behind polls less often and gets larger batches, which cost less for each change. Set Load before use.
type Polls struct {
	Load *load.Meter

	latest   *Peer // the neighbour of the newest poll, while that is running
	next     time.Time
	answered wire.ID       // the neighbour of the last successful poll
	took     time.Duration // by that poll
	nextSync time.Time
}

// patience returns how long a running poll delays the next one.
func (ps *Polls) patience(now time.Time) time.Duration {
	return min(max(PollPatience, lagSpacing*ps.Load.Lag(now)), MaxPollPatience)
}

// Next returns the earliest time of the next poll.
func (ps *Polls) Next(now time.Time) time.Time {
	if ps.latest != nil {
		return ps.latest.polledAt.Add(ps.patience(now))
	}
	return ps.next
}

// Due returns the neighbour to poll now, or nil: of those that satisfy ok, the one that was polled longest ago. The caller must run
// the poll and report it to Done.
func (ps *Polls) Due(v View, ok func(*Peer) bool) *Peer {
	if v.Now.Before(ps.Next(v.Now)) {
		return nil
	}
	var due *Peer
	for _, p := range v.Peers {
		idle := p.Stream != nil && p.Stream.Greeted && !p.polling && v.Now.Sub(p.polledAt) >= PollPeerEvery
		if idle && (due == nil || p.polledAt.Before(due.polledAt)) && ok(p) {
			due = p
		}
	}
	if due == nil {
		return nil
	}
	due.polling, due.polledAt = true, v.Now
	ps.latest = due
	every := ps.interval(v.Now)
	if ps.next = ps.next.Add(every); ps.next.Before(v.Now) { // a call that is a little late does not shift the schedule
		ps.next = v.Now.Add(every)
	}
	return due
}

// interval returns the time between two polls. The duration of the last one shows the load on both nodes and on their link.
func (ps *Polls) interval(now time.Time) time.Duration {
	if ps.took == 0 {
		return PollEvery
	}
	return min(max(PollEveryMin, lagSpacing*max(ps.took, ps.Load.Lag(now))), PollEvery)
}

// Done records the end of a poll of p, whose answers took this node the time intake to verify and apply. It returns for how long from
// now the node's own writes must wait, each for at most MaxWritePause.
//
// Writes wait if intake exceeds PollEvery, or if two successful polls of different neighbours in a row took longer than SlowPoll. One
// slow peer, or any number of unreachable ones, therefore cannot delay them.
func (ps *Polls) Done(p *Peer, ok bool, intake time.Duration, now time.Time) (pause time.Duration) {
	p.polling = false
	if ps.latest == p {
		ps.latest = nil
	}
	if intake > PollEvery {
		pause = intake
	}
	if ok {
		took := now.Sub(p.polledAt)
		if both := min(took, ps.took); p.Owner != ps.answered && both > SlowPoll {
			pause = max(pause, both)
			ps.Load.LinksFull(now) // while nodes poll, no rumor shows that
		}
		ps.answered, ps.took = p.Owner, took
	}
	return min(pause, ActiveFor)
}

// SyncInstead turns the poll of p that Due has just returned into a sync, which Syncs.Due starts once no other is running.
func (ps *Polls) SyncInstead(p *Peer, now time.Time) {
	ps.Done(p, false, 0, now)
	ps.took = 0
	p.WantSync(now)
}

// AnswersPoll reports whether the copy with the digest held is newer than what a poll's want names. An older copy would be sent as
// a snapshot, and a neighbour's copy is older about as often as it is newer.
func AnswersPoll(held *wire.Digest, want wire.Want) bool {
	return held.Generation > want.Generation || held.Generation == want.Generation && held.Version > want.Version
}

// AllowSync reports whether a neighbour that differs only on polled topics may cause a sync now, and counts it if so.
func (ps *Polls) AllowSync(now time.Time) bool {
	if now.Before(ps.nextSync) {
		return false
	}
	ps.nextSync = now.Add(PolledSyncEvery / PollPatience * ps.patience(now))
	return true
}
