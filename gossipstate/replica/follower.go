package replica

import (
	"context"
	"slices"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/host"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Follower replicates the topics of a network and says nothing about itself: it signs no digest, exchanges no beats and is no
// member. It hears rumors and passes them on as every subscriber of a gossipsub topic does; what they miss it gets by
// anti-entropy, and it answers the syncs of others, so that what it knows is not lost with the one who told it. It cannot
// write. Make one with Subscribe, start it with Run; its methods may be called concurrently, and wait for Run to begin.
type Follower struct{ r *Replica }

// Subscribe prepares a follower of cfg's topics on h and ps, which stay the caller's. It starts nothing. The host's identity
// must be an Ed25519 key; nothing is signed with it. Of cfg the fields Description, TombstoneTTL and Keep mean nothing here, and
// FirstSync is how long Ready waits for the first sync. With a Store it knows after a restart what it knew before.
func Subscribe(h host.Host, ps *pubsub.PubSub, cfg Config) (*Follower, error) {
	r, err := newReplica(h, ps, cfg)
	if err != nil {
		return nil, err
	}
	r.follows = true
	return &Follower{r}, nil
}

// Run follows until ctx ends or Close is called, and returns after its last goroutine has. It can run once: ErrStopped when it
// did, or when Close came before it.
func (f *Follower) Run(ctx context.Context) error { return f.r.Run(ctx) }

// Close ends Run and waits for it, at most 5 s. It may be called more than once and from anywhere.
func (f *Follower) Close() error { return f.r.Close() }

// Ready is closed after the first sync with a peer, or when Config.FirstSync has passed without one.
func (f *Follower) Ready() <-chan struct{} { return f.r.Ready() }

// Topic is the handle for a topic of the configuration; "" is the first one, "members" what the nodes say about themselves.
// Error: *UnknownTopicError.
func (f *Follower) Topic(name string) (*Reader, error) {
	reader, err := f.r.reader(name)
	if err != nil {
		return nil, err
	}
	return &reader, nil
}

// Counts are the follower's counters, sorted by name and label.
func (f *Follower) Counts() []Count { return f.r.Counts() }

// beatPollEvery is how often a follower asks who still lives; each answer takes 600 bytes. A guess: little beside ForgetAfter, and
// less than elderAfter.
const beatPollEvery = 30 * time.Minute

// pollBeats has a follower ask a member for the newest beats of the members that it has not heard of lately. Nobody
// relays beats to it, and a member that has nothing to say signs nothing for many hours.
func (t *loop) pollBeats(now time.Time) {
	l := t.randomLink(func(l *link) bool { return l.TakesBeats })
	if l == nil || now.Before(t.nextLives) {
		return
	}
	t.nextLives, t.askedLives = now.Add(beatPollEvery), map[gossipstate.ID]bool{}
	var wants []wire.Want
	for _, m := range t.live.Members(now) {
		if m.Status != liveness.Left && now.Sub(m.Heard) > beatPollEvery/2 {
			wants = append(wants, wire.Want{Owner: m.Owner, Generation: m.Generation, Version: m.Version, Beat: m.BeatIndex + 1})
			t.askedLives[m.Owner] = true
		}
	}
	t.tasks.spawn(func(ctx context.Context) {
		for some := range slices.Chunk(wants, wire.MaxFrameItems) {
			if _, err := t.r.withPeer(ctx, l.peer, func(ctx context.Context, s *session) error { return s.pull(ctx, wire.Members, some) }); err != nil {
				t.r.counters.one(CountSync, syncFailure(err)) // the next round asks another
				return
			}
		}
	})
}

// toldLife takes the beat that came with a digest held already, if askLives is waiting for one of that owner, and says whether it was.
func (t *loop) toldLife(owner gossipstate.ID, a arrival, now time.Time) (asked bool) {
	if a.beat == nil || !t.askedLives[owner] {
		return false
	}
	delete(t.askedLives, owner)
	t.transitions(t.live.Told(a.sender(), owner, *a.beat, now.Add(-a.age), now))
	return true
}

// forgetUnheard forgets owners for a follower. There may be nobody to tell it beats, so it waits for digests on members as well: who
// lives signs one before its beat chain ends, and one may be missed.
func (t *loop) forgetUnheard(now time.Time) {
	for _, item := range t.members().state.Items() {
		d, _, _ := t.members().state.Digest(item.Owner)
		chain := d.BeatInterval * time.Duration(d.BeatLength)
		if d.Status == wire.Leaving {
			chain = 0
		}
		if heard := t.live.Heard(d.Owner); !heard.IsZero() && now.Sub(heard) > max(t.r.cfg.Liveness.ForgetAfter, 2*chain) {
			t.forget(d.Owner, now)
		}
	}
}
