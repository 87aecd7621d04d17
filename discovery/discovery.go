package discovery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/host/eventbus"
)

// maxOffers is how many found peers may wait for the connector: as many as one lookup finds.
const maxOffers = 256

// Discovery finds the nodes of one network for a host, and keeps connections to some of them. Its methods are safe for
// concurrent use.
type Discovery struct {
	host     host.Host
	cfg      Config
	log      *slog.Logger
	offers   chan peer.AddrInfo
	statuses chan status
	count    counts
	browse   browse
	announce announce
	dht      atomic.Pointer[kademlia] // nil unless running

	reannounce, requery chan struct{} // tell the two sides of mDNS that the interfaces have changed

	connector  atomic.Pointer[connector] // nil before Run
	remembered atomic.Pointer[[]Remembered]
}

// New returns a Discovery for h, which does nothing until Run is called. It fails if cfg.Validate does.
func New(h host.Host, cfg Config) (*Discovery, error) {
	if h == nil {
		return nil, errors.New("the libp2p host is nil")
	}
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	return &Discovery{
		host: h, cfg: cfg, log: cfg.Logger, offers: make(chan peer.AddrInfo, maxOffers), statuses: make(chan status, maxOffers),
		browse: browseMDNS, announce: announceMDNS, reannounce: make(chan struct{}, 1), requery: make(chan struct{}, 1),
	}, nil
}

// Run joins the network's DHT, finds and dials other nodes, and exchanges peers with them until ctx is done. It returns
// nil after all of its goroutines have ended, and leaves the connections open. An error means that it could not start.
//
// Call Run only once, and early: peers that connected before it are advertised to others only after they sign a new
// record.
func (d *Discovery) Run(ctx context.Context) error { return d.run(ctx, func() {}) }

// run implements Run. It calls started once it serves its protocols.
func (d *Discovery) run(ctx context.Context, started func()) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	k, err := newKademlia(frameHost{d.host, &d.count.droppedFrame}, d.cfg)
	if err != nil {
		return err
	}
	d.dht.Store(k)
	defer d.dht.Store(nil)

	var wg sync.WaitGroup
	advertise, lookup, local := make(chan struct{}, 1), make(chan struct{}, 1), make(chan struct{}, 1)
	wg.Go(func() { d.advertiseLoop(ctx, k, advertise) })
	wg.Go(func() { d.lookupLoop(ctx, k, lookup) })
	if d.cfg.MDNS {
		_, state := multicastInterfaces()
		wg.Go(func() { d.followInterfaces(ctx, state) })
		wg.Go(func() { d.mdnsAnswer(ctx) })
		wg.Go(func() { d.mdnsLoop(ctx, local) })
	}
	err = d.runConnector(ctx, started, advertise, lookup, local)
	stop() // stop the other goroutines too if the connector failed to start
	wg.Wait()
	if err := k.close(); err != nil {
		d.log.Warn("the DHT did not stop cleanly", "err", err)
	}
	return err
}

// runConnector maintains the neighbours until ctx is done, and signals wakes when they change.
func (d *Discovery) runConnector(ctx context.Context, started func(), wakes ...chan struct{}) error {
	sub, err := d.host.EventBus().Subscribe(
		[]any{
			new(event.EvtPeerIdentificationCompleted), new(event.EvtPeerProtocolsUpdated), new(event.EvtPeerConnectednessChanged),
			new(event.EvtLocalAddressesUpdated),
		},
		eventbus.Name("discovery"), eventbus.BufSize(256))
	if err != nil {
		return fmt.Errorf("discovery: subscribe to connections: %w", err)
	}
	defer sub.Close()
	c := newConnector(d)
	d.connector.Store(c)
	d.host.SetStreamHandler(PeersProtocol(d.cfg.Network), c.accept)
	defer d.host.RemoveStreamHandler(PeersProtocol(d.cfg.Network))
	started()
	c.run(ctx, sub.Out(), wakes...)
	return nil
}

// Add offers a peer that was found by other means. It is dialled when neighbours are missing. Add never blocks: if the
// queue is full, the peer is dropped and counted.
func (d *Discovery) Add(info peer.AddrInfo) {
	select {
	case d.offers <- info:
	default:
		d.count.droppedQueue.Add(1)
	}
}

// status is an argument of SetDeparted.
type status struct {
	id       peer.ID
	departed bool
}

// SetDeparted reports that a peer has said goodbye, or that it is running again. Departed peers share one dial per Config.MendInterval,
// until they connect. SetDeparted blocks while its queue is full, at most until ctx is done.
func (d *Discovery) SetDeparted(ctx context.Context, id peer.ID, departed bool) {
	select {
	case d.statuses <- status{id, departed}:
	case <-ctx.Done():
	}
}

// offer is like Add, but blocks while the queue is full.
func (d *Discovery) offer(ctx context.Context, info peer.AddrInfo) {
	select {
	case d.offers <- info:
	case <-ctx.Done():
	}
}

// Counters holds the event counts of a Discovery since New, and its current gauges.
type Counters struct {
	Advertisements    uint64
	AdvertiseFailures uint64
	Lookups           uint64
	LookupFailures    uint64 // lookups that timed out; their partial results are used
	Found             uint64 // peers offered with a dialable address, including repeats

	DialsOK      uint64
	DialsRefused uint64
	DialsTimeout uint64
	DialsOther   uint64

	Exchanges          uint64 // completed peer exchanges that this node opened
	ExchangesFailed    uint64 // those that ended without a complete response
	ExchangesMalformed uint64 // those whose response violated the protocol
	RecordsTaken       uint64 // signed peer records received in exchanges
	Served             uint64 // exchange requests answered
	ServeRefused       uint64 // requests rejected by a limit of this node
	ServeFailed        uint64 // requests that were aborted or violated the protocol

	Spared uint64 // connections closed because they were unused
	LetGo  uint64 // peers disconnected after a peer exchange because this host was full

	Dropped Dropped

	LastAdvertise time.Time // zero if there was none
	Neighbours    int       // connected peers of this network
	Chosen        int       // the neighbours that this node chose itself
	View          int       // peers in the view
	Candidates    int       // known peers, including connected ones
	RoutingTable  int       // peers in the DHT routing table; 0 when not running
}

// Dropped counts the peer information that this node rejected or evicted, by reason.
type Dropped struct {
	Queue   uint64 // peers passed to Add while the queue was full
	Address uint64 // peers and records without an address that this node may dial
	Record  uint64 // records of connected peers that are too long to forward
	Room    uint64 // candidates evicted in favour of more useful ones
	Pushes  uint64 // pushes in a round that had too many
	Frame   uint64 // DHT messages that were too long
}

// counts holds the atomic values behind Counters.
type counts struct {
	advertisements, advertiseFailures, lookups, lookupFailures, found atomic.Uint64
	dialsOK, dialsRefused, dialsTimeout, dialsOther                   atomic.Uint64

	exchanges, exchangesFailed, exchangesMalformed, recordsTaken atomic.Uint64
	served, serveRefused, serveFailed, closedIdle, shed          atomic.Uint64

	droppedQueue, droppedAddress, droppedRecord, evicted, droppedPushes, droppedFrame atomic.Uint64

	lastAdvertise                        atomic.Pointer[time.Time]
	neighbours, candidates, chosen, view atomic.Int64
}

// Counters returns the current counts.
func (d *Discovery) Counters() Counters {
	n := &d.count
	c := Counters{
		Advertisements:    n.advertisements.Load(),
		AdvertiseFailures: n.advertiseFailures.Load(),
		Lookups:           n.lookups.Load(),
		LookupFailures:    n.lookupFailures.Load(),
		Found:             n.found.Load(),
		DialsOK:           n.dialsOK.Load(),
		DialsRefused:      n.dialsRefused.Load(),
		DialsTimeout:      n.dialsTimeout.Load(),
		DialsOther:        n.dialsOther.Load(),

		Exchanges:          n.exchanges.Load(),
		ExchangesFailed:    n.exchangesFailed.Load(),
		ExchangesMalformed: n.exchangesMalformed.Load(),
		RecordsTaken:       n.recordsTaken.Load(),
		Served:             n.served.Load(),
		ServeRefused:       n.serveRefused.Load(),
		ServeFailed:        n.serveFailed.Load(),

		Spared: n.closedIdle.Load(),
		LetGo:  n.shed.Load(),

		Dropped: Dropped{
			Queue:   n.droppedQueue.Load(),
			Address: n.droppedAddress.Load(),
			Record:  n.droppedRecord.Load(),
			Room:    n.evicted.Load(),
			Pushes:  n.droppedPushes.Load(),
			Frame:   n.droppedFrame.Load(),
		},

		Neighbours: int(n.neighbours.Load()),
		Chosen:     int(n.chosen.Load()),
		View:       int(n.view.Load()),
		Candidates: int(n.candidates.Load()),
	}
	if at := n.lastAdvertise.Load(); at != nil {
		c.LastAdvertise = *at
	}
	if k := d.dht.Load(); k != nil {
		c.RoutingTable = k.size()
	}
	return c
}
