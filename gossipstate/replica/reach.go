package replica

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/record"
	"github.com/libp2p/go-libp2p/core/transport"
	"github.com/libp2p/go-libp2p/p2p/protocol/ping"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

const (
	maxDialAddrs = 8                     // addresses of one member that are dialled
	refusedGrace = 20 * time.Millisecond // for another path, beside twice what the refusal took (guess)
)

// dial finds out what became of a member; false when too many are dialled already: then q is not told. port is where the member is
// known to listen, nil when that is not known.
func (t *loop) dial(q liveness.Inquiry, port multiaddr.Multiaddr, now time.Time) bool {
	proof, _ := t.live.Proof(q.Owner)
	q.Generation = proof.Generation
	begin, ok := t.dials.Ask(q, now)
	if !begin {
		return ok
	}
	p, signed := PeerOf(q.Owner), t.addrsOf(q.Owner)
	return t.tasks.spawn(func(ctx context.Context) {
		answer := t.r.reach(ctx, p, t.r.dialable(p, signed), port)
		t.r.do(ctx, func(t *loop) {
			t.r.counters.one(CountProbe, dialLabels[answer])
			t.dials.Ended(q.Owner, answer, time.Now())
		})
	})
}

var dialLabels = map[liveness.Answer]string{
	liveness.Reached: "reached", liveness.PortRefused: "port_refused", liveness.Unreachable: "unreachable",
}

// addrsOf are the addresses that owner has signed; nil when it has told none.
func (t *loop) addrsOf(owner gossipstate.ID) []multiaddr.Multiaddr {
	described := t.describedAs(owner, keyAddrs)
	if described == nil {
		return nil
	}
	_, untyped, err := record.ConsumeEnvelope(described, peer.PeerRecordEnvelopeDomain)
	if err != nil {
		return nil
	}
	if rec, ok := untyped.(*peer.PeerRecord); ok && rec.PeerID == PeerOf(owner) {
		return rec.Addrs
	}
	return nil
}

// attempt is how one path to a peer ended.
type attempt struct {
	tells bool  // that its port refuses says something
	err   error // nil: the peer answered under its key
}

// reach tries every one of addrs, past the swarm: that may think that it is still connected, or back off. A connection that
// there is, is pinged, in the place of handshakes with its host. PortRefused: nothing listens any more where p did, which a
// broken QUIC connection cannot tell; that is port, or when it is nil every address of p: see telling.
func (r *Replica) reach(ctx context.Context, p peer.ID, addrs []multiaddr.Multiaddr, port multiaddr.Multiaddr) liveness.Answer {
	ctx, cancel := context.WithTimeout(ctx, r.dialTimeout)
	if port != nil && !slices.ContainsFunc(addrs, port.Equal) {
		addrs = append(addrs, port)
	}
	results := make(chan attempt, len(addrs)+1)
	var attempts sync.WaitGroup
	defer attempts.Wait()
	defer cancel()
	open, tell := len(addrs), telling(addrs, port)
	conns, pingFailed := r.host.Network().ConnsToPeer(p), make(chan struct{})
	for _, addr := range addrs {
		attempts.Go(func() {
			a := attempt{tells: slices.ContainsFunc(tell, addr.Equal)}
			if pingGoesTo(conns, addr) {
				a.err = r.yieldToPing(ctx, addr, a.tells, pingFailed)
			}
			if a.err == nil {
				a.err = r.handshake(ctx, p, addr)
			}
			// Of a process that is being killed the port may be closed last: it takes the connection, and then resets it.
			if a.tells && a.err != nil && !errors.Is(a.err, syscall.ECONNREFUSED) && r.refuses(ctx, addr) {
				a.err = syscall.ECONNREFUSED
			}
			results <- a
		})
	}
	if len(conns) > 0 {
		open++
		attempts.Go(func() {
			err := r.ping(ctx, p)
			if err != nil {
				close(pingFailed)
			}
			results <- attempt{err: err}
		})
	}
	return judgeAttempts(ctx, results, open, len(tell))
}

// pingGoesTo says whether a ping on conns goes to the host of addr. Of several connections it may take that of a process that was.
func pingGoesTo(conns []network.Conn, addr multiaddr.Multiaddr) bool {
	return len(conns) == 1 && hostOf(conns[0].RemoteMultiaddr()) == hostOf(addr)
}

// yieldToPing holds a handshake at addr back until a ping has failed; an error is what became of the attempt instead. Most who are
// looked after are late because they have too much to do, and handshakes make that worse: on an overloaded machine they were a third
// of all work (measured). Whether the port refuses, if that tells, a knock shows as well.
func (r *Replica) yieldToPing(ctx context.Context, addr multiaddr.Multiaddr, tells bool, pingFailed <-chan struct{}) error {
	if tells && r.refuses(ctx, addr) {
		return syscall.ECONNREFUSED
	}
	select {
	case <-pingFailed:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// telling are those of addrs at which a refusal says that nothing listens any more: port, when it is known. Otherwise it takes one
// from every host that the addresses name: an address of the peer's private network, or of its container bridge, may be this
// node's own or a neighbour's here, and that refuses whatever becomes of the peer.
func telling(addrs []multiaddr.Multiaddr, port multiaddr.Multiaddr) []multiaddr.Multiaddr {
	if port != nil {
		return []multiaddr.Multiaddr{port}
	}
	var tell []multiaddr.Multiaddr
	refusing, hosts := map[string]bool{}, map[string]bool{}
	for _, addr := range addrs {
		hosts[hostOf(addr)] = true
		if isTCP(addr) {
			tell = append(tell, addr)
			refusing[hostOf(addr)] = true
		}
	}
	if len(refusing) < len(hosts) {
		return nil // one that cannot refuse may be where it is
	}
	return tell
}

// judgeAttempts draws the answer from open attempts, of which tells would tell by a refusal, all of them together.
func judgeAttempts(ctx context.Context, results <-chan attempt, open, tells int) liveness.Answer {
	begun := time.Now()
	verdict := liveness.Unreachable
	var grace <-chan time.Time
	for refused := tells > 0; open > 0; open-- {
		select {
		case a := <-results:
			if a.err == nil {
				return liveness.Reached
			}
			if a.tells {
				tells--
				refused = refused && errors.Is(a.err, syscall.ECONNREFUSED)
			}
			if refused && tells == 0 && grace == nil {
				verdict = liveness.PortRefused
				grace = time.After(2*time.Since(begun) + refusedGrace)
			}
		case <-grace:
			return verdict
		case <-ctx.Done():
			return verdict
		}
	}
	return verdict
}

// isTCP says whether the peer at addr listens by TCP itself, not only its relay.
func isTCP(addr multiaddr.Multiaddr) bool {
	_, err := addr.ValueForProtocol(multiaddr.P_TCP)
	_, relayed := relayOf(addr)
	return err == nil && !relayed
}

// relayOf is the relay that addr leads through, if it does; "" when it does not name it.
func relayOf(addr multiaddr.Multiaddr) (relay peer.ID, relayed bool) {
	before, after := multiaddr.SplitFunc(addr, func(c multiaddr.Component) bool { return c.Protocol().Code == multiaddr.P_CIRCUIT })
	_, relay = peer.SplitAddr(before)
	return relay, after != nil
}

// hostOf is the first component of addr: an IP address or a name.
func hostOf(addr multiaddr.Multiaddr) string {
	host, _ := multiaddr.SplitFirst(addr)
	return host.String()
}

// dialable are those of signed, and of what the host knows besides, that lead to p directly, or through a relay that this host is
// connected to, and that its gater allows: at most maxDialAddrs, and of one host one by TCP and one by UDP. Whoever signs addresses
// chooses whom others dial.
//
// None of them is this host's own: a peer that listens on the same port tells its loopback address too, and that leads from here
// to this host.
func (r *Replica) dialable(p peer.ID, signed []multiaddr.Multiaddr) []multiaddr.Multiaddr {
	own, err := r.host.Network().InterfaceListenAddresses()
	if err != nil {
		own = nil // then no refusal tells of such a peer, and its silence has to
	}
	var fit []multiaddr.Multiaddr
	type port struct {
		host string
		tcp  bool
	}
	taken := map[port]bool{}
	for _, addr := range append(slices.Clone(signed), r.host.Peerstore().Addrs(p)...) {
		addr, id := peer.SplitAddr(addr)
		if addr == nil || id != "" && id != p || len(fit) == maxDialAddrs {
			continue
		}
		if relay, relayed := relayOf(addr); relayed && r.host.Network().Connectedness(relay) != network.Connected {
			continue // it would tie this node to a relay of a stranger's choice
		}
		if slices.ContainsFunc(own, addr.Equal) {
			continue
		}
		if r.cfg.Gater != nil && !(r.cfg.Gater.InterceptPeerDial(p) && r.cfg.Gater.InterceptAddrDial(p, addr)) {
			continue
		}
		if at := (port{hostOf(addr), isTCP(addr)}); !taken[at] {
			taken[at] = true
			fit = append(fit, addr)
		}
	}
	return fit
}

var errNoTransport = errors.New("no transport for the address")

// handshake connects to p at addr and closes the connection.
func (r *Replica) handshake(ctx context.Context, p peer.ID, addr multiaddr.Multiaddr) error {
	conn, err := r.connect(ctx, p, addr)
	if err != nil {
		return err
	}
	_ = conn.Close() // it has answered
	return nil
}

// connect makes a connection to p at addr of which the swarm learns nothing.
func (r *Replica) connect(ctx context.Context, p peer.ID, addr multiaddr.Multiaddr) (transport.CapableConn, error) {
	swarm, ok := r.host.Network().(interface {
		TransportForDialing(multiaddr.Multiaddr) transport.Transport
	})
	if !ok {
		return nil, errNoTransport
	}
	by := swarm.TransportForDialing(addr)
	if by == nil || !by.CanDial(addr) {
		return nil, errNoTransport
	}
	return by.Dial(ctx, addr, p)
}

// ping has p answer on the connection that there is.
func (r *Replica) ping(ctx context.Context, p peer.ID) error {
	ctx, cancel := context.WithCancel(network.WithNoDial(ctx, "liveness"))
	results := ping.Ping(ctx, r.host, p)
	result, ok := <-results
	cancel()
	for range results { // until its goroutine has ended
	}
	if !ok {
		return ctx.Err()
	}
	return result.Error
}
