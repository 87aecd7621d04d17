package dashboard

// This file polls the node whose view the page shows.

import (
	"context"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/aggregate"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

// The page shows at most so much. These values are guesses.
const (
	maxKeys  = 200
	maxText  = 256 // characters of a value
	maxRings = 8
)

// view is what one node knows. The parts after Peers are empty if the node does not use the feature.
type view struct {
	At      float64      `json:"at"`
	Ready   bool         `json:"ready"`
	Status  api.Status   `json:"status"`
	Members []api.Member `json:"members"`
	Peers   []api.Peer   `json:"peers"`

	Jobs       []job                `json:"jobs,omitempty"`
	Rings      []api.RingStatus     `json:"rings,omitempty"`
	Aggregates []api.Aggregate      `json:"aggregates,omitempty"`
	Consensus  *api.ConsensusStatus `json:"consensus,omitempty"`
	Locks      []api.Lock           `json:"locks,omitempty"`
	Netcheck   *node.Netcheck       `json:"netcheck,omitempty"`
}

// keys is the start of the list of keys that the page's filter selects.
type keys struct {
	Items []entry  `json:"items"`
	More  bool     `json:"more"`
	Error *failure `json:"error,omitempty"`
}

// entry is a key with the start of its value.
type entry struct {
	Key     string     `json:"key"`
	Owner   string     `json:"owner"`
	Version api.Uint64 `json:"version"`
	Text    *string    `json:"text"` // nil if the value is not text
	Size    int        `json:"size"`
	Written api.Time   `json:"written"`
	Expires api.Time   `json:"expires"`
	Deleted bool       `json:"deleted"`
}

func entryOf(v api.Value) entry {
	if v.Text != nil && len(*v.Text) > maxText {
		if runes := []rune(*v.Text); len(runes) > maxText {
			v.Text = new(string(runes[:maxText]) + "…")
		}
	}
	return entry{v.Key, v.Owner, v.Version, v.Text, v.Size, v.Written, v.Expires, v.Deleted}
}

// pollView sends the events view or unreachable on every poll, and keys when they may have changed.
func (f *feed) pollView(ctx context.Context, c *api.Client) {
	var listed *api.Digest // the state at the last listing that succeeded
	f.poll(ctx, func() {
		limited, cancel := context.WithTimeout(ctx, pollTimeout)
		defer cancel()
		v, err := readView(limited, c)
		if err != nil {
			f.send(ctx, "unreachable", failureOf(err))
			return
		}
		f.send(ctx, "view", v)

		digest, err := c.Digest(limited)
		if err == nil && listed != nil && digest == *listed {
			return
		}
		page, err := c.ListFirst(limited, f.filter, maxKeys)
		list := keys{Items: make([]entry, len(page.Items)), More: page.NextCursor != nil}
		for i, value := range page.Items {
			list.Items[i] = entryOf(value)
		}
		if listed = &digest; err != nil {
			list.Error, listed = new(failureOf(err)), nil
		}
		f.send(ctx, "keys", list)
	})
}

func readView(ctx context.Context, c *api.Client) (v view, err error) {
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
	v.Jobs, v.Rings = readJobs(ctx, c), readRings(ctx, c)
	v.Aggregates, _ = c.Aggregates(ctx)
	v.Aggregates = slices.DeleteFunc(v.Aggregates, func(a api.Aggregate) bool { return a.Name == aggregate.Members }) // built in
	if group, err := c.Consensus(ctx); err == nil && len(group.Voters) > 0 {
		v.Consensus = &group
		v.Locks, _ = c.Locks(ctx, false)
	}
	if check, err := c.LastNetcheck(ctx); err == nil {
		v.Netcheck = &check
	}
	v.At = millis(time.Now())
	return v, ctx.Err()
}

func readRings(ctx context.Context, c *api.Client) (rings []api.RingStatus) {
	all, _ := c.Rings(ctx)
	for _, summary := range all[:min(len(all), maxRings)] {
		if r, err := c.Ring(ctx, summary.Name, 1, false); err == nil {
			rings = append(rings, r)
		}
	}
	return rings
}
