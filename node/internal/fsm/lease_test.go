package fsm

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// clock runs at a fixed rate against true time, from its own origin.
type clock struct {
	origin time.Time
	rate   float64
}

// driftingClock returns a clock that is 5% fast or 5% slow, the worst cases.
func driftingClock(rng *rand.Rand) clock {
	return clock{time.Unix(1e9+rng.Int64N(1e6), 0), 0.95 + 0.1*float64(rng.IntN(2))}
}

func (c clock) at(t time.Duration) time.Time { return c.origin.Add(time.Duration(float64(t) * c.rate)) }

// leaseWorld has contenders for one lock and a leader that is replaced now and then. Requests, replies and proposals are delayed and
// lost. Raft is modelled by its guarantee: a proposal commits in its term or never, and a renewal is confirmed only by the leader.
type leaseWorld struct {
	rng     *rand.Rand
	now     time.Duration // true time
	pending []leaseEvent

	state  machine
	timers *Timers // identifies the term
	clock  clock
}

type leaseEvent struct {
	at  time.Duration
	run func()
}

const leaseTTL = 2 * time.Second

// later runs f after a delay that is usually zero, which is the worst case for a request, and sometimes exceeds the TTL.
func (w *leaseWorld) later(f func()) {
	limit := []time.Duration{1, 1, 1, leaseTTL / 10, 2 * leaseTTL}[w.rng.IntN(5)]
	w.pending = append(w.pending, leaseEvent{w.now + time.Duration(w.rng.Int64N(int64(limit))), f})
}

func (w *leaseWorld) step() {
	if w.timers == nil || w.rng.IntN(1000) == 0 {
		w.timers, w.clock = &Timers{}, driftingClock(w.rng)
	}
	term := w.timers
	due, _ := term.Due(w.state.State, w.clock.at(w.now))
	for _, r := range due {
		w.later(func() {
			if w.timers == term {
				w.state.do(0, r)
			}
		})
	}
	for {
		i := slices.IndexFunc(w.pending, func(e leaseEvent) bool { return e.at <= w.now })
		if i < 0 {
			return
		}
		e := w.pending[i]
		w.pending = slices.Delete(w.pending, i, i+1)
		e.run()
	}
}

// contender renews its session, except while it is cut off. It never releases the lock.
type contender struct {
	peer     byte
	clock    clock
	session  uint64
	token    uint64
	lease    Lease
	nextSend time.Duration
}

func (c *contender) believes(w *leaseWorld) bool {
	return c.token != 0 && c.lease.Age(c.clock.at(w.now)) < c.lease.EndAt()
}

func (c *contender) step(w *leaseWorld) {
	if w.now < c.nextSend {
		return
	}
	if c.nextSend = w.now + c.lease.RenewAt(); w.rng.IntN(3) == 0 {
		c.nextSend += time.Duration(w.rng.Int64N(int64(leaseTTL)))
	}
	if c.session == 0 {
		c.session = w.state.do(c.peer, Request{Op: Open, TTL: leaseTTL, Nonce: w.rng.Uint64()}).Session
		w.state.do(c.peer, Request{Op: Acquire, Session: c.session, Name: "a"})
	}
	session, sent := c.session, c.clock.at(w.now)
	w.later(func() {
		renewed := w.timers.Renew(w.state.State, peerOf(c.peer), session, w.clock.at(w.now)) != 0
		held := w.state.HeldBy(session)
		w.later(func() {
			switch {
			case session != c.session:
			case !renewed:
				c.session, c.token = 0, 0
			case len(held) > 0 && sent.After(c.lease.Sent):
				c.token, c.lease.Sent = held[0].Token, sent
			}
		})
	})
}

// A contender that believes in its lease holds the lock in the state, so no two leases overlap.
func TestLeasesDoNotOverlapUnderClockDrift(t *testing.T) {
	leases := 0
	for seed := range uint64(10) {
		w := &leaseWorld{rng: rand.New(rand.NewPCG(seed, 0)), state: machine{New()}}
		var contenders []*contender
		for i := range byte(3) {
			contenders = append(contenders, &contender{peer: i + 1, clock: driftingClock(w.rng), lease: Lease{TTL: leaseTTL}})
		}
		var newest uint64
		for ; w.now < 200*leaseTTL; w.now += leaseTTL / 200 {
			for _, c := range contenders {
				c.step(w)
			}
			w.step()
			for _, c := range contenders {
				if !c.believes(w) {
					continue
				}
				if !w.state.Holds("a", c.token) {
					t.Fatalf("seed %d, at %s: contender %d believes in token %d, but the holder is %+v", seed, w.now, c.peer, c.token, w.state.Holders("a"))
				}
				if c.token > newest {
					newest = c.token
					leases++
				}
			}
		}
	}
	require.Greater(t, leases, 200, "the lock must change hands")
}

func TestSessionExpiresOneTTLAfterItsLastRenewal(t *testing.T) {
	m, timers, start := machine{New()}, &Timers{}, time.Unix(1e9, 0)
	session := m.open(1)
	due, next := timers.Due(m.State, start)
	require.Empty(t, due)
	require.Equal(t, start.Add(MinTTL), next)

	require.Zero(t, timers.Renew(m.State, peerOf(2), session, start), "another peer")
	require.Equal(t, MinTTL, timers.Renew(m.State, peerOf(1), session, start.Add(time.Second)))
	due, next = timers.Due(m.State, next)
	require.Empty(t, due)
	require.Equal(t, start.Add(time.Second+MinTTL), next)

	due, _ = timers.Due(m.State, next)
	require.Equal(t, []Request{{Op: Expire, Session: session}}, due)
	require.Zero(t, timers.Renew(m.State, peerOf(1), session, next), "the expiry has been proposed")
	due, next = timers.Due(m.State, next)
	require.Empty(t, due)
	require.Zero(t, next)
}

func TestNoGrantForMaxTTLAfterRecovery(t *testing.T) {
	m, timers, start := machine{New()}, &Timers{}, time.Unix(1e9, 0)
	old := m.open(1)
	token := m.acquire(1, old, "a").Holders[0].Token
	m.Recover(1000)
	require.False(t, m.Holds("a", token))
	require.Zero(t, m.TTL(peerOf(1), old))

	_, next := timers.Due(m.State, start)
	require.Equal(t, start.Add(MaxTTL), next)
	session := m.open(2)
	require.Equal(t, Held, m.do(2, Request{Op: Acquire, Session: session, Name: "a", Try: true}).Status)
	require.Equal(t, Queued, m.acquire(2, session, "a").Status)
	due, _ := timers.Due(m.State, next)
	require.Equal(t, []Request{{Op: Resume}}, due)
	granted := m.do(0, due[0]).Index
	require.True(t, m.Holds("a", granted))
}
