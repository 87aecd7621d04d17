package discovery

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/zeroconf/v2"
	ma "github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/discovery/addrrank"
)

// This is libp2p's mDNS discovery (github.com/libp2p/specs, discovery/mdns.md) with one difference. go-libp2p queries
// at least every minute, and every node multicasts an answer to each query. Among 32 idle nodes that cost each 1.5 to 3
// KB/s (measured), and the cost grows with the network. Here all nodes answer, but mostly those that are short of
// neighbours query.

// browse is browseMDNS.
type browse func(ctx context.Context, service, domain string, entries chan<- *zeroconf.ServiceEntry, opts ...zeroconf.ClientOption) error

// announce is the type of announceMDNS, which answers mDNS queries for service with addrs until stop is called.
type announce func(service string, addrs []ma.Multiaddr) (stop func(), err error)

const (
	maxMDNSRetry  = 5 * time.Minute
	mdnsAddrCheck = time.Minute // between checks of this node's addresses while its interfaces do not change

	// mdnsAddrsPerPacket is how many addresses fit into an answer of one Ethernet frame. Bridges beyond that are left out.
	mdnsAddrsPerPacket = 8

	mdnsInterval = time.Hour        // between chances to query for a node that has enough neighbours: see mdnsAskers
	mdnsBackoff  = time.Minute      // initial backoff with too few chosen neighbours; doubles up to mdnsInterval
	mdnsAskFor   = 10 * time.Second // how long such nodes browse: one query immediately, and another after 4 s

	// mdnsAskers is the average number of nodes that take that chance in a network without a shortage, so that
	// separately formed networks find each other. It is lower if most known peers are on other links. When all of 128
	// nodes queried, each received 52 KB/s of answers (measured).
	mdnsAskers = 4

	// mdnsDelay is how long neighbours must be missing before a node with Config.Introduced queries. If n nodes start
	// together and query immediately, n*n answers are sent to n nodes.
	mdnsDelay = 15 * time.Second

	mdnsDomain  = "local"
	mdnsPort    = 4001 // the records need a port, but it is never used
	mdnsAddress = "dnsaddr="
)

// mdnsLoop queries the local links when neighbours are missing, and rarely otherwise, until ctx is done. wake signals
// that a neighbour connected or disconnected.
func (d *Discovery) mdnsLoop(ctx context.Context, wake <-chan struct{}) {
	slow := backoff{first: mdnsBackoff, most: mdnsInterval}
	for ctx.Err() == nil {
		var due bool
		switch d.shortage() {
		case shortOfNeighbours:
			if !d.cfg.Introduced || d.lasts(ctx, shortOfNeighbours, time.Now().Add(jitter(mdnsDelay)), wake) {
				d.mdnsAsk(ctx, mdnsInterval, wake, func() bool { return d.shortage() == shortOfNeighbours })
			}
		case shortOfChosen:
			due = d.lasts(ctx, shortOfChosen, time.Now().Add(slow.next()), wake)
		default:
			slow.reset()
			due = d.lasts(ctx, noShortage, time.Now().Add(jitter(mdnsInterval)), wake) && d.mdnsShouldAsk()
		}
		if due {
			d.mdnsAsk(ctx, mdnsAskFor, wake, func() bool { return true })
		}
	}
}

// mdnsShouldAsk draws whether this node is one of the mdnsAskers. The more peers it knows, the less likely that is.
func (d *Discovery) mdnsShouldAsk() bool {
	return rand.Int64N(d.count.candidates.Load()+1) < mdnsAskers
}

// mdnsAnswer answers mDNS queries with this node's current addresses until ctx is done. It retries if it cannot start,
// because a machine without a usable interface may get one later.
func (d *Discovery) mdnsAnswer(ctx context.Context) {
	retry := backoff{first: eagerRetry, most: maxMDNSRetry}
	for ctx.Err() == nil {
		addrs, err := d.mdnsAddrs()
		var stop func()
		if err == nil {
			stop, err = d.announce(mdnsService(d.cfg.Network), addrs)
		}
		if err != nil {
			if retry.now == 0 {
				d.log.Warn("mDNS failed to start, retrying", "err", err)
			}
			sleep(ctx, retry.next(), d.reannounce, 0)
			continue
		}
		retry.reset()
		for now := addrs; ctx.Err() == nil && slices.EqualFunc(now, addrs, ma.Multiaddr.Equal); now, _ = d.mdnsAddrs() {
			if sleep(ctx, mdnsAddrCheck, d.reannounce, 0) {
				break
			}
		}
		stop()
	}
}

// mdnsAddrs returns the addresses, with this node's ID, that peers on the local network can dial. It returns at least
// one, in a fixed order.
func (d *Discovery) mdnsAddrs() ([]ma.Multiaddr, error) {
	listening := ma.FilterAddrs(d.host.Network().ListenAddresses(), manet.IsThinWaist) // relayed addresses are useless locally, and mDNS packets are small
	if len(listening) == 0 {
		return nil, errors.New("the host listens on no IP address")
	}
	listening, err := manet.ResolveUnspecifiedAddresses(listening, nil) // the swarm's own list may be a minute old
	if err != nil {
		return nil, err
	}
	if forNodes := ma.FilterAddrs(listening, func(a ma.Multiaddr) bool { return addrrank.BrowserTransport(a) == "" }); len(forNodes) > 0 {
		listening = forNodes
	}
	return peer.AddrInfoToP2pAddrs(&peer.AddrInfo{ID: d.host.ID(), Addrs: addrrank.Trim(ma.Unique(listening), mdnsAddrsPerPacket)})
}

func announceMDNS(service string, addrs []ma.Multiaddr) (stop func(), err error) {
	ip, err := manet.ToIP(addrs[0])
	if err != nil {
		return nil, err
	}
	texts := make([]string, len(addrs))
	for i, addr := range addrs {
		texts[i] = mdnsAddress + addr.String()
	}
	name := mdnsName()
	interfaces, _ := multicastInterfaces()
	server, err := zeroconf.RegisterProxy(name, service, mdnsDomain, mdnsPort, name, []string{ip.String()}, texts, interfaces)
	if err != nil {
		return nil, err
	}
	return server.Shutdown, nil
}

func browseMDNS(ctx context.Context, service, domain string, entries chan<- *zeroconf.ServiceEntry, opts ...zeroconf.ClientOption) error {
	interfaces, _ := multicastInterfaces()
	return zeroconf.Browse(ctx, service, domain, entries, append(opts, zeroconf.SelectIfaces(interfaces))...)
}

// mdnsName returns a name for this node's mDNS record. The specification requires a random name of 32 to 63 characters.
func mdnsName() string {
	const letters = "abcdefghijklmnopqrstuvwxyz0123456789"
	name := make([]byte, 40)
	for i := range name {
		name[i] = letters[rand.IntN(len(letters))]
	}
	return string(name)
}

// mdnsAsk queries with backoff and offers the peers that answer. It stops after most, or when wanted returns false
// after a wake.
func (d *Discovery) mdnsAsk(ctx context.Context, most time.Duration, wake <-chan struct{}, wanted func() bool) {
	if !wanted() {
		return
	}
	ctx, enough := context.WithCancel(ctx)
	var asking sync.WaitGroup
	defer asking.Wait()
	defer enough()
	asking.Go(func() {
		retry := backoff{first: eagerRetry, most: maxMDNSRetry}
		for ctx.Err() == nil {
			if !d.mdnsBrowse(ctx) {
				sleep(ctx, retry.next(), d.requery, 0)
			}
		}
	})
	for end := time.Now().Add(most); wanted() && sleep(ctx, time.Until(end), wake, 0); {
	}
}

// mdnsBrowse queries until ctx is done, browsing fails or the interfaces change. It reports whether they have changed.
func (d *Discovery) mdnsBrowse(ctx context.Context) (changed bool) {
	select {
	case <-d.requery: // from before this query
	default:
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	entries, browsed := make(chan *zeroconf.ServiceEntry), make(chan struct{})
	running.Go(func() { d.takeEntries(entries, browsed) })
	running.Go(func() {
		defer close(browsed)
		if err := d.browse(ctx, mdnsService(d.cfg.Network), mdnsDomain, entries); err != nil {
			d.log.Debug("mDNS query failed, retrying", "err", err)
		}
	})
	select {
	case <-d.requery:
		return true
	case <-browsed:
		return false
	}
}

// takeEntries offers the peers in entries until browsing has ended. zeroconf does not always close the channel, and
// does not return until its last entry is received, even if its context is done.
func (d *Discovery) takeEntries(entries <-chan *zeroconf.ServiceEntry, browsed <-chan struct{}) {
	for {
		select {
		case entry, more := <-entries:
			if !more {
				return
			}
			for _, info := range announced(entry.Text) {
				if info.ID != d.host.ID() {
					d.Add(info)
				}
			}
		case <-browsed:
			return
		}
	}
}

// announced returns the peers listed in the TXT strings of an mDNS record.
func announced(texts []string) []peer.AddrInfo {
	var addrs []ma.Multiaddr
	for _, text := range texts {
		if text, ok := strings.CutPrefix(text, mdnsAddress); ok {
			if addr, err := ma.NewMultiaddr(text); err == nil {
				addrs = append(addrs, addr)
			}
		}
	}
	infos, err := peer.AddrInfosFromP2pAddrs(addrs...)
	if err != nil {
		return nil
	}
	return infos
}
