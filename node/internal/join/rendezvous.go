// This file lets the members of a private network meet in a Kademlia DHT that others run.

package join

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	dht "github.com/libp2p/go-libp2p-kad-dht"
	pb "github.com/libp2p/go-libp2p-kad-dht/pb"
	"github.com/libp2p/go-libp2p/core/connmgr"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"

	"github.com/p2pnode/p2pnode/discovery/addrrank"
	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// All are guesses.
const (
	visitMin   = 2 * time.Second  // the time between two visits doubles from this,
	visitAlone = time.Minute      // up to this after a failure or without a connected member,
	visitMax   = 15 * time.Minute // and otherwise up to this; some servers keep a record's addresses for only 30 min

	stepTimeout = 20 * time.Second // for each of the dials, a lookup and the exchange of records

	// Anyone who knows the key can add records, so members and other peers each have this limit in one visit.
	maxFound      = 32
	maxFoundAddrs = 8
)

// Rendezvous announces a node in the standard DHT, and looks up the other members. It is a client of that DHT only for
// the duration of a visit, and afterwards keeps only the connections that something else uses.
type Rendezvous struct {
	Host        host.Host // without the gate
	Servers     []peer.AddrInfo
	Network     string
	Authorities []peer.ID
	Admits      func(peer.ID) bool
	Dial        func(context.Context, conns.Reason, peer.AddrInfo) error
	Found       func(peer.AddrInfo)
	Log         *slog.Logger

	closest []peer.AddrInfo       // the result of the last lookup, which serves while Servers are down
	failure atomic.Pointer[error] // of the last visit; nil before the first has ended
}

// rendezvousKey returns the key of the provider records. Each authority has one, so that members still meet while an
// authority is being replaced.
func rendezvousKey(network string, authority peer.ID) multihash.Multihash {
	text := "p2pnode/rendezvous/1\x00" + network + "\x00" + string(authority)
	key, _ := multihash.Sum([]byte(text), multihash.SHA2_256, -1) // the hash function is built in
	return key
}

// Feature runs r, if it has servers.
func (r *Rendezvous) Feature() feature.Feature {
	if len(r.Servers) == 0 {
		return feature.Feature{}
	}
	return feature.Feature{Run: r.run, Report: r.report}
}

func (r *Rendezvous) report(_ context.Context, report *feature.Report) error {
	c := feature.Check{Name: "rendezvous", Status: feature.CheckOK, Detail: "announced in the DHT"}
	if err := r.failure.Load(); err == nil {
		c.Detail = "contacting the DHT"
	} else if *err != nil {
		p := feature.Warn("rendezvous-failed", "this node is not announced in the DHT: "+(*err).Error(),
			"check that network.rendezvous names a running DHT server; behind a NAT, also set --static-relay")
		report.AddProblems(p)
		c = p.Check(c.Name)
	}
	report.Add(c)
	return nil
}

var errNoAddress = errors.New("it advertises no address")

// run visits the DHT at growing intervals, which start again when the addresses change or the last member is lost.
func (r *Rendezvous) run(ctx context.Context) error {
	var announced []multiaddr.Multiaddr
	var due time.Time
	var wasAlone, warned bool
	for delay := visitMin; ; {
		own := slices.DeleteFunc(r.Host.Addrs(), addrs.ForBrowsers)
		alone := !slices.ContainsFunc(r.Host.Network().Peers(), r.Admits)
		if !slices.EqualFunc(own, announced, multiaddr.Multiaddr.Equal) || (alone && !wasAlone) {
			delay, due = visitMin, time.Time{}
		}
		announced, wasAlone = own, alone
		if time.Now().After(due) {
			err := r.visit(ctx, own)
			r.failure.Store(&err)
			failed := err != nil && !errors.Is(err, errNoAddress) // a starting node has no reservation yet
			if failed && !warned && ctx.Err() == nil {
				r.Log.Warn("cannot use the rendezvous; will retry", "cause", err)
			}
			if delay = min(2*delay, visitMax); alone || failed {
				delay = min(delay, visitAlone)
			}
			due, warned = time.Now().Add(delay), failed
		}
		r.hangUp(len(own) == 0)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(visitMin):
		}
	}
}

// visitorHost keeps the DHT from protecting connections.
type visitorHost struct{ host.Host }

func (visitorHost) ConnManager() connmgr.ConnManager { return connmgr.NullConnMgr{} }

// visit announces the addresses, and reports the peers that have done the same.
func (r *Rendezvous) visit(ctx context.Context, own []multiaddr.Multiaddr) error {
	defer r.endStreams()
	d, err := dht.New(visitorHost{conns.For(r.Host, conns.Rendezvous)}, dht.Mode(dht.ModeClient), dht.DisableAutoRefresh(), dht.Concurrency(3))
	if err != nil {
		return err
	}
	defer d.Close()
	enter := func(ctx context.Context, server peer.AddrInfo) error {
		if err := r.Dial(ctx, conns.Rendezvous, server); err != nil {
			return err
		}
		if !r.servesDHT(server.ID) {
			return fmt.Errorf("%s is not a server of %s", server.ID, dht.ProtocolDHT)
		}
		_, err := d.RoutingTable().TryAddPeer(server.ID, true, false)
		return err
	}
	if err := askAll(ctx, r.Servers, enter); err != nil && askAll(ctx, r.closest, enter) != nil {
		return err
	}
	found := r.collector(own)
	for _, authority := range r.Authorities {
		err = cmp.Or(err, r.exchange(ctx, d, rendezvousKey(r.Network, authority), own, found))
	}
	return err
}

// exchange reads and writes the records at the servers closest to key. The DHT's own Provide ignores failed puts.
func (r *Rendezvous) exchange(
	ctx context.Context, d *dht.IpfsDHT, key multihash.Multihash, own []multiaddr.Multiaddr, found func(peer.AddrInfo),
) error {
	lookup, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	closest, err := d.GetClosestPeers(lookup, string(key)) // after a timeout, the closest so far
	if len(closest) == 0 {
		return cmp.Or(err, errNoServer)
	}
	r.closest = peerstore.AddrInfos(r.Host.Peerstore(), closest)
	messenger, err := pb.NewProtocolMessenger(d.MessageSender())
	if err != nil {
		return err
	}
	return askAll(ctx, r.closest, func(ctx context.Context, server peer.AddrInfo) error {
		putErr := errNoAddress
		if len(own) > 0 {
			putErr = messenger.PutProviderAddrs(ctx, server.ID, key, peer.AddrInfo{ID: r.Host.ID(), Addrs: own})
		}
		// A put has no response. This request follows it on one stream, so the server has read both before the visit ends.
		providers, _, err := messenger.GetProviders(ctx, server.ID, key)
		for _, p := range providers {
			found(*p)
		}
		if err != nil {
			r.Log.Debug("DHT request failed", "server", server.ID, "error", err)
			return errNoServer
		}
		return putErr
	})
}

// collector returns a function, safe for concurrent use, that passes a bounded number of distinct peers to Found.
func (r *Rendezvous) collector(own []multiaddr.Multiaddr) func(peer.AddrInfo) {
	var mu sync.Mutex
	seen := map[bool][]peer.ID{} // by membership
	return func(p peer.AddrInfo) {
		mu.Lock()
		defer mu.Unlock()
		member := r.Admits(p.ID)
		if p.ID == r.Host.ID() || len(seen[member]) == maxFound || slices.Contains(seen[member], p.ID) {
			return
		}
		seen[member] = append(seen[member], p.ID)
		if len(p.Addrs) == 0 { // servers drop private and old addresses, but members probably share their relays
			p.Addrs = multiaddr.FilterAddrs(own, addrs.IsCircuit)
		}
		r.Found(peer.AddrInfo{ID: p.ID, Addrs: slices.Clone(addrrank.Best(p.Addrs, maxFoundAddrs))})
	}
}

var errNoServer = errors.New("no server has answered")

// askAll calls ask for all servers concurrently. It returns the first server's error unless one call succeeds.
func askAll(ctx context.Context, servers []peer.AddrInfo, ask func(context.Context, peer.AddrInfo) error) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	errs := make([]error, len(servers))
	var calls sync.WaitGroup
	for i, server := range servers {
		calls.Go(func() { errs[i] = ask(ctx, server) })
	}
	calls.Wait()
	if slices.Contains(errs, nil) {
		return nil
	}
	return cmp.Or(append(errs, errNoServer)...)
}

func (r *Rendezvous) servesDHT(id peer.ID) bool {
	supported, _ := r.Host.Peerstore().FirstSupportedProtocol(id, dht.ProtocolDHT) // none if the peer is unknown
	return supported != ""
}

func (r *Rendezvous) endStreams() {
	for _, c := range r.Host.Network().Conns() {
		for _, s := range c.GetStreams() {
			if s.Protocol() == dht.ProtocolDHT {
				_ = s.Reset()
			}
		}
	}
}

// hangUp closes the connections that visits have opened and nothing uses. It is called repeatedly, because a dial can complete after
// its visit, and a use can end. A node that needs a relay keeps the configured servers, which may become its relays.
func (r *Rendezvous) hangUp(needsRelay bool) {
	for _, id := range r.Host.Network().Peers() {
		switch {
		case r.Admits(id), !conns.Origins(r.Host, id).Has(conns.Rendezvous):
		case needsRelay && addrs.Lists(r.Servers, id):
		default:
			conns.HangUp(r.Host, id)
		}
	}
}
