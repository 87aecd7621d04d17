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
)

// This is libp2p's mDNS discovery (github.com/libp2p/specs, discovery/mdns.md) with one difference. go-libp2p asks at least every
// minute, and everybody answers each question to everybody: among 32 idle nodes that was 1.5 to 3 KB/s of each (measured), and
// it grows with the network. Here only those ask who are short of neighbours; all answer.

// browse is zeroconf.Browse.
type browse func(ctx context.Context, service, domain string, entries chan<- *zeroconf.ServiceEntry, opts ...zeroconf.ClientOption) error

// announce is announceMDNS: it answers questions for service with addrs until stop is called.
type announce func(service string, addrs []ma.Multiaddr) (stop func(), err error)

const (
	maxMDNSRetry = 5 * time.Minute
	mdnsLook     = time.Minute // between two looks at this node's addresses, for which the swarm remembers them

	mdnsInterval = time.Hour        // between two chances to ask of a node that has enough neighbours: see mdnsAskers
	mdnsRest     = time.Minute      // the first pause of one that has too few of its own choice; it doubles up to mdnsInterval
	mdnsAskFor   = 10 * time.Second // for such ones: a question is put at once, and again after 4 s

	// mdnsAskers is how many nodes of a network that lacks nothing take such a chance, on average, so that networks which formed
	// apart find each other; fewer where most known peers are on other links. When all of 128 did, each received 52 KB/s of answers
	// (measured).
	mdnsAskers = 4

	// mdnsPatience is how long neighbours must be missing before a node asks that is introduced to some: n that start together
	// and ask at once have n*n answers sent to n nodes.
	mdnsPatience = 15 * time.Second

	mdnsDomain  = "local"
	mdnsPort    = 4001 // the records need one; nobody looks at it
	mdnsAddress = "dnsaddr="
)

// mdnsLoop asks on the local links for others when neighbours are missing, and seldom otherwise, until ctx is done. A wake says that
// a neighbour came or went.
func (d *Discovery) mdnsLoop(ctx context.Context, wake <-chan struct{}) {
	rest := backoff{first: mdnsRest, most: mdnsInterval}
	for ctx.Err() == nil {
		var due bool
		switch d.lacks() {
		case lacksNeighbours:
			if !d.cfg.Introduced || d.lasts(ctx, lacksNeighbours, time.Now().Add(jitter(mdnsPatience)), wake) {
				d.mdnsAsk(ctx, mdnsInterval, wake, func() bool { return d.lacks() == lacksNeighbours })
			}
		case lacksChosen:
			due = d.lasts(ctx, lacksChosen, time.Now().Add(rest.next()), wake)
		default:
			rest.reset()
			due = d.lasts(ctx, lacksNothing, time.Now().Add(jitter(mdnsInterval)), wake) && d.mdnsTurn()
		}
		if due {
			d.mdnsAsk(ctx, mdnsAskFor, wake, func() bool { return true })
		}
	}
}

// mdnsTurn draws whether this node is one of the mdnsAskers: the more others it knows, the likelier it leaves the question to them.
func (d *Discovery) mdnsTurn() bool { return rand.Int64N(d.count.candidates.Load()+1) < mdnsAskers }

// mdnsAnswer answers others' questions with the addresses that this node has at the time, until ctx is done. A machine without a
// usable interface may get one later, so a start that fails is tried again.
func (d *Discovery) mdnsAnswer(ctx context.Context) {
	retry := backoff{first: eagerRetry, most: maxMDNSRetry}
	for ctx.Err() == nil {
		addrs, err := d.mdnsAddrs()
		var stop func()
		if err == nil {
			stop, err = d.announce(MDNSService(d.cfg.Network), addrs)
		}
		if err != nil {
			if retry.now == 0 {
				d.log.Warn("mDNS does not start, trying again", "err", err)
			}
			pause(ctx, retry.next(), nil, 0)
			continue
		}
		retry.reset()
		for now := addrs; ctx.Err() == nil && slices.EqualFunc(now, addrs, ma.Multiaddr.Equal); now, _ = d.mdnsAddrs() {
			pause(ctx, mdnsLook, nil, 0)
		}
		stop()
	}
}

// mdnsAddrs are the addresses of this node, with its id, that others on a link may dial: one at least, in a fixed order.
func (d *Discovery) mdnsAddrs() ([]ma.Multiaddr, error) {
	listening, err := d.host.Network().InterfaceListenAddresses()
	if err != nil {
		return nil, err
	}
	listening = ma.FilterAddrs(listening, manet.IsThinWaist) // relays are of no use on a link, and its packets are small
	if len(listening) == 0 {
		return nil, errors.New("the host listens on no IP address")
	}
	return peer.AddrInfoToP2pAddrs(&peer.AddrInfo{ID: d.host.ID(), Addrs: ma.Unique(listening)})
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
	server, err := zeroconf.RegisterProxy(name, service, mdnsDomain, mdnsPort, name, []string{ip.String()}, texts, nil)
	if err != nil {
		return nil, err
	}
	return server.Shutdown, nil
}

// mdnsName is the name of a node's record, which the specification wants random, of 32 to 63 characters.
func mdnsName() string {
	const letters = "abcdefghijklmnopqrstuvwxyz0123456789"
	name := make([]byte, 40)
	for i := range name {
		name[i] = letters[rand.IntN(len(letters))]
	}
	return string(name)
}

// mdnsAsk asks who else is there, less and less often, and offers whom it hears of: for most, and while wanted says so after each wake.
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
			entries, browsed := make(chan *zeroconf.ServiceEntry), make(chan struct{})
			asking.Go(func() { d.takeEntries(entries, browsed) })
			if err := d.browse(ctx, MDNSService(d.cfg.Network), mdnsDomain, entries); err != nil {
				d.log.Debug("mDNS cannot ask, trying again", "err", err)
			}
			close(browsed)
			pause(ctx, retry.next(), nil, 0)
		}
	})
	for end := time.Now().Add(most); wanted() && pause(ctx, time.Until(end), wake, 0); {
	}
}

// takeEntries offers the peers of entries until zeroconf has browsed: it does not always close the channel, and does not end before
// somebody has taken the last entry, whatever its context says.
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

// announced are the peers that texts of a record name.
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
