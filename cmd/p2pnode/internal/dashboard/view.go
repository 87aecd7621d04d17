package dashboard

// This file polls the node whose view the page shows.

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/aggregate"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

// These values are guesses.
const (
	fewRings = 8   // unless the page asks for all
	maxRows  = 500 // of jobs, rings or service instances; for more, the page names a command
)

// view is what one node knows. The parts after Peers are empty if the node does not use the feature.
type view struct {
	At      float64      `json:"at"`
	Ready   bool         `json:"ready"`
	Status  api.Status   `json:"status"`
	Members []api.Member `json:"members"`
	Peers   []api.Peer   `json:"peers"`

	Digest     api.Digest            `json:"digest"` // when it changes, the page reads its keys again
	Topics     []api.TopicInfo       `json:"topics,omitempty"`
	Access     *api.AccessList       `json:"access,omitempty"`
	Jobs       []job                 `json:"jobs,omitempty"`
	Miners     []miner               `json:"miners,omitempty"`
	Rings      []api.RingStatus      `json:"rings,omitempty"`
	Services   *api.ServiceInstances `json:"services,omitempty"`
	Aggregates []api.Aggregate       `json:"aggregates,omitempty"`
	Consensus  *api.ConsensusStatus  `json:"consensus,omitempty"`
	Locks      []api.Lock            `json:"locks,omitempty"`
	Netcheck   *node.Netcheck        `json:"netcheck,omitempty"`

	JobCount  int `json:"job_count"` // Jobs and Rings may hold only the first ones
	RingCount int `json:"ring_count"`

	// These say why a part is empty, so that the page does not report that there is nothing.
	TopicMissing bool     `json:"topic_missing,omitempty"` // the node has not joined the selected topic
	JobsError    *failure `json:"jobs_error,omitempty"`
	LocksError   *failure `json:"locks_error,omitempty"`
}

// pollView sends the event view or unreachable on every poll.
func (f *feed) pollView(ctx context.Context) {
	f.poll(ctx, func() {
		limited, cancel := context.WithTimeout(ctx, pollTimeout)
		defer cancel()
		var v view
		var unanswered error
		missing := f.withViewed(func(c *api.Client) { v, unanswered = f.readView(limited, c) })
		if err := cmp.Or(missing, unanswered); err != nil {
			f.send(ctx, "unreachable", failureOf(err))
			return
		}
		f.send(ctx, "view", v)
	})
}

// rows returns how many rows of a list to send: few, unless the page has asked for the whole list.
func (f *feed) rows(list string, few int) int {
	if slices.Contains(f.whole, list) {
		return maxRows
	}
	return few
}

func (f *feed) readView(ctx context.Context, c *api.Client) (v view, err error) {
	if v.Status, err = c.Status(ctx); err != nil {
		return v, err
	}
	if v.Members, err = c.Members(ctx, api.MemberFilter{}); err != nil {
		return v, err
	}
	if v.Peers, err = c.Peers(ctx); err != nil {
		return v, err
	}
	_, err = c.Readyz(ctx)
	v.Ready = err == nil

	// An error from here on means that the feature is off, or that the node is too old to have it.
	v.Digest, err = c.Digest(ctx)
	v.TopicMissing = hasCode(err, node.CodeUnknownTopic)
	if all, err := c.Topics(ctx); err == nil {
		v.Topics = all.Topics
	}
	if list, err := c.Access(ctx); err == nil {
		v.Access = &list
	}
	if v.Jobs, v.JobCount, err = readJobs(ctx, c, f.rows("jobs", fewJobs)); err != nil {
		v.JobsError = new(failureOf(err))
	}
	v.Rings, v.RingCount = readRings(ctx, c, f.rows("rings", fewRings))
	if v.Ready {
		v.Services = readServices(ctx, c)
	}
	v.Miners = readMiners(ctx, c)
	v.Aggregates, _ = c.Aggregates(ctx)
	v.Aggregates = slices.DeleteFunc(v.Aggregates, func(a api.Aggregate) bool { return a.Name == aggregate.Members }) // built in
	if group, err := c.Consensus(ctx); err == nil && len(group.Voters) > 0 {
		v.Consensus = &group
		if v.Locks, err = c.Locks(ctx, false); err != nil {
			v.LocksError = new(failureOf(err))
		}
	}
	if check, err := c.LastNetcheck(ctx); err == nil {
		v.Netcheck = &check
	}
	v.At = millis(time.Now())
	return v, ctx.Err()
}

// readServices returns nil if there are no instances. A node that has not synced delays its answer, which must not fail the poll.
func readServices(ctx context.Context, c *api.Client) *api.ServiceInstances {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout/3)
	defer cancel()
	if list, _ := c.Services(ctx, api.ServiceFilter{Limit: maxRows}); list.Total > 0 {
		return &list
	}
	return nil
}

func readRings(ctx context.Context, c *api.Client, limit int) (rings []api.RingStatus, total int) {
	all, _ := c.Rings(ctx)
	for _, summary := range all[:min(len(all), limit)] {
		if r, err := c.Ring(ctx, summary.Name, 1, false); err == nil {
			rings = append(rings, r)
		}
	}
	return rings, len(all)
}
