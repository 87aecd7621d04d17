// Package silence replaces connections whose path has failed. Their transports would keep them for 30 s or more, and libp2p dials no
// peer to which it has a connection.
//
// A connection is closed only on two pieces of evidence together: it has brought no answer, and meanwhile the same peer has answered
// on another connection. The cause does not matter, and neither a slow link nor a peer that has stopped meets both conditions.
//
// Two tests run independently. In the fast one, an answer is an acknowledgement of the transport, so a large transfer or a busy peer
// does not look silent. But a relay shows none, a proxy sends them for a peer that it has lost, and small packets may pass where
// large ones do not. So the caller also names the peers that it misses, and then the answer is that to a ping.
package silence

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/probe"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

// All are guesses.
const (
	// A peer that answers nowhere is tried again after a delay that doubles between these bounds.
	retryMin, retryMax = time.Second, 4 * time.Second
	// These bound the attempts of each test, for all peers together. The burst covers a path that all connections share.
	attemptRate, attemptBurst = 2, 32
	maxMissed                 = 64 // peers that wait for the next check
)

// Config connects a Monitor to its replica. The functions may be called concurrently.
type Config struct {
	Prober *probe.Prober
	// Conns returns the connections that may be closed.
	Conns func() []network.Conn
	// IsNode reports whether p may be dialled although it has opened the connection.
	IsNode func(p peer.ID) bool
	// Silent is called with a connection before it is replaced. It may be nil.
	Silent func(network.Conn)
	Log    *slog.Logger
}

// Monitor watches the connections of one host. Its methods are safe for concurrent use.
type Monitor struct {
	cfg    Config
	due    chan struct{}
	missed chan peer.ID
	ended  chan *test // after each attempt
	reader ackReader

	// Only Run uses these.
	conns                     map[network.Conn]*watched
	ackAttempts, pingAttempts *rate.Limiter
}

// watched is the state of one connection.
type watched struct {
	progress
	silent         bool // at the latest check
	byAcks, byPing test
}

// test is the state of one of the two tests of a connection.
type test struct {
	conn     network.Conn
	attempts *rate.Limiter
	trying   bool // an attempt is running
	tried    time.Time
	backoff  time.Duration
}

// New returns a Monitor, which does nothing before Run.
func New(cfg Config) *Monitor {
	return &Monitor{
		cfg: cfg, due: make(chan struct{}, 1), missed: make(chan peer.ID, maxMissed), ended: make(chan *test),
		conns:       map[network.Conn]*watched{},
		ackAttempts: rate.NewLimiter(attemptRate, attemptBurst), pingAttempts: rate.NewLimiter(attemptRate, attemptBurst),
	}
}

// Check makes the Monitor look at all connections. Call it at intervals of a second or more. The Monitor has no timer of its own,
// which would wake an idle process.
func (m *Monitor) Check() { wait.Signal(m.due) }

// Missed reports that an expected message of p has not come.
func (m *Monitor) Missed(p peer.ID) {
	select {
	case m.missed <- p:
	default: // the caller will miss p again
	}
}

// Run replaces silent connections until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	defer m.reader.close()
	var running sync.WaitGroup
	defer running.Wait()
	try := func(t *test, byPing bool) {
		if !m.mayTry(t) {
			return
		}
		t.trying = true
		a := attempt{Monitor: m, conn: t.conn, acks: m.reader.read(t.conn), byPing: byPing}
		running.Go(func() {
			a.run(ctx)
			select {
			case m.ended <- t:
			case <-ctx.Done():
			}
		})
	}
	for {
		select {
		case <-ctx.Done():
			return
		case t := <-m.ended:
			t.trying, t.tried, t.backoff = false, time.Now(), min(max(2*t.backoff, retryMin), retryMax)
		case <-m.due:
			for _, w := range m.sample() {
				try(&w.byAcks, false)
			}
		case p := <-m.missed:
			for _, c := range m.cfg.Prober.Host.Network().ConnsToPeer(p) {
				if w := m.conns[c]; w != nil && !w.silent {
					try(&w.byPing, true)
				}
			}
		}
	}
}

// sample reads the acknowledgements of all connections, and returns those that have become or stayed silent.
func (m *Monitor) sample() (silent []*watched) {
	maps.DeleteFunc(m.conns, func(c network.Conn, _ *watched) bool { return c.IsClosed() })
	for _, c := range m.cfg.Conns() {
		if staysOnMachine(c) {
			continue
		}
		w := m.conns[c]
		if w == nil {
			w = &watched{byAcks: test{conn: c, attempts: m.ackAttempts}, byPing: test{conn: c, attempts: m.pingAttempts}}
			m.conns[c] = w
		}
		if w.silent = w.isSilent(m.reader.read(c)); w.silent {
			silent = append(silent, w)
		} else {
			w.byAcks.backoff = 0
		}
	}
	return silent
}

func (m *Monitor) mayTry(t *test) bool {
	if t.trying {
		return false
	}
	isNew := func(c network.Conn) bool { return c.Stat().Opened.After(t.tried) }
	conns := m.cfg.Prober.Host.Network().ConnsToPeer(t.conn.RemotePeer())
	if time.Since(t.tried) < t.backoff && !slices.ContainsFunc(conns, isNew) {
		return false
	}
	return t.attempts.Allow()
}

// staysOnMachine reports whether c has the same IP address at both ends, and so has no path that could fail.
func staysOnMachine(c network.Conn) bool {
	local, remote := c.LocalMultiaddr(), c.RemoteMultiaddr()
	return len(local) > 0 && len(remote) > 0 && local[0].Equal(&remote[0]) && !probe.IsRelayed(remote)
}
