// Package dialback implements the dial-back protocol, with which a node asks a peer to dial its advertised addresses.
//
// AutoNAT v2 tests only the addresses that a host detected itself. This protocol also tests configured addresses, and
// reports why each dial failed. The responder sends two JSON values: a greeting immediately, and then the results. It
// dials only addresses that the requester advertises to every peer anyway, and the IP address that it is connected from, so the
// protocol does not help to reach a third party.
package dialback

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/connmgr"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/nat"
	"github.com/p2pnode/p2pnode/node/internal/p2phost"
)

const (
	maxAddrs       = 8                                          // addresses dialled per request
	maxResponse    = 16 << 10                                   // size of a response
	requestTimeout = 2 * dialTimeout                            // for a whole request
	identifyWait   = requestTimeout - dialTimeout - time.Second // leaves time for the dials and the response

	// A node serves at most maxConcurrent requests per cooldown, and one per peer. Guesses: requests are manual and rare.
	maxConcurrent = 4
	cooldown      = 5 * time.Second
)

// Protocol returns the dial-back protocol id of a network.
func Protocol(network string) protocol.ID {
	return protocol.ID(addrs.ProtocolPrefix + network + "/dialback/1.0.0")
}

// greeting is the first object of a response.
type greeting struct {
	Clock   int64  `json:"clock"`   // the responder's wall clock, in Unix milliseconds
	Status  string `json:"status"`  // its Reachability.Status
	Mapping string `json:"mapping"` // its Reachability.UDPMapping
	Busy    bool   `json:"busy"`    // the request is rate-limited, and no results follow
}

// limiter rate-limits dial-back requests.
type limiter struct {
	refused atomic.Uint64

	mu     sync.Mutex
	active map[peer.ID]bool // at most maxConcurrent
}

// begin takes a slot for p. If it succeeds, the caller must call end. The slot is freed no earlier than cooldown after
// begin.
func (l *limiter) begin(p peer.ID) (end func(), ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.active[p] || len(l.active) >= maxConcurrent {
		l.refused.Add(1)
		return nil, false
	}
	if l.active == nil {
		l.active = map[peer.ID]bool{}
	}
	l.active[p] = true
	began := time.Now()
	return func() {
		time.AfterFunc(cooldown-time.Since(began), func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			delete(l.active, p)
		})
	}, true
}

// Config configures a Service.
type Config struct {
	Network      string                  // the name of the p2pnode network
	Gater        connmgr.ConnectionGater // restricts dial-backs; if nil, they are restricted to safe addresses
	Reachability func() nat.Reachability // returns the host's own reachability, which is sent to requesters
}

// Service sends and serves dial-back requests. It is safe for concurrent use.
type Service struct {
	host    host.Host
	cfg     Config
	limiter limiter
}

// New returns a Service for h. To serve requests, register its Serve method as the handler of Protocol.
func New(h host.Host, cfg Config) *Service { return &Service{host: h, cfg: cfg} }

// Refused returns the number of requests refused by the rate limit.
func (d *Service) Refused() uint64 { return d.limiter.refused.Load() }

// Serve is the stream handler of the protocol. It dials the requesting peer and sends it the results.
func (d *Service) Serve(s network.Stream) {
	requester := s.Conn().RemotePeer()
	end, ok := d.limiter.begin(requester)
	if ok {
		defer end()
	}
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	_ = s.SetDeadline(time.Now().Add(requestTimeout))
	own := d.cfg.Reachability()
	answer := json.NewEncoder(s)
	err := answer.Encode(greeting{Clock: time.Now().UnixMilli(), Status: own.Status, Mapping: own.UDPMapping, Busy: !ok})
	if err == nil && ok {
		remote, gater := s.Conn().RemoteMultiaddr(), d.cfg.Gater
		if gater == nil {
			gater = safeGater{remote: remote}
		}
		d.awaitAddrs(requester)
		dialled := d.AdvertisedBy(requester, remote)
		dialled = append(dialled, maybeForwarded(d.host.Peerstore().Addrs(requester), remote)...)
		target := peer.AddrInfo{ID: requester, Addrs: dialled[:min(len(dialled), maxAddrs)]}
		err = answer.Encode(DialEach(ctx, gater, []peer.AddrInfo{target}))
	}
	if err != nil {
		_ = s.Reset()
		return
	}
	_ = s.Close()
}

// awaitAddrs waits until the peer's addresses are known, for at most identifyWait. On a new connection, a request can arrive before
// the identify protocol has delivered them.
func (d *Service) awaitAddrs(id peer.ID) {
	ctx, cancel := context.WithTimeout(context.Background(), identifyWait)
	defer cancel()
	if len(d.host.Peerstore().Addrs(id)) == 0 {
		<-d.host.Peerstore().AddrStream(ctx, id) // closed when ctx ends
	}
}

// AdvertisedBy returns up to maxAddrs advertised addresses of a peer that are safe to dial. remote is the peer's address on
// an existing connection.
func (d *Service) AdvertisedBy(id peer.ID, remote multiaddr.Multiaddr) []multiaddr.Multiaddr {
	addrs := slices.DeleteFunc(safe(d.host.Peerstore().Addrs(id), remote), addrs.ForBrowsers)
	slices.SortFunc(addrs, multiaddr.Multiaddr.Compare)
	return addrs[:min(len(addrs), maxAddrs)]
}

// maybeForwarded returns the addresses at which a NAT may forward connections to a peer that is connected from remote, and
// advertises no address with that IP address. The first is remote itself. The others have the ports that the peer advertises,
// because a NAT can forward a port and still give outbound connections another one.
func maybeForwarded(advertised []multiaddr.Multiaddr, remote multiaddr.Multiaddr) []multiaddr.Multiaddr {
	if addrs.IsCircuit(remote) || manet.IsIPLoopback(remote) {
		return nil
	}
	var others []multiaddr.Multiaddr
	for _, addr := range advertised {
		if len(addr) == 0 || !addrs.KnownTransport(addr[1:]) {
			continue
		}
		if addr[0].Equal(&remote[0]) {
			return nil
		}
		if outside := slices.Concat(remote[:1], addr[1:]); !outside.Equal(remote) {
			others = append(others, outside)
		}
	}
	return append([]multiaddr.Multiaddr{remote}, multiaddr.Unique(others)...)
}

// safe filters a peer's advertised addresses down to public ones and those on the same IP address as remote. Any other
// address could be on this node's private network or machine, and the peer could use it to scan for open ports.
func safe(advertised []multiaddr.Multiaddr, remote multiaddr.Multiaddr) []multiaddr.Multiaddr {
	return slices.DeleteFunc(slices.Clone(advertised), func(addr multiaddr.Multiaddr) bool {
		own := !addrs.IsCircuit(remote) && len(addr) > 0 && addr[0].Equal(&remote[0])
		return addrs.IsCircuit(addr) || !own && !manet.IsPublicAddr(addr)
	})
}

// safeGater applies safe to resolved addresses. It is needed because a DNS name counts as public until it is resolved.
type safeGater struct {
	p2phost.LoopbackOnly // for the methods that allow everything
	remote               multiaddr.Multiaddr
}

func (s safeGater) InterceptAddrDial(_ peer.ID, addr multiaddr.Multiaddr) bool {
	return len(safe([]multiaddr.Multiaddr{addr}, s.remote)) > 0
}

// Response is a peer's answer to a dial-back request.
type Response struct {
	Clock   *float64 // seconds that this node's wall clock is ahead of the peer's; nil if it did not respond
	Status  string   // the peer's own Reachability.Status
	Mapping string   // the peer's own Reachability.UDPMapping
	Dials   []Dial   // its dials of this node's advertised addresses
	Why     string   // why the response is incomplete
}

var errBusy = errors.New("is rate-limiting dial-back requests")

// Ask asks a connected peer to dial this node back. It retries once if the request is rate-limited.
func (d *Service) Ask(ctx context.Context, id peer.ID) Response {
	var r Response
	err := d.request(ctx, id, &r)
	if errors.Is(err, errBusy) {
		select {
		case <-time.After(cooldown):
		case <-ctx.Done():
		}
		err = d.request(ctx, id, &r)
	}
	if err != nil {
		r.Why = strings.ToValidUTF8(err.Error(), "")
	}
	return r
}

func (d *Service) request(ctx context.Context, id peer.ID, r *Response) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout+time.Second)
	defer cancel()
	s, err := d.host.NewStream(network.WithAllowLimitedConn(ctx, "dialback"), id, Protocol(d.cfg.Network))
	if err != nil {
		return fmt.Errorf("ask %s to dial back: %w", id, err)
	}
	defer s.Reset()
	defer context.AfterFunc(ctx, func() { s.Reset() })()
	began := time.Now()
	_ = s.CloseWrite() // fails if the whole response has already arrived
	answer := json.NewDecoder(io.LimitReader(s, maxResponse))
	var g greeting
	if err := answer.Decode(&g); err != nil {
		return fmt.Errorf("%s did not answer the dial-back request: %w", id, err)
	}
	middle := began.Add(time.Since(began) / 2) // of the round trip
	ahead := middle.Sub(time.UnixMilli(g.Clock)).Seconds()
	r.Clock = &ahead
	r.Status, r.Mapping = g.Status, g.Mapping
	if g.Busy {
		return fmt.Errorf("%s %w: ask again in %s", id, errBusy, cooldown)
	}
	var dials []Dial
	if err := answer.Decode(&dials); err != nil {
		return fmt.Errorf("%s did not report its dial results: %w", id, err)
	}
	r.Dials = append(r.Dials, dials[:min(len(dials), maxAddrs)]...)
	return nil
}

// Peers returns at most the given number of connected peers that support dial-back. Directly connected public peers come
// first, and relayed peers last.
func (d *Service) Peers(most int) []peer.ID {
	type candidate struct {
		id   peer.ID
		rank int
	}
	var all []candidate
	for _, id := range addrs.PeersExceptReaders(d.host) {
		supported, err := d.host.Peerstore().SupportsProtocols(id, Protocol(d.cfg.Network))
		conns := d.host.Network().ConnsToPeer(id)
		if err != nil || len(supported) == 0 || len(conns) == 0 {
			continue
		}
		c := candidate{id: id}
		if addr := addrs.BestConn(conns).RemoteMultiaddr(); addrs.IsCircuit(addr) {
			c.rank = 2
		} else if !manet.IsPublicAddr(addr) {
			c.rank = 1
		}
		all = append(all, c)
	}
	slices.SortFunc(all, func(a, b candidate) int { return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.id, b.id)) })
	ids := make([]peer.ID, min(len(all), most))
	for i := range ids {
		ids[i] = all[i].id
	}
	return ids
}
