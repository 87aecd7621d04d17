package replica

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/connmgr"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/net/conngater"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/probe"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// listenTimes is how often this identity must give a larger proof of life before a node that starts takes itself for the
	// younger of two. Beats of a process that was, still on their way, do not rise so often: the newest is with its neighbours
	// at once.
	listenTimes = 3
	listenQuiet = 2               // intervals in a row without one, and there is no other process: a single beat may be late
	listenMax   = 7 * time.Second // an identity that beats too slowly for that is not listened for
	listenPeers = 8               // asked each time, always the same: others may know newer beats of a process that was
	// listenAnswer is how long their answers are waited for: one that is silent must not use up the time of all.
	listenAnswer = listenMax / (listenTimes + listenQuiet)
)

// listenForTwin finds out whether another process runs with this node's key, once a peer holds it running. The node has not
// published yet, and if there is one, it never does: ErrIdentityConflict. After an ordinary crash it takes two intervals. A node
// that was away for long asks once in any case: hellos say whether peers have forgotten it, and whoever it has synced with may never have
// known it.
func (r *Replica) listenForTwin(ctx context.Context) error {
	var pause time.Duration
	var links []*link
	r.do(ctx, func(t *loop) {
		pause = t.listenPause()
		if pause > 0 || t.isMember(r.self) && t.wasAwayForLong(time.Now()) {
			links = t.randomLinks(listenPeers)
		}
	})
	if len(links) == 0 {
		return nil
	}
	listening, cancel := context.WithTimeout(ctx, listenMax)
	defer cancel()
	next := time.After(pause)
	last := r.askOwnLife(listening, links)
	if pause == 0 {
		return nil
	}
	for rises, quiet := 0, 0; rises < listenTimes; {
		select {
		case <-listening.Done():
			return nil
		case <-next:
		}
		next = time.After(pause)
		if life := r.askOwnLife(listening, links); life.Compare(last) > 0 {
			last = life
			rises++
			quiet = 0
		} else if quiet++; quiet == listenQuiet {
			return nil
		}
	}
	r.counters.one(CountIdentity, "refused")
	r.log.Error("another process uses this identity: this node does not start",
		"generation", last.Generation, "version", last.Version)
	r.callTwin(ctx)
	return fmt.Errorf("%w: it runs elsewhere and beats, at generation %d version %d beat %d",
		ErrIdentityConflict, last.Generation, last.Version, last.Index)
}

// callTwin shows the process that runs with this node's key that there is a copy of it, at the addresses which that has signed.
func (r *Replica) callTwin(ctx context.Context) {
	if _, gated := r.cfg.Gater.(*TwinGater); !gated {
		return
	}
	var signed []multiaddr.Multiaddr
	r.do(ctx, func(t *loop) { signed = t.addrsOf(r.self) })
	ctx, cancel := context.WithTimeout(ctx, r.prober.Timeout)
	defer cancel()
	var calls sync.WaitGroup
	for _, addr := range r.prober.Dialable(r.host.ID(), signed) {
		calls.Go(func() { _ = r.knockAsSelf(ctx, addr) }) // an error: not reached, or refused already
	}
	calls.Wait()
}

// twinCalls has the address of each twin that calls; nil, which never has one, without a TwinGater.
func (r *Replica) twinCalls() <-chan multiaddr.Multiaddr {
	if g, gated := r.cfg.Gater.(*TwinGater); gated {
		return g.calls
	}
	return nil
}

// twinCalled notes that a copy of this node's key was started at from. It is said once: one start is a call at each address.
func (t *loop) twinCalled(from multiaddr.Multiaddr) {
	if !t.me.Published { // it is the copy, and has reached itself at an address that both tell
		return
	}
	if t.me.copiedAt == nil {
		t.r.counters.one(CountIdentity, "copied")
		t.r.log.Error("another process was started with this identity, and has given way", "from", from)
	}
	t.me.copiedAt = from
}

// listenPause is a beat interval of this identity and a little more, as it signed it before; 0 when there is no reason to
// listen, or no time.
func (t *loop) listenPause() time.Duration {
	held, _, ok := t.members().state.Digest(t.r.self)
	if !ok || !t.anySync || held.Status != wire.Running {
		return 0
	}
	pause := held.BeatInterval * 5 / 4
	if (listenTimes+listenQuiet-1)*pause > listenMax { // with one late beat
		return 0
	}
	return pause
}

// randomLinks are n links that speak, or all when there are fewer.
func (t *loop) randomLinks(n int) (links []*link) {
	for len(links) < n {
		l := t.randomLink(func(l *link) bool { return !slices.Contains(links, l) })
		if l == nil {
			break
		}
		links = append(links, l)
	}
	return links
}

// askOwnLife asks peers for a larger proof of life of this identity, and returns the largest seen so far.
func (r *Replica) askOwnLife(ctx context.Context, links []*link) (life liveness.Proof) {
	var want wire.Want
	if r.do(ctx, func(t *loop) {
		held, _, _ := t.members().state.Digest(r.self)
		want = wire.Want{Owner: r.self, Generation: held.Generation, Version: held.Version, Beat: 1}
		if seen := t.me.life; seen.Generation == held.Generation && seen.Version == held.Version {
			want.Beat += seen.Index
		}
	}) != nil {
		return life
	}
	answers, cancel := context.WithTimeout(ctx, listenAnswer)
	defer cancel()
	var asked sync.WaitGroup
	for _, l := range links {
		asked.Go(func() { // who does not answer shows no life
			r.withPeer(answers, l.peer, func(ctx context.Context, s *session) error {
				return s.pull(ctx, wire.Members, []wire.Want{want})
			})
		})
	}
	asked.Wait()
	r.do(ctx, func(t *loop) { life = t.me.life })
	return life
}

// noteOwnLife remembers the largest proof of life of this identity that peers showed before the first publication.
func (t *loop) noteOwnLife(d *gossipstate.Digest, b *wire.Beat) {
	life := liveness.Proof{Generation: d.Generation, Version: d.Version}
	if b != nil && liveness.Proves(d, *b) {
		life.Index = b.Index
	}
	if life.Compare(t.me.life) > 0 {
		t.me.life = life
	}
}

// Identity says how this node stands with its own identity.
type Identity struct {
	Moved     bool // it has met a newer digest of its own that it did not sign, and went above it
	Stopped   bool // it has met a second one, or the answer of an elder process: it writes no more
	Withdrawn int  // shared keys that it withdrew at its start, because peers had forgotten it

	CopiedAt multiaddr.Multiaddr // from where a process with its key called last, which then did not start; nil: none has
}

// Identity says how this node stands with its own identity.
func (r *Replica) Identity(ctx context.Context) (i Identity, err error) {
	err = r.do(ctx, func(t *loop) {
		i = Identity{Moved: t.me.Moved, Stopped: t.me.Conflict, Withdrawn: t.me.withdrew, CopiedAt: t.me.copiedAt}
	})
	return i, err
}

// TwinGater is a connection gater by which a node learns that its key was copied. A node that does not start because its identity
// runs elsewhere connects to that process: only who has the key gets through a handshake under it. The gater notes that and
// refuses the connection, since libp2p would go on to treat the host as a peer of its own, and in the end forget its key.
//
// Make it with NewTwinGater, and give it to the host and to Config.Gater: without it a replica neither calls nor is told. Its
// methods may be called concurrently.
type TwinGater struct {
	connmgr.ConnectionGater
	self  peer.ID
	calls chan multiaddr.Multiaddr // from where; one waits, further ones say nothing new

	mu          sync.Mutex
	expectUntil time.Time // until then, a connection under this identity is taken for a dial of this process itself
	arrived     int       // how many such connections came
}

// NewTwinGater makes the gater of the host self. All else it leaves to next; nil allows everything.
func NewTwinGater(self peer.ID, next connmgr.ConnectionGater) *TwinGater {
	if next == nil {
		next, _ = conngater.NewBasicConnectionGater(nil) // its errors are those of a datastore
	}
	return &TwinGater{ConnectionGater: next, self: self, calls: make(chan multiaddr.Multiaddr, 1)}
}

// InterceptSecured implements connmgr.ConnectionGater.
func (g *TwinGater) InterceptSecured(dir network.Direction, p peer.ID, addrs network.ConnMultiaddrs) bool {
	if dir != network.DirInbound || p != g.self {
		return g.ConnectionGater.InterceptSecured(dir, p, addrs)
	}
	if g.takeOwnDial() {
		return false
	}
	select {
	case g.calls <- addrs.RemoteMultiaddr():
	default:
	}
	return false
}

// expectOwnDial announces a dial of this process to its own identity, which must not be reported as a copy of its key. The returned
// function is called after the dial, and reports whether it has arrived here.
func (g *TwinGater) expectOwnDial() (arrived func() bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.expectUntil = time.Now().Add(2 * ownDialTimeout) // a dial that timed out may still arrive
	before := g.arrived
	return func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.arrived == before {
			return false
		}
		g.expectUntil = time.Time{}
		return true
	}
}

// takeOwnDial reports whether a connection under this identity is expected, and counts it if so.
func (g *TwinGater) takeOwnDial() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !time.Now().Before(g.expectUntil) {
		return false
	}
	g.arrived++
	return true
}

const (
	// ownDials is how many dials in a row must agree on which process answers. A single one can coincide with a dial from the
	// other process, or break before the listener has seen it.
	ownDials       = 3
	ownDialPause   = 100 * time.Millisecond // to twice that, between two of them
	ownDialTimeout = 3 * time.Second        // for one of them. Guess
)

var errInconclusive = errors.New("cannot tell which process answers")

// CheckOwnAddress finds out which process listens at addr, an IP address that is said to belong to this node's identity.
//
// It returns nil if that is this process, for example behind a forwarded port. If another process proves to have this node's key,
// the replica stops writing and the error wraps ErrIdentityConflict. Any other error means that the answer is not known yet. It needs
// a TwinGater in Config.Gater. It may be called before Run, but calls must not overlap.
func (r *Replica) CheckOwnAddress(ctx context.Context, addr multiaddr.Multiaddr) error {
	if local, err := r.host.Network().InterfaceListenAddresses(); err == nil && slices.ContainsFunc(local, addr.Equal) {
		return nil
	}
	gater, gated := r.cfg.Gater.(*TwinGater)
	if _, relayed := probe.RelayOf(addr); !gated || relayed || !gater.InterceptAddrDial(r.host.ID(), addr) {
		return errInconclusive
	}
	here := 0
	for i := range ownDials {
		reached, err := r.dialOwn(ctx, gater, addr, i > 0)
		if err != nil {
			return err
		}
		if reached {
			here++
		}
	}
	switch here {
	case ownDials:
		return nil
	case 0:
		r.cloneFound(ctx, addr)
		return fmt.Errorf("%w: it answers at %s", ErrIdentityConflict, addr)
	}
	return errInconclusive
}

// dialOwn connects to this node's identity at addr, and reports whether the connection arrived at this process. A listener notes such
// a connection in its gater before it closes it. Without an error, the listener has proved that it has the key.
func (r *Replica) dialOwn(ctx context.Context, gater *TwinGater, addr multiaddr.Multiaddr, pause bool) (here bool, err error) {
	if pause {
		select {
		case <-time.After(ownDialPause + rand.N(ownDialPause)):
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
	ctx, cancel := context.WithTimeout(ctx, ownDialTimeout)
	defer cancel()
	arrived := gater.expectOwnDial()
	err = r.knockAsSelf(ctx, addr)
	here = arrived()
	if here {
		return true, nil
	}
	return false, errors.Join(err, ctx.Err())
}

// knockAsSelf connects to this node's identity at addr, and waits until the listener has refused the connection or ctx ends.
func (r *Replica) knockAsSelf(ctx context.Context, addr multiaddr.Multiaddr) error {
	conn, err := r.prober.Connect(ctx, r.host.ID(), addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	_, _ = conn.AcceptStream() // the handshake ends here before it does at the listener
	return nil
}

// cloneFound stops all writes, because another process with this node's key listens at addr.
func (r *Replica) cloneFound(ctx context.Context, addr multiaddr.Multiaddr) {
	r.counters.one(CountIdentity, "stopped")
	r.log.Error("another process uses this identity: this node does not write", "address", addr)
	select { // not do, which would wait for Run to begin
	case r.commands <- func(t *loop) { t.me.Conflict = true }:
	case <-r.idle:
	case <-ctx.Done():
	}
}
