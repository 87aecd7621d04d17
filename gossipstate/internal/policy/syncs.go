// This file schedules anti-entropy: when to sync, with which peer, and which inbound sessions to serve.

package policy

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// SyncTimeout is how long a sync stream may make no progress.
	SyncTimeout = 10 * time.Second
	// SyncRate is how many sessions per second one peer may open, with bursts of SyncBurst.
	SyncRate  = 5
	SyncBurst = 20
	// MaxSyncsStarted limits the concurrent syncs that this node starts and, separately, its concurrent pulls.
	MaxSyncsStarted = 8
	// MaxSyncsServed limits the concurrent inbound sessions.
	MaxSyncsServed = 64
	// MaxServedPeer limits the concurrent inbound sessions of one peer. It equals the number of pulls that the peer may run.
	MaxServedPeer = 8

	// SyncBackoffMin is the delay after a sync that repaired nothing. It doubles up to the anti-entropy interval.
	SyncBackoffMin = 700 * time.Millisecond
	// SyncAlone is how long a running sync delays syncs with other peers, which would fetch the same data.
	SyncAlone = time.Second
	// starvedSyncGap times View.Starvation is added to SyncAlone, and follows a sync that has brought nothing (guess).
	starvedSyncGap = 64
	// maxStarvedJoins is how many sessions a starved node serves before it refuses joining nodes, which have other peers (guess).
	maxStarvedJoins = 2
	// YieldSync is how long the larger owner waits for the smaller one to start the first sync of a connection.
	YieldSync = 1500 * time.Millisecond
	// YieldTruncated is how long the larger owner waits after a truncated session, so that only one side resumes it.
	YieldTruncated = 300 * time.Millisecond
	// IdleSyncEvery is the approximate time between periodic syncs while beats show no difference (guess). A sync between equal
	// replicas costs 1 KB, including stream setup and packet headers (measured).
	IdleSyncEvery = time.Minute
	// BusySyncEvery is the shortest time between two syncs that are caused by topics with active push trees, whose fingerprints differ
	// all the time (guess).
	BusySyncEvery = 4 * time.Second
)

// SessionResult describes a finished sync or pull.
type SessionResult struct {
	OK         bool // it ended without an error
	Truncated  bool // one side used up its byte budget before it had sent everything
	Overlapped bool // it counts as truncated, because a copy was still arriving in the peer's own sync
	Slow       bool // updates arrived slowly
	Repaired   int  // updates applied here
	Staged     int  // new parts of multi-part updates received here
	Sent       int  // update frames sent
}

// progressed reports whether data has moved, so that resuming the session is worthwhile.
func (r SessionResult) progressed() bool { return r.Repaired+r.Staged+r.Sent > 0 || r.Overlapped }

// SyncConfig holds the settings of Syncs.
type SyncConfig struct {
	Self        wire.ID
	AntiEntropy time.Duration // mean interval of periodic syncs, and the longest backoff
	Neighbours  int           // how many neighbours the node wants
	Follower    bool          // the node receives no beats, so it polls its peers instead
}

// Syncs decides when to sync and which inbound sessions to serve. Make one with NewSyncs.
type Syncs struct {
	cfg SyncConfig
	rng *rand.Rand

	started   int       // running outbound syncs
	served    int       // running inbound sessions
	lastStart time.Time // of the newest outbound sync or, before the first, of the first inbound session

	foundNothing bool // the latest outbound sync was complete, and has brought nothing
	succeeded    bool
	caughtUp     time.Time

	lastPeriodic, nextPeriodic time.Time
}

// NewSyncs returns a schedule that draws peers and jitter from rng.
func NewSyncs(cfg SyncConfig, rng *rand.Rand) *Syncs { return &Syncs{cfg: cfg, rng: rng} }

// Succeeded reports whether an outbound sync has ended without an error, even a truncated one.
func (s *Syncs) Succeeded() bool { return s.succeeded }

// CaughtUp returns when the first outbound sync completed without truncation, or the zero time if none has.
func (s *Syncs) CaughtUp() time.Time { return s.caughtUp }

// Served returns the number of running inbound sessions.
func (s *Syncs) Served() int { return s.served }

// Connected records that p supports the sync protocol and schedules the first sync with it. The larger owner yields to the smaller
// one, unless it is still starting and has not published itself.
func (s *Syncs) Connected(p *Peer, published bool, now time.Time) {
	if p.TakesSyncs {
		return
	}
	p.TakesSyncs, p.SyncBackoff, p.SyncAt = true, 0, now
	if published && s.yieldsTo(p) {
		p.SyncAt = now.Add(YieldSync)
	}
}

func (s *Syncs) yieldsTo(p *Peer) bool { return s.cfg.Self.Compare(p.Owner) > 0 }

// Due returns the peer to sync with now, or nil. The caller must run the sync and report it to Done. Syncs start at least SyncAlone
// apart while one is running, and the peer that has been seen alive for longest goes first.
func (s *Syncs) Due(v View) *Peer {
	s.schedulePeriodic(v)
	if v.CatchingUp && (s.started > 0 || v.Downloading) {
		return nil
	}
	running := s.started > 0 || !s.succeeded && s.served > 0
	starvedGap := min(starvedSyncGap*v.Starvation, s.cfg.AntiEntropy)
	switch since := v.Now.Sub(s.lastStart); {
	case running && since < SyncAlone+starvedGap:
		return nil
	case s.foundNothing && since < starvedGap:
		return nil
	}
	var due []*Peer
	for _, p := range v.Peers {
		if p.TakesSyncs && !p.InSession() && !p.SyncAt.IsZero() && !v.Now.Before(p.SyncAt) {
			due = append(due, p)
		}
	}
	if len(due) == 0 {
		return nil
	}
	// Ties are broken at random. Otherwise every starting node would sync with the smallest owner first.
	s.rng.Shuffle(len(due), func(i, j int) { due[i], due[j] = due[j], due[i] })
	p := slices.MaxFunc(due, func(a, b *Peer) int { return cmp.Compare(v.Lived(a.Owner), v.Lived(b.Owner)) })
	if !s.hasSlot(v, p) {
		return nil
	}
	s.Start(p, v.Now)
	return p
}

func (s *Syncs) hasSlot(v View, p *Peer) bool { return s.started < v.share(p.Owner, MaxSyncsStarted) }

// schedulePeriodic schedules a sync with a random peer once per anti-entropy interval, with 25% jitter.
func (s *Syncs) schedulePeriodic(v View) {
	if !v.Now.After(s.nextPeriodic) {
		return
	}
	jitter := time.Duration(s.rng.Int64N(int64(s.cfg.AntiEntropy) / 2))
	s.nextPeriodic = v.Now.Add(s.cfg.AntiEntropy*3/4 + jitter)
	if p := v.Peers.Random(s.rng, func(p *Peer) bool { return p.SyncAt.IsZero() }); p != nil && !s.skipsPeriodic(v) {
		p.SyncAt, s.lastPeriodic = v.Now, v.Now
	}
}

// skipsPeriodic reports whether the periodic sync can be skipped because enough neighbours confirm this node's state on all its
// topics. One still runs about every IdleSyncEvery, because the neighbours may lie or be in the same partition.
func (s *Syncs) skipsPeriodic(v View) bool {
	confirms := func(p *Peer) bool { return p.Stream.Confirms && !p.Stream.Late(v.Now) }
	return v.Now.Sub(s.lastPeriodic) < IdleSyncEvery-s.cfg.AntiEntropy && v.Peers.Neighbours(confirms) >= s.cfg.Neighbours
}

// Start records that a sync with p starts now, whatever the schedule and the limits. Due and Done call it for the syncs they return.
func (s *Syncs) Start(p *Peer, now time.Time) {
	p.Syncing, p.SyncAt = true, time.Time{}
	s.started++
	s.lastStart = now
}

// Done records the result of a sync with p and schedules the next one. If it returns true, the sync was truncated: the caller must
// run another one with p at once, and report that to Done too.
func (s *Syncs) Done(v View, p *Peer, r SessionResult) (resume bool) {
	s.started--
	s.succeeded, s.foundNothing = s.succeeded || r.OK, r.OK && !r.Truncated && r.Repaired == 0
	if r.OK && !r.Truncated && s.caughtUp.IsZero() {
		s.caughtUp = v.Now
	}
	p.Syncing = false
	p.sessionEnded()
	switch {
	case r.OK && r.Truncated && r.Slow:
		p.SyncBackoff, p.SyncAt = 0, v.Now.Add(YieldTruncated) // another peer that is due may be faster
	case r.OK && r.Truncated && r.progressed():
		p.SyncBackoff, p.SyncAt = 0, v.Now
		if s.yieldsTo(p) {
			p.SyncAt = v.Now.Add(YieldTruncated)
		} else if resume = p.TakesSyncs && p.Serving == 0 && s.hasSlot(v, p); resume {
			s.Start(p, v.Now)
		}
	case r.OK && r.Truncated:
		p.SyncAt = v.Now.Add(BusySyncEvery) // its uplink is taken
	case r.OK && r.Repaired > 0:
		p.SyncBackoff = 0
	default:
		if !r.OK && r.progressed() {
			p.SyncBackoff = 0 // the next sync resumes where this one failed
		}
		p.SyncBackoff = min(max(2*p.SyncBackoff, SyncBackoffMin), s.cfg.AntiEntropy)
		if !r.OK && p.SyncAt.IsZero() {
			p.SyncAt = v.Now.Add(p.SyncBackoff + time.Duration(s.rng.Int64N(int64(SyncBackoffMin))))
		}
	}
	// No beats tell a follower what it lacks, so it polls until the backoff reaches the interval of periodic syncs.
	if s.cfg.Follower && p.SyncAt.IsZero() && p.SyncBackoff < s.cfg.AntiEntropy {
		p.SyncAt = v.Now.Add(max(p.SyncBackoff, SyncBackoffMin))
	}
	return resume
}

// Serve reports whether p may open another session now, which is a poll stream if poll is set. If so, the caller must report its end to ServeDone.
func (s *Syncs) Serve(v View, p *Peer, poll bool) bool {
	if s.served >= v.share(p.Owner, MaxSyncsServed) || p.Serving+p.pollStreams >= MaxServedPeer || !p.syncLimit.AllowN(v.Now, 1) {
		return false
	}
	if v.Starvation > 0 && s.served >= maxStarvedJoins && p.TakesBeats && v.Lived(p.Owner) == 0 {
		return false
	}
	s.served++
	*p.served(poll)++
	if s.lastStart.IsZero() {
		s.lastStart = v.Now
	}
	return true
}

// ServeDone records the end of an inbound session. It reports whether the caller should call Due at once: a starting node delays
// its first sync while it serves one.
func (s *Syncs) ServeDone(p *Peer, poll bool) (recheck bool) {
	s.served--
	*p.served(poll)--
	p.sessionEnded()
	return !s.succeeded
}

// AnswersPoll reports whether the copy with the digest held is newer than what a poll's want names. An older copy would be sent as
// a snapshot, and a neighbour's copy is older about as often as it is newer.
func AnswersPoll(held *wire.Digest, want wire.Want) bool {
	return held.Generation > want.Generation || held.Generation == want.Generation && held.Version > want.Version
}

// served returns the counter of p's poll streams or of its other inbound sessions.
func (p *Peer) served(poll bool) *int {
	if poll {
		return &p.pollStreams
	}
	return &p.Serving
}

// InSession reports whether an outbound sync or an inbound session with p is running.
func (p *Peer) InSession() bool { return p.Syncing || p.Serving > 0 }

// WantSync schedules a sync with p after its backoff. It does nothing during a session, since the peer sees the same difference.
func (p *Peer) WantSync(now time.Time) {
	if !p.InSession() && p.SyncAt.IsZero() {
		p.SyncAt = now.Add(p.SyncBackoff)
	}
}

// ShouldSend reports whether a sync should send the copy with digest d to p, and records it as sent. Both sides may start a sync at
// the same time, and only one of the two should carry the copy.
func (p *Peer) ShouldSend(topic string, d *wire.Digest) bool {
	key := Key{topic, d.Owner}
	if p.Sent[key] == *d {
		return false
	}
	if p.Sent == nil {
		p.Sent = map[Key]wire.Digest{}
	}
	p.Sent[key] = *d
	return true
}

// BeginComparison keeps Offered until the matching EndComparison. A sync that Syncs has not scheduled, such as that of a
// joined topic, must still know at its end which copies an overlapping sync has failed to deliver.
func (p *Peer) BeginComparison() { p.comparing++ }

// EndComparison ends what BeginComparison began.
func (p *Peer) EndComparison() {
	p.comparing--
	p.sessionEnded()
}

func (p *Peer) sessionEnded() {
	if p.InSession() {
		return
	}
	p.Sent = nil
	if p.comparing == 0 {
		p.Offered = nil
	}
}
