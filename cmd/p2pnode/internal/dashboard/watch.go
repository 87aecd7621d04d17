package dashboard

// This file follows changes of keys and members, and finds out which nodes have them.

import (
	"context"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/nonce/records"
)

// These values are guesses.
const (
	// maxChanges bounds the changes per second that are read from one node. Beyond it the watch is closed for a second, so that a
	// burst of writes costs the node and the page little.
	maxChanges = 100
	rewatch    = 250 * time.Millisecond // before a watch that has failed is opened again

	// maxAsked is the largest network in which all members are asked for their digests. Asking dials them, which would change the
	// connections of a larger network, so there the neighbours' beats serve as a sample.
	maxAsked = 32
	beatAge  = 3 * time.Second // how old the fingerprints in a neighbour's last beat may be
	idleAsk  = 5 * time.Second // additional pause while all members agree and no key changes
)

// change reports that a node has applied a write.
type change struct {
	entry
	Node  string  `json:"node"` // peer ID
	At    float64 `json:"at"`   // when the dashboard received it
	Kind  string  `json:"kind"` // put, del or lost
	Cause string  `json:"cause"`
	Why   string  `json:"why,omitempty"`

	Old    *entry `json:"old,omitempty"`    // for put and del: what the write has replaced
	Winner *entry `json:"winner,omitempty"` // for lost
}

// watching reports that the changes of a node are relayed from now on.
type watching struct {
	Node string  `json:"node"` // peer ID
	At   float64 `json:"at"`
}

// agreement divides the live nodes into groups that hold the same state of the topic. All of them were asked between Began and At.
type agreement struct {
	Began  float64    `json:"began"`
	At     float64    `json:"at"`
	Groups [][]string `json:"groups"` // peer IDs; a node that did not answer is a group of its own
	Sample bool       `json:"sample"` // the groups hold only the node and its neighbours
}

// watchState sends a change event for each change on one node, watching when a watch has opened, and skipped when it leaves some out.
func (f *feed) watchState(ctx context.Context, c *api.Client) {
	for ctx.Err() == nil {
		wait := rewatch
		if info, err := c.Node(ctx); err == nil && f.relayChanges(ctx, c, info.ID) {
			f.send(ctx, "skipped", struct{}{})
			wait = time.Second
		}
		pause(ctx, wait, nil)
	}
}

// relayChanges returns when the watch fails or, with true, when it exceeds maxChanges.
func (f *feed) relayChanges(ctx context.Context, c *api.Client, id string) (flooded bool) {
	var window time.Time
	count := 0
	for e, err := range c.WatchState(ctx, api.WatchOptions{}) {
		now := time.Now()
		if now.Sub(window) > time.Second {
			window, count = now, 0
		}
		switch count++; {
		case err != nil:
			return false
		case e.Kind == api.EventGap || count > maxChanges:
			return true
		case e.Kind == api.EventSynced:
			f.send(ctx, "watching", watching{id, millis(now)})
			continue
		case records.IsKey(e.Value.Key): // a job's records would drown the other writes
			continue
		}
		f.send(ctx, "change", changeOf(e, id, now))
		select {
		case f.wrote <- struct{}{}:
		default:
		}
	}
	return false
}

// changeOf describes an event of the node id. The subject of a lost conflict is the loser.
func changeOf(e api.Event, id string, now time.Time) change {
	c := change{entry: entryOf(e.Value), Node: id, At: millis(now), Kind: e.Kind, Cause: e.Cause, Why: e.Why}
	switch {
	case e.Old == nil:
	case e.Kind == api.EventLost:
		c.entry, c.Winner = entryOf(*e.Old), new(c.entry)
	default:
		c.Old = new(entryOf(*e.Old))
	}
	return c
}

// watchMembers sends a member event for each change of a member's status.
func (f *feed) watchMembers(ctx context.Context) {
	for ctx.Err() == nil {
		_ = f.withViewed(func(c *api.Client) { // pollView reports a failure
			for t, err := range c.WatchMembers(ctx) {
				if err == nil && t.ID != "" {
					f.send(ctx, "member", t)
				}
			}
		})
		pause(ctx, rewatch, nil)
	}
}

// askMembers sends agreement events outside a testnet, where only one node's API is available.
func (f *feed) askMembers(ctx context.Context, c *api.Client) {
	for ctx.Err() == nil {
		a, err := compare(ctx, c)
		if err == nil {
			f.send(ctx, "agreement", a)
		}
		pause(ctx, refresh, nil)
		if err == nil && len(a.Groups) == 1 {
			pause(ctx, idleAsk, f.wrote)
		}
	}
}

// compare puts the node and the members that have all of its state into the first group, and each other member into its own.
func compare(ctx context.Context, c *api.Client) (agreement, error) {
	began := time.Now()
	members, err := c.Members(ctx, api.MemberFilter{})
	if err != nil {
		return agreement{}, err
	}
	members = slices.DeleteFunc(members, func(m api.Member) bool { return m.Status != "alive" && m.Status != "suspect" })
	a := agreement{Began: millis(began), Groups: [][]string{{}}, Sample: len(members) > maxAsked}
	add := func(id string, agrees bool) {
		if agrees {
			a.Groups[0] = append(a.Groups[0], id)
		} else {
			a.Groups = append(a.Groups, []string{id})
		}
	}
	for _, m := range members {
		if m.Self || a.Sample && m.Neighbour {
			add(m.ID, m.Self || m.Agrees)
		}
	}
	if a.Sample {
		a.Began = millis(began.Add(-beatAge))
	} else {
		answers, err := c.Ask(ctx)
		if err != nil {
			return agreement{}, err
		}
		for _, m := range answers.Members {
			add(m.ID, m.Digest != nil && m.Behind == 0 && !answers.Disputed)
		}
	}
	a.At = millis(time.Now())
	return a, nil
}
