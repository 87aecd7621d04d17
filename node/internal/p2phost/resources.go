// This file holds the limits of the resource manager.

package p2phost

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	rcmgr "github.com/libp2p/go-libp2p/p2p/host/resource-manager"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/proto"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/relay"
	"github.com/libp2p/go-libp2p/x/rate"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// RelayCircuits is the number of relayed connections that a relay allows per member. It is higher than libp2p's default
// of 16, because a member whose neighbours are all behind NATs needs one for each.
const RelayCircuits = 64

const (
	// streamsPerPeer is the average number of streams allowed per connection. A neighbour uses about ten.
	streamsPerPeer = 16
	// peerMemory is the memory that libp2p may buffer per peer, in bytes. libp2p's own minimum is 64 MiB.
	peerMemory = 16 << 20
	// siteShare and networkShare are the fractions, in thirds, of the inbound connection limit that one site (an IPv4
	// address or IPv6 /56) and one subnet (an IPv4 /24 or IPv6 /48) may use, in either direction. A subnet may exceed
	// maxPeers, so that trimming still makes room for new peers when all nodes share a subnet. libp2p allows 8 per site, too
	// few for many nodes behind one NAT that share a bootstrap peer.
	siteShare, networkShare = 1, 2
	// newRate is the number of new connections per second, for each third, once the burst is used up (guess). libp2p allows
	// a site a burst of 16 and then one every 5 s, so nodes behind one NAT or relay would wait for minutes.
	newRate = 4
)

// Allowance raises the limits for a protocol of which a peer may have many streams open at once.
type Allowance struct {
	Protocol    protocol.ID
	Connections int // additional inbound connections
}

// Limits with an Allowance. Over TCP, each stream reserves 256 KiB of its peer's memory.
const (
	allowedStreams    = 192 // of the protocol, per peer; leaves 64 of libp2p's 256 inbound streams for other protocols
	allowedPeerMemory = 64 << 20
)

// NewResourceManager returns a resource manager for a host that aims for at most maxPeers connections. Until the connection
// manager trims them, it allows twice as many inbound connections and three times as many in total. A malicious connection
// costs 0.4 MiB (measured with 100). libp2p's default limits instead scale with the machine's memory. Refusals are counted
// in c.
func NewResourceManager(
	maxPeers int, c *Refusals, readers Readers, allowances ...Allowance,
) (network.ResourceManager, error) {
	for _, a := range allowances {
		maxPeers += a.Connections / 2
	}
	inbound, all := rcmgr.LimitVal(max(2*maxPeers, 16)), rcmgr.LimitVal(max(3*maxPeers, 32))
	least := rcmgr.DefaultLimits
	libp2p.SetDefaultServiceLimits(&least)
	streams := func(most rcmgr.LimitVal) rcmgr.ResourceLimits {
		return rcmgr.ResourceLimits{StreamsInbound: most, StreamsOutbound: most, Streams: most}
	}
	// A relayed connection uses two streams. libp2p allows 256 in total, and a relay that runs out cannot renew reservations
	// either.
	relayed := streams(streamsPerPeer * all / 2)
	limits := rcmgr.PartialLimitConfig{
		System: rcmgr.ResourceLimits{
			ConnsInbound: inbound, ConnsOutbound: all, Conns: all, FD: all + 64,
			StreamsInbound: streamsPerPeer * inbound, StreamsOutbound: streamsPerPeer * all, Streams: streamsPerPeer * all,
			Memory: 128<<20 + rcmgr.LimitVal64(maxPeers)<<20,
		},
		Transient:   rcmgr.ResourceLimits{ConnsInbound: inbound, Conns: all}, // connections in their handshake, which may all arrive at once
		PeerDefault: rcmgr.ResourceLimits{Memory: peerMemory},
		Service:     map[string]rcmgr.ResourceLimits{relay.ServiceName: relayed},
		ServicePeer: map[string]rcmgr.ResourceLimits{relay.ServiceName: streams(2 * RelayCircuits)}, // leaves streams for renewing the reservation
		Protocol:    map[protocol.ID]rcmgr.ResourceLimits{proto.ProtoIDv2Hop: relayed, proto.ProtoIDv2Stop: relayed},
	}
	limits.ProtocolPeer = map[protocol.ID]rcmgr.ResourceLimits{}
	for _, a := range allowances {
		limits.PeerDefault.Memory = allowedPeerMemory
		limits.Protocol[a.Protocol], limits.ProtocolPeer[a.Protocol] = streams(streamsPerPeer*inbound/2), streams(allowedStreams)
	}
	stats, err := rcmgr.NewStatsTraceReporter() // exports libp2p's own resource metrics
	if err != nil {
		return nil, fmt.Errorf("resource manager: %w", err)
	}
	private := slices.Concat(manet.Private4, manet.Private6)
	limiter := rcmgr.NewFixedLimiter(limits.Build(least.Scale(0, 0)))
	if readers.Gate != nil {
		limiter = growingLimiter{limiter, readers.Gate.Readers}
	}
	m, err := rcmgr.NewResourceManager(
		limiter, rcmgr.WithMetrics(c), rcmgr.WithTraceReporter(stats),
		shares(int(inbound)), withoutShares(private), rates(int(inbound), private))
	if err != nil {
		return nil, fmt.Errorf("resource manager: %w", err)
	}
	if readers.Gate != nil {
		forReaders, err := readers.newManager(c)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("resource manager: %w", err), m.Close())
		}
		m = &splitResources{m, forReaders, readers}
	}
	return &resources{ResourceManager: m, refused: c}, nil
}

func share(connections, thirds int) int { return (connections*thirds + 2) / 3 }

// shares limits each site and subnet to its share of the given number of connections.
func shares(connections int) rcmgr.Option {
	of := func(thirds, bits int) rcmgr.ConnLimitPerSubnet {
		return rcmgr.ConnLimitPerSubnet{PrefixLength: bits, ConnCount: share(connections, thirds)}
	}
	return rcmgr.WithLimitPerSubnet(
		[]rcmgr.ConnLimitPerSubnet{of(siteShare, 32), of(networkShare, 24)},
		[]rcmgr.ConnLimitPerSubnet{of(siteShare, 56), of(networkShare, 48)})
}

// withoutShares exempts private networks from those limits, because their addresses are trusted.
func withoutShares(networks []*net.IPNet) rcmgr.Option {
	var v4, v6 []rcmgr.NetworkPrefixLimit
	for _, n := range networks {
		limit := rcmgr.NetworkPrefixLimit{Network: netip.MustParsePrefix(n.String()), ConnCount: math.MaxInt}
		if limit.Network.Addr().Is4() {
			v4 = append(v4, limit)
		} else {
			v6 = append(v6, limit)
		}
	}
	return rcmgr.WithNetworkPrefixLimit(v4, v6)
}

// rates limits the connection rate of each site and subnet, with its share as the burst. Private networks are exempt.
func rates(connections int, private []*net.IPNet) rcmgr.Option {
	of := func(thirds, bits int) rate.SubnetLimit {
		return rate.SubnetLimit{PrefixLength: bits, RPS: float64(newRate * thirds), Burst: share(connections, thirds)}
	}
	limiter := &rate.Limiter{SubnetRateLimiter: rate.SubnetLimiter{
		IPv4SubnetLimits: []rate.SubnetLimit{of(siteShare, 32), of(networkShare, 24)},
		IPv6SubnetLimits: []rate.SubnetLimit{of(siteShare, 56), of(networkShare, 48)},
		GracePeriod:      time.Minute,
	}}
	for _, n := range private {
		limiter.NetworkPrefixLimits = append(limiter.NetworkPrefixLimits, rate.PrefixLimit{Prefix: netip.MustParsePrefix(n.String())})
	}
	return rcmgr.WithConnRateLimiters(limiter)
}

// resources counts the connections refused by the per-address limits, which libp2p's manager does not report. It also paces
// inbound handshakes, because each listener calls it before it accepts the next connection.
type resources struct {
	network.ResourceManager
	refused *Refusals
	pacer   pacer
}

func (r *resources) OpenConnection(dir network.Direction, usefd bool, endpoint multiaddr.Multiaddr) (network.ConnManagementScope, error) {
	if dir == network.DirInbound {
		r.refused.Dialled.Store(true)
		r.pacer.await(time.Sleep)
	}
	c, err := r.ResourceManager.OpenConnection(dir, usefd, endpoint)
	switch {
	case errors.Is(err, network.ErrResourceLimitExceeded):
		r.refused.note("this node has too many")
	case err != nil:
		r.refused.Addresses.Add(1)
		ip, _ := addrs.IP(endpoint)
		r.refused.note(fmt.Sprintf("%s or its subnet has too many, or opens them too fast", ip))
	case dir == network.DirInbound:
		c = r.pacer.track(c)
	}
	return c, err
}

// Refusals counts what the resource manager has refused, by limit. It implements rcmgr.MetricsReporter and is safe for
// concurrent use.
type Refusals struct {
	Connections, Addresses, Streams, Peers, Protocols, Services, Memory atomic.Uint64

	// Dialled is set by the first inbound connection, even if it is refused or its handshake fails.
	Dialled atomic.Bool

	MaxPeers int // the setting that the warnings name
	Latest   feature.Recent
}

// note logs why a connection was refused, and keeps that for Report.
func (r *Refusals) note(why string) {
	r.Latest.Note(feature.Warn("connection-limit", fmt.Sprintf("connections are refused with network.max_peers = %d: %s", r.MaxPeers, why),
		"raise network.max_peers; one public address may have two thirds of that number"))
}

// Report warns if a connection was refused lately.
func (r *Refusals) Report(_ context.Context, report *feature.Report) error {
	r.Latest.Report(report, "connections")
	return nil
}

func (r *Refusals) BlockConn(network.Direction, bool)      { r.Connections.Add(1) }
func (r *Refusals) BlockStream(peer.ID, network.Direction) { r.Streams.Add(1) }
func (r *Refusals) BlockPeer(peer.ID)                      { r.Peers.Add(1) }
func (r *Refusals) BlockProtocol(protocol.ID)              { r.Protocols.Add(1) }
func (r *Refusals) BlockProtocolPeer(protocol.ID, peer.ID) { r.Protocols.Add(1) }
func (r *Refusals) BlockService(string)                    { r.Services.Add(1) }
func (r *Refusals) BlockServicePeer(string, peer.ID)       { r.Services.Add(1) }
func (r *Refusals) BlockMemory(int)                        { r.Memory.Add(1) }
func (r *Refusals) AllowConn(network.Direction, bool)      {}
func (r *Refusals) AllowStream(peer.ID, network.Direction) {}
func (r *Refusals) AllowPeer(peer.ID)                      {}
func (r *Refusals) AllowProtocol(protocol.ID)              {}
func (r *Refusals) AllowService(string)                    {}
func (r *Refusals) AllowMemory(int)                        {}
