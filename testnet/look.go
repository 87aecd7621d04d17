package testnet

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

// lookTimeout limits one status query to one node. A busy node on a loaded machine responds in well under a second.
const lookTimeout = 5 * time.Second

// looksAtOnce is the maximum number of nodes that are queried concurrently.
const looksAtOnce = 8

// look fills in the fields that come from the node's API: identity, members and fingerprints. It returns an error if
// the node does not respond.
func (l Layout) look(ctx context.Context, n *Node) error {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	c, err := api.NewClient("unix:" + n.API)
	if err != nil {
		return err
	}
	defer c.Close()
	status, err := c.Status(ctx)
	if err != nil {
		return err
	}
	n.ID = status.Node.ID
	n.MembersAlive = status.Members.Alive
	n.Fingerprints = make(map[string]string, len(status.Topics))
	for _, t := range status.Topics {
		n.Fingerprints[t.Topic] = t.Digest
	}
	return nil
}

// census counts the live members that one node sees: those of the testnet, and those that have joined from outside.
type census struct{ own, others int }

// takeCensus asks the nodes that are up. One that does not answer counts no members.
func takeCensus(ctx context.Context, nodes []Node) map[string]census {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	all := map[string]census{}
	for _, n := range nodes {
		if n.State != StateUp {
			continue
		}
		if c, err := api.NewClient("unix:" + n.API); err == nil {
			members, _ := c.Members(ctx, api.MemberFilter{Status: "alive"})
			c.Close()
			all[n.Name] = censusOf(members, nodes)
		}
	}
	return all
}

func censusOf(members []api.Member, nodes []Node) (c census) {
	for _, m := range members {
		if slices.ContainsFunc(nodes, func(n Node) bool { return n.ID == m.ID }) {
			c.own++
		} else {
			c.others++
		}
	}
	return c
}

// ready returns nil if the node's readiness probe succeeds.
func (l Layout) ready(ctx context.Context, n Node) error {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	c, err := api.NewClient("unix:" + n.API)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Readyz(ctx)
	return err
}

// survey returns the current state of every node in the plan.
func (l Layout) survey(ctx context.Context, p Plan) ([]Node, error) {
	nodes := make([]Node, len(p.Nodes))
	var g errgroup.Group
	g.SetLimit(looksAtOnce)
	for i, pn := range p.Nodes {
		g.Go(func() error {
			nodes[i] = l.node(pn)
			if nodes[i].State == StateKilled || nodes[i].Paused {
				return nil
			}
			nodes[i].State = StateUp
			if err := l.look(ctx, &nodes[i]); err != nil {
				nodes[i].State = StateSilent
			}
			return nil
		})
	}
	_ = g.Wait()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	count(nodes)
	return nodes, nil
}

// node returns what is known about a node without querying it. State is StateSilent if its process is running.
func (l Layout) node(pn PlannedNode) Node {
	n := Node{Name: pn.Name, ID: pn.ID, State: StateKilled, Address: pn.Address(), Home: l.Home(pn.Name),
		Network: l.Network(), Fingerprints: map[string]string{}}
	if pn.ID != "" {
		n.TCP = pn.TCPAddress() + "/p2p/" + pn.ID
	}
	if pn.WebSocketPort != 0 && pn.ID != "" {
		n.WebSocket = pn.webSocketAddress() + "/p2p/" + pn.ID
	}
	if p, err := l.Process(pn.Name); err == nil {
		n.State, n.PID, n.API, n.Paused = StateSilent, p.PID, l.Socket(pn.Name), p.paused()
	} else {
		n.Left = stoppedCleanly(n.Home)
	}
	return n
}

// stoppedCleanly reports whether the last process in home has emptied its lock file, which a killed one cannot do.
func stoppedCleanly(home string) bool {
	lock, err := node.ReadLock(home)
	if errors.Is(err, fs.ErrNotExist) {
		return false // no node has run there, or its files were removed
	}
	return lock.PID == 0
}

// count sets Agrees for each node that is up: the number of nodes that have the same state on every topic.
func count(nodes []Node) {
	for i := range nodes {
		nodes[i].Agrees = 0
		if nodes[i].State != StateUp {
			continue
		}
		for _, other := range nodes {
			if other.State == StateUp && maps.Equal(nodes[i].Fingerprints, other.Fingerprints) {
				nodes[i].Agrees++
			}
		}
	}
}

// odd returns, by node name, what keeps the nodes from forming one network of len(nodes) members. It is empty if all agree. Nodes with
// the most common state are not listed for their state.
//
// A resumed testnet may have members from outside, and nodes that have joined or left topics. Neither counts as a difference.
func (p Plan) odd(nodes []Node) map[string]string {
	most := slices.MaxFunc(nodes, func(a, b Node) int { return a.Agrees - b.Agrees })
	blame := map[string]string{}
	for _, n := range nodes {
		switch {
		case n.State != StateUp:
			blame[n.Name] = "does not answer"
		case n.MembersAlive < len(nodes), n.MembersAlive > len(nodes) && !p.resumed:
			blame[n.Name] = fmt.Sprintf("sees %d of %d members alive", n.MembersAlive, len(nodes))
		case differOnATopic(n, most), !p.resumed && !maps.Equal(n.Fingerprints, most.Fingerprints):
			blame[n.Name] = "has a different state than " + most.Name
		}
	}
	return blame
}

// differOnATopic reports whether two nodes have different states on a topic that both hold.
func differOnATopic(a, b Node) bool {
	for topic, fingerprint := range a.Fingerprints {
		if other, held := b.Fingerprints[topic]; held && other != fingerprint {
			return true
		}
	}
	return false
}
