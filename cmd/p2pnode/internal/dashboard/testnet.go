package dashboard

// This file polls all nodes of a testnet.

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

const (
	probeTimeout = 2 * time.Second // after which a node is shown as silent; a guess
	probesAtOnce = 16
)

// network is the data of a testnet event.
type network struct {
	Name   string    `json:"name"`
	Names  []string  `json:"names"` // of all nodes, also those that are still starting; empty if the testnet is down
	Nodes  []process `json:"nodes"`
	Faults faults    `json:"faults"`
}

// faults are the active faults, in the units of the page's controls.
type faults struct {
	Partition   [][]string `json:"partition"`
	DelayMillis float64    `json:"delay_ms"`
	LossPercent float64    `json:"loss_percent"`
}

// process is one node of a testnet.
type process struct {
	Name  string `json:"name"`
	ID    string `json:"id"`
	State string `json:"state"` // up, silent, paused, killed or left
	Links []link `json:"links"`

	digest api.Digest // zero unless it is up and holds the topic
}

// link is a connection to a peer.
type link struct {
	ID   string   `json:"id"`
	Path string   `json:"path"`
	Mesh []string `json:"mesh"`
}

// pollTestnet sends the events testnet and agreement on every poll, and watches the state of each node that it finds.
func (f *feed) pollTestnet(ctx context.Context) {
	name, clients := cmp.Or(f.server.cfg.Testnet.Name, testnet.DefaultName), map[string]*api.Client{}
	f.poll(ctx, func() {
		began := time.Now()
		nodes, err := testnet.List(*f.server.cfg.Testnet)
		active, faultsErr := testnet.ActiveFaults(*f.server.cfg.Testnet)
		if err != nil || faultsErr != nil {
			f.send(ctx, "testnet", network{Name: name, Names: []string{}, Nodes: []process{}}) // it was stopped
			return
		}
		names := make([]string, len(nodes))
		for i, n := range nodes {
			names[i] = n.Name
		}
		nodes = slices.DeleteFunc(nodes, func(n testnet.Node) bool { return n.ID == "" }) // still starting for the first time
		net := network{name, names, make([]process, len(nodes)), faults{active.Partition, active.Delay.Seconds() * 1000, active.Loss * 100}}
		var probes errgroup.Group
		probes.SetLimit(probesAtOnce)
		for i, n := range nodes {
			p := &net.Nodes[i]
			*p = process{Name: n.Name, ID: n.ID, State: stateOf(n), Links: []link{}}
			if clients[n.Name] == nil {
				clients[n.Name] = f.follow(ctx, n.Name)
			}
			if c := clients[n.Name]; c != nil && p.State == "silent" {
				probes.Go(func() error { return p.probe(ctx, c) })
			}
		}
		_ = probes.Wait() // a node that does not answer stays silent
		f.send(ctx, "testnet", net)
		f.send(ctx, "agreement", agreement{Began: millis(began), At: millis(time.Now()), Groups: groupsOf(net.Nodes)})
	})
}

// stateOf returns the state of a node that has not been probed yet.
func stateOf(n testnet.Node) string {
	switch {
	case n.Paused:
		return "paused"
	case n.Left:
		return "left"
	case n.State == testnet.StateKilled:
		return "killed"
	}
	return "silent"
}

// follow watches a node's state until ctx ends, and returns its client. It returns nil if the node no longer exists.
func (f *feed) follow(ctx context.Context, name string) *api.Client {
	c, release, err := f.server.client(name, f.topic)
	if err != nil {
		return nil
	}
	f.tasks.Go(func() {
		defer release()
		f.watchState(ctx, c)
	})
	return c
}

func (p *process) probe(ctx context.Context, c *api.Client) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	digest, err := c.Digest(ctx)
	if err != nil && !hasCode(err, node.CodeUnknownTopic) {
		return err
	}
	peers, err := c.PeersWithoutPing(ctx)
	if err != nil {
		return err
	}
	p.State, p.digest = "up", digest
	for _, peer := range peers {
		p.Links = append(p.Links, link{peer.ID, peer.Path, peer.Mesh})
	}
	return nil
}

// groupsOf groups the running nodes that hold the topic by their digests. A node whose values are not known is a group of its own.
func groupsOf(nodes []process) [][]string {
	groups, byDigest := [][]string{}, map[string][]string{}
	for _, p := range nodes {
		switch digest := p.digest.Digest; {
		case p.State == "silent", p.State == "paused", p.digest.Disputed:
			groups = append(groups, []string{p.ID})
		case digest != "":
			byDigest[digest] = append(byDigest[digest], p.ID)
		}
	}
	for _, digest := range slices.Sorted(maps.Keys(byDigest)) {
		groups = append(groups, byDigest[digest])
	}
	return groups
}
