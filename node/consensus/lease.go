// This file campaigns for a lock and keeps its lease.

package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/node/internal/fsm"
)

var (
	// ErrLeaseLost means that a lease could not be renewed in time, or that its lock was broken.
	ErrLeaseLost = errors.New("the lease was lost")
	// ErrReleased is the error of a lease on which Release has been called.
	ErrReleased = errors.New("the lease was released")
	// ErrUnavailable is wrapped by the errors of a Sessions that cannot reach its node for now.
	ErrUnavailable = errors.New("the node is unavailable")
)

const (
	// clockCheck is how often a lease looks at the wall clock. Timers do not advance while the machine is suspended.
	clockCheck = 250 * time.Millisecond
	// abandonTimeout bounds the attempt to close the session of a failed campaign. If that fails, the session expires.
	abandonTimeout = 2 * time.Second
)

// Sessions is what Campaign needs from a node. *Client implements it, and package api implements it over HTTP.
type Sessions interface {
	OpenSession(ctx context.Context, ttl time.Duration) (Session, error)
	RenewSession(ctx context.Context, session uint64) (Session, error)
	CloseSession(ctx context.Context, session uint64) error
	Acquire(ctx context.Context, session uint64, name string, o AcquireOptions) (Claim, error)
}

// CampaignOptions are the options of Campaign.
type CampaignOptions struct {
	Value []byte        // shown to observers; at most 128 bytes
	TTL   time.Duration // 2 s to 60 s; 0 for ten election timeouts
	Try   bool          // fail with ErrLockHeld instead of waiting
	// Waiting, if not nil, is called before each wait, with the present holder or with the error of the last attempt.
	Waiting func(Holder, error)

	// Limit is how many sessions may hold the lock at a time: 1 to 128, or 0 for 1. If they name different limits, each holder's is kept.
	Limit int
	// OncePer, if not 0, makes the campaign fail with ErrTooSoon if a request with this option got the lock within that time: 1 s to 366
	// days by the voters' clocks, less 5% or a minute, whichever is shorter. Such a campaign waits behind all that have no period.
	OncePer time.Duration
}

// Campaign waits until this node holds the named lock, which elects it leader for that name. It is short for the function Campaign
// with the options Value and TTL.
func (c *Client) Campaign(ctx context.Context, name string, value []byte, ttl time.Duration) (*Lease, error) {
	return Campaign(ctx, c, name, CampaignOptions{Value: value, TTL: ttl})
}

// Campaign opens a session and waits until it holds the named lock. Waiters get the lock in the order in which they arrived.
//
// If no majority of the voters is reachable at the start, Campaign fails with ErrNoQuorum. Once it is in the queue, it keeps waiting
// through changes of leader and outages until ctx ends. ctx does not affect the lease, which the caller must release.
func Campaign(ctx context.Context, node Sessions, name string, o CampaignOptions) (*Lease, error) {
	if err := cmp.Or(checkLock(name, o.Value), checkConditions(o.Limit, o.OncePer)); err != nil {
		return nil, err
	}
	c := &campaign{node: node, name: name, CampaignOptions: o}
	for {
		lease, holder, err := c.attempt(ctx)
		if lease != nil {
			return lease, nil
		}
		if err != nil && !c.survives(err) || ctx.Err() != nil {
			c.abandon(ctx)
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			return nil, err
		}
		if o.Waiting != nil {
			o.Waiting(holder, err)
		}
		if err != nil {
			wait.Sleep(ctx, retryInterval)
		}
	}
}

type campaign struct {
	CampaignOptions
	node    Sessions
	name    string
	session Session // zero if one must be opened
	queued  bool    // an Acquire has succeeded
}

// attempt makes one call of Acquire, and returns a lease if the lock has been granted.
func (c *campaign) attempt(ctx context.Context) (_ *Lease, _ Holder, err error) {
	if c.session.ID == 0 {
		if c.session, err = c.node.OpenSession(ctx, c.TTL); err != nil {
			return nil, Holder{}, err
		}
	}
	timing := fsm.Lease{TTL: c.session.TTL, Sent: time.Now()}
	o := AcquireOptions{Value: c.Value, Try: c.Try, Limit: c.Limit, OncePer: c.OncePer}
	if c.queued { // the first call returns at once, so that Waiting learns the holder
		o.Wait = min(timing.RenewAt(), fsm.MaxWait)
	}
	claim, err := c.node.Acquire(ctx, c.session.ID, c.name, o)
	if errors.Is(err, ErrNoSession) {
		c.session = Session{}
	}
	c.queued = c.queued || err == nil
	// A grant that arrives late leaves too little time for the next renewal. The next attempt confirms it.
	if err != nil || !claim.Granted || timing.Age(time.Now()) > timing.TTL/2 {
		return nil, claim.Holder, err
	}
	return startLease(ctx, c.node, c.session.ID, claim.Holder, timing), claim.Holder, nil
}

// survives reports whether the campaign goes on after err.
func (c *campaign) survives(err error) bool {
	return errors.Is(err, ErrNoSession) || c.queued && (errors.Is(err, ErrNoQuorum) || errors.Is(err, ErrUnavailable))
}

func (c *campaign) abandon(ctx context.Context) {
	if c.session.ID != 0 {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abandonTimeout)
		defer cancel()
		_ = c.node.CloseSession(ctx, c.session.ID)
	}
}

// Lease is a lock that is held. A goroutine renews it every third of its TTL until it is released or lost. Its methods are safe for
// concurrent use.
//
// A process can be paused for longer than any TTL, and then acts before it notices. A resource is therefore safe only if it is given
// the Token with every request, and rejects tokens smaller than the largest that it has seen.
type Lease struct {
	node    Sessions
	session uint64
	name    string
	token   uint64

	done  <-chan struct{}
	end   context.CancelCauseFunc
	cause func() error
	calls sync.WaitGroup

	mu     sync.Mutex
	timing fsm.Lease
}

func startLease(ctx context.Context, node Sessions, session uint64, h Holder, timing fsm.Lease) *Lease {
	ctx, end := context.WithCancelCause(context.WithoutCancel(ctx))
	l := &Lease{node: node, session: session, name: h.Name, token: h.Token, timing: timing}
	l.done, l.end, l.cause = ctx.Done(), end, func() error { return context.Cause(ctx) }
	l.calls.Go(func() { end(l.keep(ctx, timing)) })
	return l
}

// Token returns the fencing token, which is larger than that of every earlier grant of this lock.
func (l *Lease) Token() uint64 { return l.token }

// Done returns a channel that is closed when the holder must stop its work: when no renewal has succeeded for 0.7 TTL, when a renewal
// is refused, or when Release is called. The work must have stopped by the Deadline.
func (l *Lease) Done() <-chan struct{} { return l.done }

// Err returns nil until Done is closed, and then ErrReleased or an error that wraps ErrLeaseLost.
func (l *Lease) Err() error { return l.cause() }

// Deadline returns the time until which no other session can get the lock, unless it is released: 0.9 TTL after the last successful
// renewal was sent. That holds if no clock runs more than 5% fast or slow.
func (l *Lease) Deadline() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	return now.Add(l.timing.EndAt() - l.timing.Age(now))
}

// Release stops the renewals and passes the lock to the next waiter at once. Call it only after the work has stopped, even if the lease
// was lost. If it fails, the lock is freed when the TTL ends.
func (l *Lease) Release(ctx context.Context) error {
	l.end(ErrReleased)
	l.calls.Wait()
	return l.node.CloseSession(ctx, l.session)
}

// renewal is the result of one call of RenewSession.
type renewal struct {
	sent time.Time
	err  error
}

// keep renews the lease and returns the reason why it ended. While a renewal is overdue, it sends another one every twentieth of the
// TTL without cancelling the earlier ones, so that neither a silent leader nor a slow network uses up the remaining time.
func (l *Lease) keep(ctx context.Context, timing fsm.Lease) error {
	results := make(chan renewal)
	var lastTry time.Time
	failure := errors.New("no answer")
	for {
		now := time.Now()
		age := timing.Age(now)
		if age >= timing.StopAt() {
			return fmt.Errorf("%w: it was not renewed for %s: %w", ErrLeaseLost, age.Round(100*time.Millisecond), failure)
		}
		untilTry := max(timing.RenewAt()-age, timing.TTL/20-now.Sub(lastTry).Abs())
		if untilTry <= 0 {
			lastTry = now
			timeout := timing.StopAt() // this loop may change timing before the call starts
			l.calls.Go(func() { l.renew(ctx, now, timeout, results) })
			continue
		}
		select {
		case <-time.After(min(untilTry, timing.StopAt()-age, clockCheck)):
		case <-ctx.Done():
			return ErrReleased
		case r := <-results:
			switch {
			case errors.Is(r.err, ErrNoSession), errors.Is(r.err, ErrNotHolder):
				return fmt.Errorf("%w: %w", ErrLeaseLost, r.err)
			case !r.sent.After(timing.Sent): // a later renewal has succeeded
			case r.err != nil:
				failure = r.err
			default:
				timing.Sent, failure = r.sent, errors.New("no answer")
				l.mu.Lock()
				l.timing = timing
				l.mu.Unlock()
			}
		}
	}
}

func (l *Lease) renew(ctx context.Context, sent time.Time, timeout time.Duration, results chan<- renewal) {
	call, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	session, err := l.node.RenewSession(call, l.session)
	if err == nil && !slices.ContainsFunc(session.Locks, func(h Holder) bool { return h.Name == l.name && h.Token == l.token }) {
		err = ErrNotHolder
	}
	select {
	case results <- renewal{sent, err}:
	case <-ctx.Done():
	}
}
