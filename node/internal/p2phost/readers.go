// This file keeps the resources of readers apart from those of members.

package p2phost

import (
	"errors"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	rcmgr "github.com/libp2p/go-libp2p/p2p/host/resource-manager"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/proto"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/relay"
	"github.com/libp2p/go-libp2p/p2p/protocol/holepunch"
	"github.com/libp2p/go-libp2p/p2p/protocol/identify"
	"github.com/libp2p/go-libp2p/p2p/protocol/ping"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

// readerMemory covers the 256 KiB that each stream of a reader reserves over TCP.
const readerMemory = streamsPerPeer * 256 << 10

// Readers describes the readers that a host serves. In the zero value there are none.
type Readers struct {
	Network string
	Gate    interface {
		IsReader(peer.ID) bool
		Readers() int
	}
}

// newManager returns the resource manager of the readers' streams. It blocks every protocol that is not listed here,
// including those that libp2p serves without the gate, such as AutoNAT.
func (r Readers) newManager(c *Refusals) (network.ResourceManager, error) {
	own := protocol.ID(addrs.ProtocolPrefix + r.Network)
	allowed := []protocol.ID{
		own + "/feed/1.0.0", identify.ID, identify.IDPush, ping.ID,
		holepunch.Protocol,                         // rumors need a connection that no relay limits
		proto.ProtoIDv2Hop,                         // the gate lets it reach only members
		own + "/join/1.0.0", own + "/access/1.0.0", // for a peer that is becoming a member
		own + "/secret/1.0.0", // each connection proves the key of its link
		own + "/sync/1.0.0",   // the gate refuses it, with the error code by which a client learns that it has no grant
	}
	limits := rcmgr.PartialLimitConfig{
		PeerDefault:     rcmgr.ResourceLimits{Streams: streamsPerPeer},
		ProtocolDefault: rcmgr.ResourceLimits{Streams: rcmgr.BlockAllLimit},
		Protocol:        map[protocol.ID]rcmgr.ResourceLimits{},
	}
	for _, id := range append(allowed, pubsub.GossipSubDefaultProtocols...) {
		limits.Protocol[id] = rcmgr.ResourceLimits{Streams: rcmgr.Unlimited}
	}
	limiter := rcmgr.NewFixedLimiter(limits.Build(rcmgr.InfiniteLimits))
	return rcmgr.NewResourceManager(limiter, rcmgr.WithMetrics(c), rcmgr.WithMetricsDisabled())
}

// splitResources sends the streams of readers to a manager of their own.
type splitResources struct {
	network.ResourceManager
	forReaders network.ResourceManager
	readers    Readers
}

func (r *splitResources) OpenStream(p peer.ID, dir network.Direction) (network.StreamManagementScope, error) {
	if r.readers.Gate.IsReader(p) {
		return r.forReaders.OpenStream(p, dir)
	}
	return r.ResourceManager.OpenStream(p, dir)
}

func (r *splitResources) Close() error {
	return errors.Join(r.ResourceManager.Close(), r.forReaders.Close())
}

// growingLimiter raises the shared limits by what the present readers and subscribers hold of them: their connections, and the
// streams that they opened before they were known as readers.
type growingLimiter struct {
	rcmgr.Limiter
	readers func() int
}

func (l growingLimiter) GetSystemLimits() rcmgr.Limit {
	return growingLimit{l.Limiter.GetSystemLimits(), l.readers}
}

func (l growingLimiter) GetProtocolLimits(id protocol.ID) rcmgr.Limit {
	return growingLimit{l.Limiter.GetProtocolLimits(id), l.readers}
}

func (l growingLimiter) GetServiceLimits(name string) rcmgr.Limit {
	if name != relay.ServiceName {
		return l.Limiter.GetServiceLimits(name)
	}
	return growingLimit{l.Limiter.GetServiceLimits(name), l.readers}
}

type growingLimit struct {
	base    rcmgr.Limit
	readers func() int
}

func (l growingLimit) streams() int { return l.readers() * streamsPerPeer }

func (l growingLimit) GetConnLimit(d network.Direction) int {
	return l.base.GetConnLimit(d) + l.readers()
}
func (l growingLimit) GetConnTotalLimit() int { return l.base.GetConnTotalLimit() + l.readers() }
func (l growingLimit) GetFDLimit() int        { return l.base.GetFDLimit() + l.readers() }
func (l growingLimit) GetStreamLimit(d network.Direction) int {
	return l.base.GetStreamLimit(d) + l.streams()
}
func (l growingLimit) GetStreamTotalLimit() int { return l.base.GetStreamTotalLimit() + l.streams() }

func (l growingLimit) GetMemoryLimit() int64 {
	return l.base.GetMemoryLimit() + int64(l.readers())*readerMemory
}
