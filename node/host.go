// This file holds the construction of the libp2p host and gossipsub, and the errors for listen addresses.

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/gologshim"
	"github.com/libp2p/go-libp2p/p2p/net/connmgr"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/dialback"
	"github.com/p2pnode/p2pnode/node/internal/p2phost"
	"github.com/p2pnode/p2pnode/testnet/faultnet"
)

// connLimits returns the low and high watermarks of the connection manager.
func (c *Config) connLimits() (low, high int) {
	if c.Membership.Quiet {
		return min(c.Network.LowPeers, quietLowPeers), min(c.Network.MaxPeers, quietMaxPeers)
	}
	return c.Network.LowPeers, c.Network.MaxPeers
}

// makeHost creates the libp2p host. It must listen on every configured address unless listen_strict is false.
func (n *Node) makeHost(key crypto.PrivKey) error {
	listen, err := n.listenable(addrs.MustParse(n.cfg.Network.Listen))
	if err != nil {
		return err
	}
	connections, err := connmgr.NewConnManager(n.cfg.connLimits())
	if err != nil {
		return fmt.Errorf("connection manager: %w", err)
	}
	self, err := peer.IDFromPrivateKey(key)
	if err != nil {
		return err
	}
	resources, err := p2phost.NewResourceManager(n.cfg.Network.MaxPeers, &n.refused, n.consensusResources(self)...)
	if err != nil {
		return err
	}
	n.paths = p2phost.NewPaths()
	secured, err := n.transports(resources)
	if err != nil {
		return err
	}
	browsers, err := n.browserTransports(listen)
	if err != nil {
		return err
	}
	known, err := p2phost.NewPeerstore()
	if err != nil {
		return err
	}
	if err := p2phost.PreallocateSegments(connections.Notifee(), known); err != nil {
		return fmt.Errorf("peer store: %w", err)
	}
	options := []libp2p.Option{
		libp2p.Identity(key),
		libp2p.ResourceManager(resources),
		libp2p.Peerstore(known),
		libp2p.ListenAddrs(listen...),
		secured,
		browsers,
		libp2p.ConnectionManager(connections),
		libp2p.UserAgent("p2pnode/" + n.info.Version),
		libp2p.AddrsFactory(n.advertisedAddrs),
		libp2p.SwarmOpts(swarm.WithDialRanker(n.paths.RankDials)),
		// Disable black hole detection: after a long outage it would block the dials needed to reconnect.
		libp2p.UDPBlackHoleSuccessCounter(nil),
		libp2p.IPv6BlackHoleSuccessCounter(nil),
	}
	if n.cfg.Profile == ProfileLocal {
		n.gater = p2phost.LoopbackOnly{}
		options = append(options, libp2p.DisableRelay(),
			libp2p.ForceReachabilityPublic(), libp2p.DisableIdentifyAddressDiscovery()) // avoids a reachability check every minute
	} else {
		n.nat = n.newNAT()
		options = append(options, n.nat.Options()...)
	}
	if n.info.ID, err = peer.IDFromPrivateKey(key); err != nil {
		return fmt.Errorf("peer id: %w", err)
	}
	n.identityGater = replica.NewTwinGater(n.info.ID, n.gater)
	if n.host, err = libp2p.New(append(options, libp2p.ConnectionGater(n.identityGater))...); err != nil {
		return n.listenError(listen, err)
	}
	bare := n.host
	if n.host, err = n.guardHost(bare); err != nil {
		return err
	}
	if n.nat != nil {
		if err := n.nat.Attach(bare); err != nil {
			return err
		}
	}
	if n.cfg.Network.RelayService {
		if err := n.serveRelay(); err != nil {
			return err
		}
	}
	n.info.Listen = slices.DeleteFunc(n.host.Network().ListenAddresses(), func(addr multiaddr.Multiaddr) bool {
		return !manet.IsThinWaist(addr) // the relay transport "listens" on /p2p-circuit
	})
	for i, addr := range n.info.Listen {
		n.info.Listen[i] = addrs.Canonical(addr)
	}
	n.listening.Store(&n.info.Listen)
	if err := n.checkListening(listen); err != nil {
		return err
	}
	n.networkFilter = p2phost.NewNetworkFilter(n.host, n.cfg.Network.Name, CodeWrongNetwork, n.log)
	n.dialback = dialback.New(n.host, dialback.Config{Network: n.cfg.Network.Name, Gater: n.gater, Reachability: n.nat.Reachability})
	n.host.SetStreamHandler(dialback.Protocol(n.cfg.Network.Name), n.dialback.Serve)
	return nil
}

// transports returns the transports between nodes. Only in a testnet, whose files mark its nodes' homes, can faults be injected.
func (n *Node) transports(resources network.ResourceManager) (libp2p.Option, error) {
	if n.cfg.Profile == ProfileLocal && n.cfg.DataDir != "" && strings.HasPrefix(n.cfg.Network.Name, "testnet-") {
		if faults := faultnet.Open(n.cfg.DataDir); faults != nil {
			return p2phost.FaultyTransports(faults, resources)
		}
	}
	return n.paths.Transports()
}

// listenable returns the addresses whose ports can be bound. It fails if none can, or if any cannot and listen_strict is
// set.
func (n *Node) listenable(addrs []multiaddr.Multiaddr) ([]multiaddr.Multiaddr, error) {
	var left []multiaddr.Multiaddr
	var first error
	for _, addr := range addrs {
		err := checkPort(addr)
		switch {
		case err == nil:
			left = append(left, addr)
		case n.cfg.Network.ListenStrict:
			return nil, err
		default:
			n.log.Warn(err.Error(), "code", CodeListenLost)
			first = cmp.Or(first, err)
		}
	}
	if len(left) == 0 {
		return nil, first
	}
	return left, nil
}

// checkPort binds a fixed port without SO_REUSEPORT and releases it again. libp2p itself would share a TCP port with another
// node, and the kernel would then distribute connections between the two.
func checkPort(addr multiaddr.Multiaddr) error {
	kind, hostport, err := manet.DialArgs(addr)
	if err != nil {
		return NewError(CodeListenLost, err, fmt.Sprintf("can't listen on %s: %v", addr, err), "use an address such as /ip4/0.0.0.0/tcp/4747")
	}
	if _, port, _ := net.SplitHostPort(hostport); port == "0" {
		return nil
	}
	var closer interface{ Close() error }
	if kind[:3] == "tcp" {
		closer, err = net.Listen(kind, hostport)
	} else {
		closer, err = net.ListenPacket(kind, hostport)
	}
	if err != nil {
		return portError(addr, err)
	}
	return closer.Close()
}

func portError(addr multiaddr.Multiaddr, err error) error {
	_, hostport, _ := manet.DialArgs(addr)
	_, port, _ := net.SplitHostPort(hostport)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return NewError(CodePortInUse, err, fmt.Sprintf("port %s of %s is in use by another process", port, addr),
			fmt.Sprintf("stop that process, or use --listen %s", withPort0(addr)))
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return NewError(CodeListenLost, err, fmt.Sprintf("can't listen on %s: that address is not on this machine", addr), "use /ip4/0.0.0.0/...")
	case errors.Is(err, syscall.EACCES):
		return NewError(CodeListenLost, err, fmt.Sprintf("can't listen on %s: no permission to use port %s", addr, port), "use a port above 1023")
	case errors.Is(err, syscall.EAFNOSUPPORT):
		return NewError(CodeListenLost, err, fmt.Sprintf("can't listen on %s: this machine does not support that address family", addr),
			"choose other addresses with --listen, or set network.listen_strict = false to skip this one")
	default:
		return NewError(CodeListenLost, err, fmt.Sprintf("can't listen on %s: %v", addr, err), "choose another address with --listen")
	}
}

// withPort0 returns addr with its port replaced by 0.
func withPort0(addr multiaddr.Multiaddr) multiaddr.Multiaddr {
	var out multiaddr.Multiaddr
	multiaddr.ForEach(addr, func(c multiaddr.Component) bool {
		switch c.Protocol().Code {
		case multiaddr.P_TCP, multiaddr.P_UDP:
			out = append(out, multiaddr.StringCast("/"+c.Protocol().Name+"/0")...)
		default:
			out = append(out, c)
		}
		return true
	})
	return out
}

func (n *Node) listenError(listen []multiaddr.Multiaddr, err error) error {
	for _, addr := range listen {
		if again := checkPort(addr); again != nil {
			return again // the port was taken after the first check
		}
	}
	return NewError(CodeListenLost, err, fmt.Sprintf("can't listen on %v: %v", listen, err), "choose other addresses with --listen")
}

// checkListening reports the addresses that libp2p skipped without an error.
func (n *Node) checkListening(asked []multiaddr.Multiaddr) error {
	for _, addr := range asked {
		if listens(n.info.Listen, addrs.Canonical(addr)) {
			continue
		}
		err := portError(addr, errors.New("libp2p skipped the address"))
		if n.cfg.Network.ListenStrict {
			return err
		}
		n.log.Warn(err.Error(), "code", CodeListenLost)
	}
	return nil
}

// listens reports whether addrs contains addr, where port 0 in addr matches any port.
func listens(addrs []multiaddr.Multiaddr, addr multiaddr.Multiaddr) bool {
	for _, have := range addrs {
		if have.Equal(addr) || withPort0(have).Equal(addr) {
			return true
		}
	}
	return false
}

// gossipsub queue sizes. The default of 32 overflows under load, and repairing the losses turns milliseconds of latency into
// seconds.
const (
	outboundQueue = 1024
	validateQueue = 2048

	// seenTTL is how long gossipsub remembers a message id, at about 100 bytes each. The replica drops later duplicates as
	// stale. With the default of 2 min, a flood would use eight times the memory. Neighbours gossip a message for 3
	// heartbeats, which is at most 15 s.
	seenTTL = 15 * time.Second
)

func (n *Node) makePubsub(joined []string) error {
	ctx, cancel := context.WithCancel(context.Background())
	n.stopPubsub = cancel
	n.tracer = p2phost.NewMeshTracer()
	topics := []string{replica.GossipTopic(n.cfg.Network.Name, wire.Members)}
	for _, topic := range joined {
		topics = append(topics, replica.GossipTopic(n.cfg.Network.Name, topic))
	}
	h := p2phost.PubsubHost{Host: n.host}
	router := pubsub.DefaultGossipSubRouter(h)
	subscribers := p2phost.NewSubscribers(h, router, n.tracer, n.cfg.Network.Name, n.isGossipTopic)
	connected := func(p peer.ID) bool { return len(n.host.Network().ConnsToPeer(p)) > 0 }
	score := func(p peer.ID) float64 { return n.inspector.Score(p) + subscribers.Score(p) }
	// Without these options pubsub writes to stderr by itself. With them it logs as the rest of go-libp2p does. They come first, because
	// other options copy the logger.
	logging := []pubsub.Option{pubsub.WithLogger(gologshim.Logger("pubsub")), pubsub.WithRPCLogger(gologshim.Logger("pubsub/rpc"))}
	options := append(p2phost.ScorePeers(topics, score, seenTTL, &n.ignoredPeers),
		pubsub.WithMessageSignaturePolicy(pubsub.StrictSign),
		pubsub.WithGossipSubParams(meshParams(n.cfg.Gossip.MeshSize, n.cfg.Membership.Quiet)),
		pubsub.WithFloodPublish(true), // the first hop goes to every peer on the topic, not only the mesh
		pubsub.WithMaxMessageSize(p2phost.MaxRPC),
		pubsub.WithPeerOutboundQueueSize(outboundQueue),
		pubsub.WithValidateQueueSize(validateQueue),
		pubsub.WithSeenMessagesTTL(seenTTL),
		pubsub.WithSubscriptionFilter(p2phost.NewSubscriptionFilter(n.isGossipTopic, connected)),
		pubsub.WithRawTracer(subscribers),
		router.WithDefaultTagTracer(),
		pubsub.WithAppSpecificRpcInspector(func(from peer.ID, rpc *pubsub.RPC) error {
			err := n.inspect(from, rpc)
			if err == nil {
				subscribers.Inspect(from, rpc)
			}
			return err
		}),
	)
	var err error
	if n.pubsub, err = pubsub.NewGossipSubWithRouter(ctx, h, router, append(logging, options...)...); err != nil {
		return fmt.Errorf("gossipsub: %w", err)
	}
	return nil
}

// isGossipTopic reports whether a gossipsub topic carries the rumors of any state topic of this network.
func (n *Node) isGossipTopic(gossip string) bool {
	name := path.Base(path.Dir(gossip))
	return plainName(name, "") && gossip == replica.GossipTopic(n.cfg.Network.Name, name)
}

// meshParams returns the gossipsub parameters for a mesh of target size d, which is kept between d-2 and 2d.
func meshParams(d int, quiet bool) pubsub.GossipSubParams {
	p := pubsub.DefaultGossipSubParams()
	if quiet {
		p.HeartbeatInterval = quietHeartbeat
	}
	p.D, p.Dlo, p.Dhi = d, max(1, d-2), 2*d
	p.Dout = max(0, min(d/2-1, p.Dlo-1))
	p.Dscore = min(p.Dscore, d)
	return p
}

// inspect is called by pubsub for every incoming RPC. It drops this node's own messages: honest peers may echo those from
// before a restart, and gossipsub would penalize them as forgeries.
func (n *Node) inspect(from peer.ID, rpc *pubsub.RPC) error {
	rpc.Publish = slices.DeleteFunc(rpc.Publish, func(m *pubsubpb.Message) bool {
		own := peer.ID(m.GetFrom()) == n.host.ID()
		if own {
			n.tracer.RejectMessage(nil, pubsub.RejectSelfOrigin)
		}
		return own
	})
	return n.inspector.Inspect(from, rpc)
}
