package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/control"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/net/connmgr"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// peers are how many connections are left when the connection manager has closed the least useful, and above how many it does.
func (c *Config) peers() (low, high int) {
	if c.Membership.Quiet {
		return min(c.Network.LowPeers, quietLowPeers), min(c.Network.MaxPeers, quietMaxPeers)
	}
	return c.Network.LowPeers, c.Network.MaxPeers
}

// makeHost listens on what the configuration names, and on all of it unless listen_strict is off.
func (n *Node) makeHost(key crypto.PrivKey) error {
	listen, err := n.listenable(multiaddrs(n.cfg.Network.Listen))
	if err != nil {
		return err
	}
	connections, err := connmgr.NewConnManager(n.cfg.peers())
	if err != nil {
		return fmt.Errorf("connection manager: %w", err)
	}
	secured, err := transports()
	if err != nil {
		return err
	}
	resources, err := newResources(n.cfg.Network.MaxPeers, &n.refused)
	if err != nil {
		return err
	}
	known, err := newPeerstore()
	if err != nil {
		return err
	}
	if err := fillSegments(connections.Notifee(), known); err != nil {
		return fmt.Errorf("peer store: %w", err)
	}
	options := []libp2p.Option{
		libp2p.Identity(key),
		libp2p.ResourceManager(resources),
		libp2p.Peerstore(known),
		libp2p.ListenAddrs(listen...),
		secured,
		libp2p.ConnectionManager(connections),
		libp2p.UserAgent("p2pnode/" + n.info.Version),
		libp2p.AddrsFactory(n.announced),
		libp2p.SwarmOpts(swarm.WithDialRanker(tcpNearby)),
		// A long outage must not make the swarm refuse the dials that would end it.
		libp2p.UDPBlackHoleSuccessCounter(nil),
		libp2p.IPv6BlackHoleSuccessCounter(nil),
	}
	if n.cfg.Profile == ProfileLocal {
		n.gater = loopbackOnly{}
		options = append(options, libp2p.DisableRelay(),
			libp2p.ForceReachabilityPublic(), libp2p.DisableIdentifyAddressDiscovery()) // nobody needs to find out, every minute
	} else {
		n.reachability = n.newReachability()
		options = append(options, n.reachability.options()...)
	}
	if n.info.ID, err = peer.IDFromPrivateKey(key); err != nil {
		return fmt.Errorf("peer id: %w", err)
	}
	n.twins = replica.NewTwinGater(n.info.ID, n.gater)
	if n.host, err = libp2p.New(append(options, libp2p.ConnectionGater(n.twins))...); err != nil {
		return n.listenError(listen, err)
	}
	bare := n.host
	if n.host, err = n.guard(bare); err != nil {
		return err
	}
	if n.reachability != nil {
		if err := n.reachability.attach(bare); err != nil {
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
	n.listening.Store(&n.info.Listen)
	if err := n.checkListening(listen); err != nil {
		return err
	}
	n.stray = newStrays(n.host, n.cfg.Network.Name, n.log)
	n.host.SetStreamHandler(dialbackProtocol(n.cfg.Network.Name), n.serveDialback)
	return nil
}

// multiaddrs parses addresses that Validate has accepted.
func multiaddrs(addrs []string) []multiaddr.Multiaddr {
	parsed := make([]multiaddr.Multiaddr, len(addrs))
	for i, s := range addrs {
		parsed[i] = multiaddr.StringCast(s)
	}
	return parsed
}

// listenable are the addresses whose ports can be listened on. Any other is an error where the configuration wants all, or when
// none is left.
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

// checkPort listens on a fixed port as an ordinary program would, and lets go again. libp2p itself shares a TCP port that
// another node holds, and the kernel then spreads connections over both.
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

// withPort0 is addr with a free port in place of its own.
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
			return again // taken since it was checked
		}
	}
	return NewError(CodeListenLost, err, fmt.Sprintf("can't listen on %v: %v", listen, err), "choose other addresses with --listen")
}

// checkListening finds the addresses that the host left out without an error.
func (n *Node) checkListening(asked []multiaddr.Multiaddr) error {
	for _, addr := range asked {
		if listens(n.info.Listen, addr) {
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

// listens says whether one of the addresses is addr, any port standing for port 0.
func listens(addrs []multiaddr.Multiaddr, addr multiaddr.Multiaddr) bool {
	for _, have := range addrs {
		if have.Equal(addr) || withPort0(have).Equal(addr) {
			return true
		}
	}
	return false
}

// loopbackOnly keeps a node of profile local on its machine.
type loopbackOnly struct{}

func (loopbackOnly) InterceptPeerDial(peer.ID) bool { return true }
func (loopbackOnly) InterceptAddrDial(_ peer.ID, addr multiaddr.Multiaddr) bool {
	return manet.IsIPLoopback(addr)
}
func (loopbackOnly) InterceptAccept(network.ConnMultiaddrs) bool { return true }
func (loopbackOnly) InterceptSecured(network.Direction, peer.ID, network.ConnMultiaddrs) bool {
	return true
}
func (loopbackOnly) InterceptUpgraded(network.Conn) (bool, control.DisconnectReason) { return true, 0 }

// gossipsub's queues: under load the default of 32 overflows, and repairs make seconds of milliseconds.
const (
	outboundQueue = 1024
	validateQueue = 2048
	rumorOverhead = 4 << 10 // of a pubsub message around an Update

	// seenFor is how long gossipsub knows a message again, some 100 bytes each; what is repeated later is stale to the replica. Its
	// own 2 min would have a flood fill eight times the memory. Neighbours offer messages for 3 heartbeats, 15 s at most.
	seenFor = 15 * time.Second
)

func (n *Node) makePubsub() error {
	ctx, cancel := context.WithCancel(context.Background())
	n.endPubsub = cancel
	n.tracer = newMeshTracer()
	topics := []string{replica.GossipTopic(n.cfg.Network.Name, wire.Members)}
	for _, topic := range n.cfg.Network.Topics {
		topics = append(topics, replica.GossipTopic(n.cfg.Network.Name, topic))
	}
	options := append(scorePeers(topics, n.inspector.Score, &n.ignores),
		pubsub.WithMessageSignaturePolicy(pubsub.StrictSign),
		pubsub.WithGossipSubParams(meshParams(n.cfg.Gossip.MeshSize, n.cfg.Membership.Quiet)),
		pubsub.WithFloodPublish(true), // the first hop reaches every peer on the topic, mesh or not
		pubsub.WithMaxMessageSize(wire.MaxRumor+rumorOverhead),
		pubsub.WithPeerOutboundQueueSize(outboundQueue),
		pubsub.WithValidateQueueSize(validateQueue),
		pubsub.WithSeenMessagesTTL(seenFor),
		pubsub.WithSubscriptionFilter(pubsub.WrapLimitSubscriptionFilter(pubsub.NewAllowlistSubscriptionFilter(topics...), 4*wire.MaxTopics)),
		pubsub.WithRawTracer(n.tracer),
		pubsub.WithAppSpecificRpcInspector(n.inspect),
	)
	var err error
	if n.pubsub, err = pubsub.NewGossipSub(ctx, hostForPubsub{n.host}, options...); err != nil {
		return fmt.Errorf("gossipsub: %w", err)
	}
	return nil
}

// meshParams are gossipsub's parameters for a mesh of size d: it is kept between two less and twice as many.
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
