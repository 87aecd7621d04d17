// This file holds what a node publishes about itself and tracks about other members: addresses, workers and phi.

package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/libp2p/go-libp2p/core/record"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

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
	topicsKey = "node.topics"
	agentName = "p2pnode/"
)

// describeRetry is the delay before retrying a failed publication of this node's addresses (guess).
const describeRetry = time.Minute

// initialAddrs returns the host's signed peer record, or nil if it has none yet. With the record in its first publication, a
// starting node costs every member one update instead of two.
func (n *Node) initialAddrs() []byte {
	book, ok := peerstore.GetCertifiedAddrBook(n.host.Peerstore())
	if !ok {
		return nil
	}
	envelope := book.GetPeerRecord(n.host.ID())
	if envelope == nil {
		return nil
	}
	addrs, _ := envelope.Marshal() // describe reports a failure
	return addrs
}

// describe publishes this node's addresses, and republishes them whenever they change.
func (n *Node) describe(ctx context.Context) error {
	sub, err := n.host.EventBus().Subscribe(new(event.EvtLocalAddressesUpdated))
	if err != nil {
		return fmt.Errorf("watching own addresses: %w", err)
	}
	defer sub.Close()
	var addrs []byte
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
			if addrs, err = envelope.Marshal(); err != nil {
				return fmt.Errorf("encoding own peer record: %w", err)
			}
		}
		again = nil
		switch err := n.updateSelf(ctx, func(s *selfState) (func(), error) { s.addrs = addrs; return nil, nil }); {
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

// followRecords passes the addresses that members publish to discovery and NAT traversal, and reacts to their tags and coordinates.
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
		case e.Kind == replica.Put && e.New.Key == coordinateKey:
			n.coordinates.decode(e.New.Value) // only to count it if it is malformed
		case e.New.Key == tagsKey || e.Old.Key == tagsKey || e.New.Key == topicsKey || e.Kind == replica.Lagged:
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
	for _, s := range n.topics.all() {
		workers := workersOf(slices.DeleteFunc(slices.Clone(members), func(m replica.Member) bool { return !m.MayHold(s.name) }))
		if old := s.workers.Swap(&workers); old == nil || !equalWorkers(*old, workers) {
			s.pool.WorkersChanged()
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

// Reachability statuses, used in Reach.Status and Reachability.Status.
const (
	ReachPublic  = "public"  // it has a public address; in Reach, a firewall may still block it
	ReachPrivate = "private" // it is reachable only from its own network or through a relay
)

// Reach describes how a member can be reached, judging by its advertised addresses.
type Reach struct {
	Addrs    []multiaddr.Multiaddr // its advertised addresses, in its own order; nil if there are none
	Status   string                // ReachPublic or ReachPrivate; "" if it advertises no address
	Protocol int                   // the highest sync protocol version it supports; 0 if it was never connected
}

// Reach returns the addresses and reachability of each member. Members that advertise no address are omitted.
func (n *Node) Reach(ctx context.Context) (map[peer.ID]Reach, error) {
	members, err := n.replica.Topic(wire.Members)
	if err != nil {
		return nil, err
	}
	records, err := members.List(ctx, replica.ListOptions{Prefix: addrsKey})
	if err != nil {
		return nil, err
	}
	all := map[peer.ID]Reach{}
	for _, v := range records {
		if v.Key != addrsKey {
			continue
		}
		if addrs := addrsOf(v); len(addrs) > 0 {
			all[v.Owner] = Reach{Addrs: addrs, Status: reachStatus(addrs), Protocol: n.syncVersion(v.Owner)}
		}
	}
	return all, nil
}

// maxRecord is the maximum size of a peer record, in bytes. Nodes neither publish nor read larger ones.
const maxRecord = 4 << 10

// addrsOf returns the addresses in a signed peer record, or nil if the record is not that of the value's owner. It does not
// verify the record's signature, because the owner's signature on the state already covers it.
func addrsOf(v replica.Value) []multiaddr.Multiaddr {
	if len(v.Value) > maxRecord {
		return nil
	}
	envelope, err := record.UnmarshalEnvelope(v.Value)
	if err != nil {
		return nil
	}
	var rec peer.PeerRecord
	if err := rec.UnmarshalRecord(envelope.RawPayload); err != nil || rec.PeerID != v.Owner {
		return nil
	}
	return rec.Addrs
}

func reachStatus(addrs []multiaddr.Multiaddr) string {
	for _, addr := range addrs {
		if _, err := addr.ValueForProtocol(multiaddr.P_CIRCUIT); err != nil && manet.IsPublicAddr(addr) {
			return ReachPublic
		}
	}
	return ReachPrivate
}

// syncVersion returns the highest sync protocol version that a peer announced through identify, or 0 if there is none.
func (n *Node) syncVersion(id peer.ID) int {
	protocols, err := n.host.Peerstore().GetProtocols(id)
	if err != nil {
		return 0
	}
	prefix := strings.TrimSuffix(string(replica.SyncProtocol(n.cfg.Network.Name)), "1.0.0")
	newest := 0
	for _, p := range protocols {
		version, ok := strings.CutPrefix(string(p), prefix)
		if !ok {
			continue
		}
		major, _, _ := strings.Cut(version, ".")
		if v, err := strconv.Atoi(major); err == nil {
			newest = max(newest, v)
		}
	}
	return newest
}

const (
	// PhiEvery is the sampling interval of PhiHistory. It equals three default heartbeat intervals, the silence that
	// triggers suspicion.
	PhiEvery = 2100 * time.Millisecond
	// phiSamples is the number of samples kept per member, about one minute's worth.
	phiSamples = 30
)

// phiHistory holds the last minute of phi samples of neighbours and of suspected or dead members.
type phiHistory struct {
	mu   sync.Mutex
	all  map[peer.ID][]float64 // oldest first, at most phiSamples
	last map[peer.ID]int       // round of the newest sample
	n    int                   // number of rounds so far
}

// add records one round of samples. It drops members that have had no sample for a minute. Shorter gaps are filled with
// zeros, because a member that was not monitored was not suspected.
func (p *phiHistory) add(sample map[peer.ID]float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.all == nil {
		p.all, p.last = map[peer.ID][]float64{}, map[peer.ID]int{}
	}
	p.n++
	for id, phi := range sample {
		history := p.all[id]
		if len(history) > 0 {
			history = append(history, make([]float64, p.n-1-p.last[id])...)
		}
		history = append(history, phi)
		p.all[id], p.last[id] = slices.Clone(history[max(0, len(history)-phiSamples):]), p.n
	}
	for id, last := range p.last {
		if p.n-last >= phiSamples {
			delete(p.all, id)
			delete(p.last, id)
		}
	}
}

// of returns a copy of a member's samples up to the latest round, oldest first.
func (p *phiHistory) of(id peer.ID) []float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	history := p.all[id]
	if len(history) == 0 {
		return nil
	}
	history = append(slices.Clone(history), make([]float64, p.n-p.last[id])...)
	return history[max(0, len(history)-phiSamples):]
}

// samplePhi samples phi until ctx is done or the replica stops. Samples are aligned to multiples of PhiEvery on the wall
// clock, when an idle process wakes up for a heartbeat anyway.
func (n *Node) samplePhi(ctx context.Context) error {
	for {
		sample, err := n.replica.Phis(ctx)
		if err != nil {
			return err
		}
		n.phis.add(sample)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(PhiEvery - time.Duration(time.Now().UnixNano())%PhiEvery):
		}
	}
}

// PhiHistory returns a member's phi (suspicion level) over the last minute, one sample every PhiEvery, oldest first. It
// returns nil if the member was neither a neighbour nor suspected in that time.
func (n *Node) PhiHistory(id peer.ID) []float64 { return n.phis.of(id) }
