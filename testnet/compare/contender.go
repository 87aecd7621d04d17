package main

import (
	"context"
	"slices"
)

// contender is a program under comparison: a membership implementation or, for the idle measure, one that only holds
// connections.
type contender struct {
	name   string
	family family
	start  starter
	sees   func(n int) int // how many members each of n healthy nodes should see

	absent    string // why it cannot take part; "": it can
	idleOnly  bool   // it detects nothing
	messages  bool   // its members are messengers
	untracked bool   // it has no list of members
}

// family is a set of contenders that take part in the same measures.
type family int

const (
	processes family = iota // a process for each node, each on a host of its own
	voters                  // a consensus group of groupSize processes
	stores                  // a single process, used through its API
	crowds                  // all nodes in one process; the contender has no starter
)

// starter starts node i of a cluster. The node joins through the running node join, or through none if join is -1.
type starter func(ctx context.Context, cl *cluster, i, join int) (member, error)

// reference is the contender that ratios are relative to.
const reference = "p2pnode"

func all(n int) int { return n }

// contenders returns all contenders in the order of the report. degree is the number of connections of each plain
// libp2p host, and is read when such a host starts.
func contenders(bin binaries, degree *int) ([]*contender, error) {
	quiet, err := quietSetting(bin)
	if err != nil {
		return nil, err
	}
	quietly := &contender{name: "p2pnode quiet", start: p2pnode(bin.p2pnode, quiet+"=true"), sees: all}
	if quiet == "" {
		quietly.absent = "this p2pnode has no setting quiet"
	}
	connected := func(n int) int { return 1 + ringDegree(n, *degree) }
	return slices.Concat([]*contender{
		{name: reference, start: p2pnode(bin.p2pnode), sees: all, messages: true},
		quietly,
		{name: "libp2p alone", start: bare(bin.bare, degree), sees: connected, idleOnly: true},
		{name: "memberlist", start: agent(bin.agent, "memberlist"), sees: all},
		{name: "memberlist fast", start: agent(bin.agent, "memberlist-fast"), sees: all},
		{name: "serf", start: agent(bin.agent, "serf"), sees: all, messages: true},
	}, besideEtcd(voters, p2pnodeVoters(bin.p2pnode)), besideEtcd(stores, p2pnode(bin.p2pnode)), crowdContenders()), nil
}
