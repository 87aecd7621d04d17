package group_test

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/consensus/internal/group"
	"github.com/p2pnode/p2pnode/node/consensus/internal/grouptest"
)

// list is a state machine that appends each new command to a list.
type list struct {
	mu    sync.Mutex
	items []string
}

func (l *list) Apply(index uint64, command []byte) any {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Contains(l.items, string(command)) {
		l.items = append(l.items, string(command))
	}
	return index
}

func (l *list) Recover(index uint64) { l.Apply(index, []byte("recovered")) }
func (l *list) Compact(uint64)       {}

func (l *list) Snapshot() []byte {
	b, _ := json.Marshal(l.items)
	return b
}

func (l *list) Restore(b []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.items = nil; len(b) == 0 {
		return nil
	}
	return json.Unmarshal(b, &l.items)
}

// app is a group that replicates a list.
type app struct {
	*group.Group
	led func(*group.Leader)

	mu   sync.Mutex
	live *list
}

func (a *app) NewMachine(live bool) group.StateMachine {
	a.mu.Lock()
	defer a.mu.Unlock()
	l := &list{}
	if live {
		a.live = l
	}
	return l
}

func (a *app) Lead(_ context.Context, l *group.Leader) { a.led(l) }

// Handle appends the body, except for a few words that stand for other kinds of requests.
func (a *app) Handle(ctx context.Context, r group.Request) ([]byte, error) {
	switch string(r.Body) {
	case "who":
		return []byte(a.Replica().Host().ID()), nil
	case "read":
		return nil, r.Leader.ReadIndex(ctx)
	case "fail":
		return nil, errors.New("as requested")
	case "slow":
		select {
		case <-time.After(20 * time.Second):
			return []byte("done"), nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	if !r.Client {
		return nil, group.ErrNotClient
	}
	index, err := r.Leader.Propose(ctx, r.Body)
	if err != nil {
		return nil, err
	}
	return strconv.AppendUint(nil, index.(uint64), 10), nil
}

func (a *app) items() []string {
	a.mu.Lock()
	l := a.live
	a.mu.Unlock()
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.items)
}

type node = grouptest.Node[*app]

type cluster struct {
	*grouptest.Cluster[*app]
	t *testing.T

	mu     sync.Mutex
	groups map[group.ID]bool // those that have committed an entry
}

// prepare returns a cluster whose nodes have not started. configure is called at each start of a node.
func prepare(t *testing.T, nodes, voters int, configure ...func(*node, *group.Config)) *cluster {
	c := &cluster{t: t, groups: map[group.ID]bool{}}
	c.Cluster = grouptest.Prepare(t, nodes, voters, func(n *node, cfg group.Config) *app {
		for _, f := range configure {
			f(n, &cfg)
		}
		a := &app{led: func(l *group.Leader) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.groups[l.Group] = true
		}}
		var err error
		a.Group, err = group.New(n.Replica(), cfg, a)
		require.NoError(t, err)
		return a
	})
	return c
}

// start returns a running cluster whose group is founded.
func start(t *testing.T, nodes, voters int, configure ...func(*node, *group.Config)) *cluster {
	c := prepare(t, nodes, voters, configure...)
	for _, n := range c.Nodes {
		n.Start()
	}
	c.settle(voters)
	return c
}

func (c *cluster) committedGroups() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.groups)
}

// settle waits until all running nodes agree on a leader and on the given number of voters, none of which has a problem.
func (c *cluster) settle(voters int) (leader *node) {
	c.t.Helper()
	var last group.Status
	for start := time.Now(); time.Since(start) < 2*time.Minute; time.Sleep(50 * time.Millisecond) {
		leader = c.leader()
		if leader != nil && !slices.ContainsFunc(c.Nodes, func(n *node) bool {
			if !n.Up() {
				return false
			}
			last = n.App().Status()
			troubled := slices.ContainsFunc(last.Members, func(m group.MemberStatus) bool { return m.Problem != "" })
			return last.Leader != leader.ID || len(last.Members) != voters || troubled
		}) {
			return leader
		}
	}
	c.t.Fatalf("the group has not settled with %d voters: %+v", voters, last)
	return nil
}

// leader returns a running node that holds itself to be the leader, or nil.
func (c *cluster) leader() *node {
	for _, n := range c.Nodes {
		if n.Up() && n.App().Status().Role == group.RoleLeader {
			return n
		}
	}
	return nil
}

// others returns the first count nodes without n.
func (c *cluster) others(count int, n *node) []*node {
	return slices.DeleteFunc(slices.Clone(c.Nodes[:count]), func(other *node) bool { return other == n })
}

// add appends an item through n, as often as it takes, and returns its index.
func (c *cluster) add(n *node, item string) uint64 {
	c.t.Helper()
	var answer []byte
	var err error
	grouptest.Within(c.t, 2*time.Minute, "an item is committed", func() bool {
		answer, err = n.App().Call(n.Context(), []byte(item))
		return !errors.Is(err, group.ErrNoQuorum)
	})
	require.NoError(c.t, err)
	index, err := strconv.ParseUint(string(answer), 10, 64)
	require.NoError(c.t, err)
	return index
}

// expect waits until the nodes hold exactly these items.
func (c *cluster) expect(items []string, nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		for start := time.Now(); time.Since(start) < time.Minute && !slices.Equal(items, n.App().items()); {
			time.Sleep(50 * time.Millisecond)
		}
		require.Equal(c.t, items, n.App().items(), n.Name)
	}
}
