package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/nonce"
)

const (
	workTag   = "work"       // marks nodes that work on jobs; set by work.enabled
	relayTag  = "relay"      // marks nodes that run a relay; set by network.relay_service
	trustTag  = "trusts"     // the id suffixes of the node's configured authorities; see Node.trust
	addrsKey  = "node.addrs" // on the topic members: the owner's signed peer record
	tagsKey   = "node.tags"
	agentName = "p2pnode/"
)

// describeRetry is the delay before retrying a failed publication of this node's addresses (guess).
const describeRetry = time.Minute

// describe publishes this node's description and addresses, and republishes them whenever the addresses change.
func (n *Node) describe(ctx context.Context) error {
	sub, err := n.host.EventBus().Subscribe(new(event.EvtLocalAddressesUpdated))
	if err != nil {
		return fmt.Errorf("watching own addresses: %w", err)
	}
	defer sub.Close()
	d := n.description()
	var again <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-again:
		case e := <-sub.Out(): // the first event carries the current addresses
			envelope := e.(event.EvtLocalAddressesUpdated).SignedPeerRecord
			if envelope == nil {
				continue
			}
			if d.Addrs, err = envelope.Marshal(); err != nil {
				return fmt.Errorf("encoding own peer record: %w", err)
			}
		}
		again = nil
		switch err := n.replica.Describe(ctx, d); {
		case err == nil:
			reach := n.Reachability()
			n.log.Info("addresses", "listening", n.info.Listen, "announced", reach.Announced, "confirmed", reach.Reachable)
		case ctx.Err() != nil || errors.Is(err, replica.ErrStopped):
			return err
		default: // for example a full disk; the previous record stays in use
			n.log.Warn("cannot publish this node's addresses; will retry", "error", err, "in", describeRetry)
			again = time.After(describeRetry)
		}
	}
}

// description returns what this node publishes about itself, except for its addresses.
func (n *Node) description() replica.Description {
	d := replica.Description{Name: n.info.Name, Agent: agentName + n.info.Version, Tags: maps.Clone(n.cfg.Node.Tags)}
	if d.Tags == nil {
		d.Tags = map[string]string{}
	}
	for tag, on := range map[string]bool{workTag: n.cfg.Work.Enabled, relayTag: n.cfg.Network.RelayService} {
		if on {
			d.Tags[tag] = "true"
		}
	}
	if len(n.info.Authorities) > 0 {
		d.Tags[trustTag] = trustTagValue(n.info.Authorities)
	}
	return d
}

// followRecords passes the addresses that members publish to discovery and NAT traversal.
func (n *Node) followRecords(ctx context.Context) error {
	members, err := n.replica.Topic(wire.Members)
	if err != nil {
		return err
	}
	for e, err := range members.Watch(ctx, "node.") {
		if err != nil {
			return err
		}
		switch {
		case e.Kind == replica.Put && e.New.Key == addrsKey && e.New.Owner != n.host.ID():
			if addrs := addrsOf(e.New); len(addrs) > 0 {
				info := peer.AddrInfo{ID: e.New.Owner, Addrs: addrs}
				n.discovery.Add(info)
				n.nat.AddrsChanged(info)
			}
		case e.New.Key == tagsKey || e.Old.Key == tagsKey || e.Kind == replica.Lagged:
			n.membersChanged()
			n.nat.MembersChanged()
		}
	}
	return nil
}

const (
	// Rebuilding the worker list visits every member, and an open network may see hundreds of joins per second. After a
	// rebuild the node therefore waits workersDelayFactor times as long as it took, but at least workersMinDelay. The wait
	// is capped at workersMaxDelay, because the process may have been suspended during the rebuild.
	workersMinDelay    = 100 * time.Millisecond
	workersDelayFactor = 50
	workersMaxDelay    = 5 * time.Second
)

// followMembers maintains the list of live workers and notifies the pools when it changes.
func (n *Node) followMembers(ctx context.Context) error {
	settled := time.After(workersMaxDelay) // catches changes made before the watch started
	stopped := make(chan error, 1)
	go func() { stopped <- n.watchMembers(ctx) }()
	for {
		began := time.Now()
		n.refreshWorkers(ctx)
		select {
		case err := <-stopped:
			return err
		case <-time.After(min(max(workersMinDelay, workersDelayFactor*time.Since(began)), workersMaxDelay)):
		}
		select {
		case err := <-stopped:
			return err
		case <-n.changed:
		case <-settled:
		}
	}
}

// watchMembers calls membersChanged for every membership event until ctx is done.
func (n *Node) watchMembers(ctx context.Context) error {
	for _, err := range n.replica.WatchMembers(ctx) {
		if err != nil {
			return err
		}
		n.membersChanged()
	}
	return ctx.Err()
}

// membersChanged schedules a rebuild of the worker list. Pending requests are coalesced.
func (n *Node) membersChanged() {
	select {
	case n.changed <- struct{}{}:
	default:
	}
}

func (n *Node) refreshWorkers(ctx context.Context) {
	members, err := n.replica.Members(ctx)
	if err != nil {
		return
	}
	workers := workersOf(members)
	if old := n.workers.Swap(&workers); old == nil || !equalWorkers(*old, workers) {
		for _, pool := range n.pools {
			pool.WorkersChanged()
		}
	}
}

// workersOf returns the members that work on jobs. A suspected member counts until it is declared dead, because it may still
// refute the suspicion and its leased range would then be searched twice.
func workersOf(members []replica.Member) []nonce.Worker {
	var workers []nonce.Worker
	for _, m := range members {
		if m.Status != "alive" && m.Status != "suspect" || !strings.EqualFold(m.Tags[workTag], "true") {
			continue
		}
		if owner, err := replica.OwnerOf(m.ID); err == nil {
			workers = append(workers, nonce.Worker{ID: nonce.ID(owner)})
		}
	}
	return workers
}

func equalWorkers(a, b []nonce.Worker) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range a {
		if a[i] != b[i] {
			return false
		}
	}
	return true
}
