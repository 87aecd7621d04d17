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
	workTag   = "work"       // of nodes that offer to work; set by work.enabled
	relayTag  = "relay"      // of nodes that relay for others; set by network.relay_service
	trustTag  = "trusts"     // the ends of the authorities' ids that a node's configuration names; see trust
	addrsKey  = "node.addrs" // on members: the owner's signed peer record
	tagsKey   = "node.tags"
	agentName = "p2pnode/"
)

// describePause is how long a node that could not tell others where it is waits before it tries again (guess).
const describePause = time.Minute

// describe tells the network where this node is, and again when its addresses change.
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
		case e := <-sub.Out(): // the host's present addresses come first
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
		default: // a full disk, say: what others know of this node still serves
			n.log.Warn("cannot publish this node's addresses; will retry", "error", err, "in", describePause)
			again = time.After(describePause)
		}
	}
}

// description is what this node tells about itself, but for its addresses.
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
		d.Tags[trustTag] = trusted(n.info.Authorities)
	}
	return d
}

// followRecords gives the addresses that members tell of themselves to discovery.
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
				n.reachability.moved(info)
			}
		case e.New.Key == tagsKey || e.Old.Key == tagsKey || e.Kind == replica.Lagged:
			n.membersChanged()
			n.reachability.membersChanged()
		}
	}
	return nil
}

const (
	// workersPause is the shortest pause after the list of workers was made, and workersShare how many times as long as the list took:
	// it takes a look at every member, and strangers may come and go by hundreds a second. workersLongest is the longest: the process
	// may have been stopped meanwhile.
	workersPause   = 100 * time.Millisecond
	workersShare   = 50
	workersLongest = 5 * time.Second
)

// followMembers keeps the list of live workers, and tells the pools when it changes.
func (n *Node) followMembers(ctx context.Context) error {
	settled := time.After(workersLongest) // for what changed before the watch began
	stopped := make(chan error, 1)
	go func() { stopped <- n.watchMembers(ctx) }()
	for {
		began := time.Now()
		n.refreshWorkers(ctx)
		select {
		case err := <-stopped:
			return err
		case <-time.After(min(max(workersPause, workersShare*time.Since(began)), workersLongest)):
		}
		select {
		case err := <-stopped:
			return err
		case <-n.changed:
		case <-settled:
		}
	}
}

// watchMembers notes changes of members until ctx is done.
func (n *Node) watchMembers(ctx context.Context) error {
	for _, err := range n.replica.WatchMembers(ctx) {
		if err != nil {
			return err
		}
		n.membersChanged()
	}
	return ctx.Err()
}

// membersChanged has the list of workers made anew: once for all changes that nobody has looked at.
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

// workersOf lists the members that offer to work. A suspect is one of them until it is dead: it may answer the next moment,
// and what it has leased would be searched twice.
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
