// Package boundary keeps unknown peers on the Internet out of a network that has no authority and has not been opened to them.
//
// Invariant: a stream gets a protocol only if its peer is known, or if that protocol only tests this node's addresses. A peer is
// known if this node has dialled it, if it has connected from the local network or through a relay, or if it is a member.
//
// Other connections are not refused during the handshake. Dial-backs come from new peer IDs, a new member may connect before its
// description has arrived, and a joiner needs an error code to say what is wrong.
package boundary

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/connmgr"
	"github.com/libp2p/go-libp2p/core/control"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/p2p/protocol/autonatv2"
	"github.com/libp2p/go-libp2p/p2p/protocol/identify"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/cache"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// Cures is the advice for a peer that is refused.
const Cures = "make the network private with --private, and join with 'p2pnode access invite'; " +
	"or run a member with --open, which lets anyone on the Internet read and write all keys"

const (
	// grace is how long an unknown peer stays connected. Guess: enough for a dial-back, and less than the wait for a first sync.
	grace = 3 * time.Second
	// pollEvery is how often the members are searched for such a peer meanwhile. Guess.
	pollEvery = 200 * time.Millisecond
	// maxKnown bounds the known peers. The least recently used is dropped.
	maxKnown = 2 * wire.MaxOwners
)

var errUnknown = errors.New("the peer is at a public address, and is not a member")

// Boundary decides which peers a host serves. It is safe for concurrent use. A nil Boundary serves all.
type Boundary struct {
	isLocal func(netip.Addr) bool
	known   cache.LRU[peer.ID, struct{}]
	network atomic.Pointer[network.Network]
	refused feature.Recent
	closed  chan struct{}
}

// New returns a Boundary. isLocal reports whether a public IP address belongs to the local network.
func New(isLocal func(netip.Addr) bool, log *slog.Logger) *Boundary {
	return &Boundary{
		isLocal: isLocal, known: cache.New[peer.ID, struct{}](maxKnown), refused: feature.Recent{Log: log}, closed: make(chan struct{}),
	}
}

// Close ends all waits. Call it once.
func (b *Boundary) Close() {
	if b != nil {
		close(b.closed)
	}
}

// poll calls done until it returns true, for about the given time at most.
func (b *Boundary) poll(most time.Duration, done func() bool) {
	for end := time.Now().Add(most); !done() && time.Now().Before(end); {
		select {
		case <-time.After(pollEvery):
		case <-b.closed:
			return
		}
	}
}

// Know admits peers from any address.
func (b *Boundary) Know(peers ...peer.ID) {
	for _, p := range peers {
		if b != nil {
			b.known.Add(p, struct{}{})
		}
	}
}

// Attach starts to close the connections of unknown peers. isMember may block until its context ends.
func (b *Boundary) Attach(n network.Network, isMember func(context.Context, peer.ID) bool) {
	if b == nil {
		return
	}
	b.network.Store(&n)
	connected := func(_ network.Network, c network.Conn) {
		if !b.known.Contains(c.RemotePeer()) {
			go b.decide(c, isMember)
		}
	}
	n.Notify(&network.NotifyBundle{ConnectedF: connected})
	for _, c := range n.Conns() {
		connected(n, c)
	}
}

// decide closes c unless its peer turns out to be a member.
func (b *Boundary) decide(c network.Conn, isMember func(context.Context, peer.ID) bool) {
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	p := c.RemotePeer()
	b.poll(grace, func() bool {
		if isMember(ctx, p) {
			b.Know(p)
		}
		return b.known.Contains(p) || c.IsClosed()
	})
	if !b.known.Contains(p) {
		_ = c.CloseWithError(network.ConnGated) // the connection is closed even if the transport reports an error
	}
}

// Report warns if a peer was refused lately.
func (b *Boundary) Report(_ context.Context, r *feature.Report) error {
	if b != nil {
		b.refused.Report(r, "newcomers")
	}
	return nil
}

// Gater returns next, extended to recognize the peers that need not be members.
func (b *Boundary) Gater(next connmgr.ConnectionGater) connmgr.ConnectionGater {
	if b == nil {
		return next
	}
	return gater{next, b}
}

type gater struct {
	connmgr.ConnectionGater
	*Boundary
}

func (g gater) InterceptUpgraded(c network.Conn) (bool, control.DisconnectReason) {
	if !g.comesFromInternet(c) {
		g.Know(c.RemotePeer())
	}
	return g.ConnectionGater.InterceptUpgraded(c)
}

func (b *Boundary) comesFromInternet(c network.Conn) bool {
	from := c.RemoteMultiaddr()
	if c.Stat().Direction == network.DirOutbound || addrs.IsCircuit(from) || !manet.IsPublicAddr(from) {
		return false
	}
	ip, _ := addrs.IP(from)
	return !b.isLocal(ip)
}

// Resources returns next, extended to keep the invariant. Every protocol passes the resource manager, also those of libp2p itself.
func (b *Boundary) Resources(next network.ResourceManager) network.ResourceManager {
	if b == nil {
		return next
	}
	return resources{next, b}
}

type resources struct {
	network.ResourceManager
	boundary *Boundary
}

func (r resources) OpenStream(p peer.ID, dir network.Direction) (network.StreamManagementScope, error) {
	scope, err := r.ResourceManager.OpenStream(p, dir)
	if _, known := r.boundary.known.Get(p); known || err != nil {
		return scope, err
	}
	return undecidedStream{scope, r.boundary, p, dir == network.DirInbound}, nil
}

// undecidedStream is the scope of a stream whose peer was unknown when it was opened.
type undecidedStream struct {
	network.StreamManagementScope
	boundary *Boundary
	peer     peer.ID
	inbound  bool
}

// SetProtocol waits for the decision on the peer.
func (s undecidedStream) SetProtocol(id protocol.ID) error {
	if s.inbound && (id == identify.ID || id == autonatv2.DialBackProtocol) {
		return s.StreamManagementScope.SetProtocol(id)
	}
	b, from := s.boundary, netip.Addr{}
	b.poll(2*grace, func() bool {
		n := b.network.Load()
		if n == nil {
			return b.known.Contains(s.peer)
		}
		conns := (*n).ConnsToPeer(s.peer)
		if len(conns) > 0 {
			from, _ = addrs.IP(conns[0].RemoteMultiaddr())
		}
		return b.known.Contains(s.peer) || len(conns) == 0
	})
	if b.known.Contains(s.peer) {
		return s.StreamManagementScope.SetProtocol(id)
	}
	if triesToJoin := s.inbound && strings.HasPrefix(string(id), addrs.ProtocolPrefix); triesToJoin {
		b.refused.Note(feature.Warn("newcomer-refused",
			fmt.Sprintf("refused the unknown peer %s at the public address %s, because the network has no authority", s.peer, from), Cures))
	}
	return errUnknown
}
