package replica

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// listenTimes is how often this identity must give a larger proof of life before a node that starts takes itself for the
	// younger of two. Beats of a process that was, still on their way, do not rise so often: the newest is with its neighbours
	// at once.
	listenTimes = 3
	listenQuiet = 2               // intervals in a row without one, and there is no other process: a single beat may be late
	listenMax   = 7 * time.Second // an identity that beats too slowly for that is not listened for
	listenPeers = 8               // asked each time, always the same: others may know newer beats of a process that was
	// listenAnswer is how long their answers are waited for: one that is silent must not use up the time of all.
	listenAnswer = listenMax / (listenTimes + listenQuiet)
)

// listenForTwin finds out whether another process runs with this node's key, once a peer holds it running. The node has not
// published yet, and if there is one, it never does: ErrIdentityConflict. After an ordinary crash it takes two intervals. A node
// that was away for long asks once in any case: hellos say whether peers have forgotten it, and whoever it has synced with may never have
// known it.
func (r *Replica) listenForTwin(ctx context.Context) error {
	var pause time.Duration
	var links []*link
	r.do(ctx, func(t *table) {
		pause = t.listenPause()
		if pause > 0 || t.isMember(r.self) && t.wasAwayForLong(time.Now()) {
			links = t.randomLinks(listenPeers)
		}
	})
	if len(links) == 0 {
		return nil
	}
	listening, cancel := context.WithTimeout(ctx, listenMax)
	defer cancel()
	next := time.After(pause)
	last := r.askOwnLife(listening, links)
	if pause == 0 {
		return nil
	}
	for rises, quiet := 0, 0; rises < listenTimes; {
		select {
		case <-listening.Done():
			return nil
		case <-next:
		}
		next = time.After(pause)
		if life := r.askOwnLife(listening, links); life.Compare(last) > 0 {
			last = life
			rises++
			quiet = 0
		} else if quiet++; quiet == listenQuiet {
			return nil
		}
	}
	r.counters.one(CountIdentity, "refused")
	r.log.Error("another process uses this identity: this node does not start",
		"generation", last.Generation, "version", last.Version)
	r.callTwin(ctx)
	return fmt.Errorf("%w: it runs elsewhere and beats, at generation %d version %d beat %d",
		ErrIdentityConflict, last.Generation, last.Version, last.Index)
}

// callTwin shows the process that runs with this node's key that there is a copy of it, at the addresses which that has signed.
func (r *Replica) callTwin(ctx context.Context) {
	if _, gated := r.cfg.Gater.(*TwinGater); !gated {
		return
	}
	var signed []multiaddr.Multiaddr
	r.do(ctx, func(t *table) { signed = t.addrsOf(r.self) })
	ctx, cancel := context.WithTimeout(ctx, r.dialTimeout)
	defer cancel()
	var calls sync.WaitGroup
	for _, addr := range r.dialable(r.host.ID(), signed) {
		calls.Go(func() { _ = r.knockAsSelf(ctx, addr) }) // an error: not reached, or refused already
	}
	calls.Wait()
}

// twinCalls has the address of each twin that calls; nil, which never has one, without a TwinGater.
func (r *Replica) twinCalls() <-chan multiaddr.Multiaddr {
	if g, gated := r.cfg.Gater.(*TwinGater); gated {
		return g.calls
	}
	return nil
}

// twinCalled notes that a copy of this node's key was started at from. It is said once: one start is a call at each address.
func (t *table) twinCalled(from multiaddr.Multiaddr) {
	if !t.me.published { // it is the copy, and has reached itself at an address that both tell
		return
	}
	if t.me.copiedAt == nil {
		t.r.counters.one(CountIdentity, "copied")
		t.r.log.Error("another process was started with this identity, and has given way", "from", from)
	}
	t.me.copiedAt = from
}

// listenPause is a beat interval of this identity and a little more, as it signed it before; 0 when there is no reason to
// listen, or no time.
func (t *table) listenPause() time.Duration {
	held, _, ok := t.members().state.Digest(t.r.self)
	if !ok || !t.anySync || held.Status != wire.Running {
		return 0
	}
	pause := held.BeatInterval * 5 / 4
	if (listenTimes+listenQuiet-1)*pause > listenMax { // with one late beat
		return 0
	}
	return pause
}

// randomLinks are n links that speak, or all when there are fewer.
func (t *table) randomLinks(n int) (links []*link) {
	for len(links) < n {
		l := t.randomLink(func(l *link) bool { return !slices.Contains(links, l) })
		if l == nil {
			break
		}
		links = append(links, l)
	}
	return links
}

// askOwnLife asks peers for a larger proof of life of this identity, and returns the largest seen so far.
func (r *Replica) askOwnLife(ctx context.Context, links []*link) (life liveness.Proof) {
	var want wire.Want
	if r.do(ctx, func(t *table) {
		held, _, _ := t.members().state.Digest(r.self)
		want = wire.Want{Owner: r.self, Generation: held.Generation, Version: held.Version, Beat: 1}
		if seen := t.me.life; seen.Generation == held.Generation && seen.Version == held.Version {
			want.Beat += seen.Index
		}
	}) != nil {
		return life
	}
	answers, cancel := context.WithTimeout(ctx, listenAnswer)
	defer cancel()
	var asked sync.WaitGroup
	for _, l := range links {
		asked.Go(func() { // who does not answer shows no life
			r.withPeer(answers, l.peer, func(ctx context.Context, s *session) error {
				return s.pull(ctx, wire.Members, []wire.Want{want})
			})
		})
	}
	asked.Wait()
	r.do(ctx, func(t *table) { life = t.me.life })
	return life
}

// noteOwnLife remembers the largest proof of life of this identity that peers showed before the first publication.
func (t *table) noteOwnLife(d *gossipstate.Digest, b *wire.Beat) {
	life := liveness.Proof{Generation: d.Generation, Version: d.Version}
	if b != nil && liveness.Proves(d, *b) {
		life.Index = b.Index
	}
	if life.Compare(t.me.life) > 0 {
		t.me.life = life
	}
}

// Identity says how this node stands with its own identity.
type Identity struct {
	Moved     bool // it has met a newer digest of its own that it did not sign, and went above it
	Stopped   bool // it has met a second one, or the answer of an elder process: it writes no more
	Withdrawn int  // shared keys that it withdrew at its start, because peers had forgotten it

	CopiedAt multiaddr.Multiaddr // from where a process with its key called last, which then did not start; nil: none has
}

// Identity says how this node stands with its own identity.
func (r *Replica) Identity(ctx context.Context) (i Identity, err error) {
	err = r.do(ctx, func(t *table) {
		i = Identity{Moved: t.me.moved, Stopped: t.me.conflict, Withdrawn: t.me.withdrew, CopiedAt: t.me.copiedAt}
	})
	return i, err
}
