package e2e

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/node/api"
)

// This file has helpers for tests that kill, freeze and silence processes, and then inspect the other nodes' status
// histories.

// storyLook is the polling interval for a status history. Polling is needed because a change may happen before the
// watch starts.
const storyLook = 500 * time.Millisecond

// names returns the names of all nodes except those in but.
func (n testNet) names(but ...string) (names []string) {
	n.t.Helper()
	p, err := n.l.Load()
	require.NoError(n.t, err)
	for _, pn := range p.Nodes {
		if !slices.Contains(but, pn.Name) {
			names = append(names, pn.Name)
		}
	}
	return names
}

// stories holds the status histories of one member, by observer.
type stories map[string]api.MemberStory

// everywhere waits until every observer's status history of member satisfies ok, and returns the histories.
func (n testNet) everywhere(ctx context.Context, observers []string, member, what string, ok func(api.MemberStory) bool) stories {
	n.t.Helper()
	told := make([]api.MemberStory, len(observers))
	var g errgroup.Group
	for i, observer := range observers {
		c := n.client(observer)
		g.Go(func() (err error) {
			if told[i], err = await(ctx, c, member, ok); err != nil {
				err = fmt.Errorf("%s waits for %s %s; it told last: %s: %w", observer, member, what, tale(told[i]), err)
			}
			return err
		})
	}
	require.NoError(n.t, g.Wait())
	all := stories{}
	for i, observer := range observers {
		all[observer] = told[i]
	}
	return all
}

// await waits until a node's status history of member satisfies ok, and returns it.
func await(ctx context.Context, c *api.Client, member string, ok func(api.MemberStory) bool) (last api.MemberStory, err error) {
	ctx, cancel := context.WithCancel(ctx)
	changed := make(chan struct{}, 1)
	watched := make(chan struct{})
	defer func() {
		cancel()
		<-watched
	}()
	go func() {
		defer close(watched)
		for tr, err := range c.WatchMembers(ctx) {
			if err != nil {
				return // fall back to polling
			}
			if tr.Name != member && tr.ID != member {
				continue
			}
			select {
			case changed <- struct{}{}:
			default:
			}
		}
	}()
	tick := time.NewTicker(storyLook)
	defer tick.Stop()
	for {
		m, err := c.Member(ctx, member)
		if err == nil {
			if last = m; ok(m) {
				return last, nil
			}
		}
		select {
		case <-ctx.Done():
			return last, ctx.Err()
		case <-changed:
		case <-tick.C:
		}
	}
}

// is returns a predicate that reports whether a member currently has the given status.
func is(status string) func(api.MemberStory) bool {
	return func(m api.MemberStory) bool { return m.Status == status }
}

// has returns a predicate that reports whether a member has entered the given status since the given time.
func has(status string, since time.Time) func(api.MemberStory) bool {
	return func(m api.MemberStory) bool { return !when(m, status, since).IsZero() }
}

// when returns the first time at or after since that a member entered the given status, or the zero time.
func when(m api.MemberStory, status string, since time.Time) time.Time {
	for _, tr := range m.Story {
		if tr.To == status && !tr.At.Before(since.Truncate(time.Millisecond)) { // the API has millisecond precision
			return tr.At.Time
		}
	}
	return time.Time{}
}

// tale formats a status history as one line.
func tale(m api.MemberStory) string {
	s := m.Name + " is " + m.Status
	for _, tr := range m.Story {
		s += fmt.Sprintf("; %s %s (%s)", tr.At.Format("05.000"), tr.To, tr.Reason)
	}
	return s
}

// delays returns the sorted delays from since until each observer saw the member enter status. Observers that never did
// are omitted.
func (s stories) delays(status string, since time.Time) (all []time.Duration) {
	for _, m := range s {
		if at := when(m, status, since); !at.IsZero() {
			all = append(all, at.Sub(since))
		}
	}
	slices.Sort(all)
	return all
}

// never requires that no observer has seen the member enter status since the given time.
func (n testNet) never(s stories, status string, since time.Time) {
	n.t.Helper()
	for observer, m := range s {
		require.True(n.t, when(m, status, since).IsZero(), "%s tells: %s", observer, tale(m))
	}
}

// measured logs a distribution.
func (n testNet) measured(what string, all []time.Duration) {
	n.t.Helper()
	if len(all) == 0 {
		n.t.Logf("%s: never", what)
		return
	}
	n.t.Logf("%s: median %v, least %v, most %v, at %d nodes", what, all[len(all)/2], all[0], all[len(all)-1], len(all))
}

// signal sends a signal to a node's process and returns the time just before.
func (n testNet) signal(name string, sig syscall.Signal) time.Time {
	n.t.Helper()
	p, err := n.l.Process(name)
	require.NoError(n.t, err)
	at := time.Now()
	require.NoError(n.t, p.Signal(sig))
	return at
}

// freeze suspends a node's process for d with SIGSTOP, and returns the start and end times.
func (n testNet) freeze(name string, d time.Duration) (froze, woke time.Time) {
	n.t.Helper()
	froze = n.signal(name, syscall.SIGSTOP)
	<-time.After(d)
	return froze, n.signal(name, syscall.SIGCONT)
}

// tellsOfOthers returns a node's status histories of all other nodes, by name.
func (n testNet) tellsOfOthers(ctx context.Context, name string) stories {
	n.t.Helper()
	c := n.client(name)
	all := stories{}
	for _, other := range n.names(name) {
		m, err := c.Member(ctx, other)
		require.NoError(n.t, err)
		all[other] = m
	}
	return all
}
