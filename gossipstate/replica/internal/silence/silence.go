// Package silence replaces connections whose path has failed. Their transports would keep them for 30 s or more, and libp2p dials no
// peer to which it has a connection.
//
// A connection is closed only on two pieces of evidence together: it has brought no answer, and meanwhile the same peer has answered
// on another connection. The cause does not matter, and neither a slow link nor a peer that has stopped meets both conditions.
//
// An answer is an acknowledgement of the transport, so a large transfer or a busy peer does not look silent. Where the transport
// shows none, as through a relay, the caller names the peers that it misses, and the answer is that to a ping.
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

	"github.com/p2pnode/p2pnode/gossipstate/internal/wait"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/probe"
)

// All are guesses.
const (
	// A peer that answers nowhere is tried again after a delay that doubles between these bounds.
	retryMin, retryMax = time.Second, 4 * time.Second
	// These bound the attempts for all peers together. The burst covers a path that all connections share.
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
	// Silent is called with a connection that has stopped getting acknowledgements, before each attempt to replace it.
	Silent func(network.Conn)
	Log    *slog.Logger
}

// Monitor watches the connections of one host. Its methods are safe for concurrent use.
type Monitor struct {
	cfg    Config
	due    chan struct{}
	missed chan peer.ID
	ended  chan *watched // after each attempt
	reader ackReader

	// Only Run uses these.
	conns    map[network.Conn]*watched
	attempts *rate.Limiter
}

// watched is the state of one connection.
type watched struct {
	conn network.Conn
	progress

	trying  bool // an attempt is running
	tried   time.Time
	backoff time.Duration
}

// New returns a Monitor, which does nothing before Run.
func New(cfg Config) *Monitor {
	return &Monitor{
		cfg: cfg, due: make(chan struct{}, 1), missed: make(chan peer.ID, maxMissed), ended: make(chan *watched),
		conns: map[network.Conn]*watched{}, attempts: rate.NewLimiter(attemptRate, attemptBurst),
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
	for {
		var silent []*watched
		select {
		case <-ctx.Done():
			return
		case w := <-m.ended:
			w.trying, w.tried, w.backoff = false, time.Now(), min(max(2*w.backoff, retryMin), retryMax)
		case <-m.due:
			silent = m.sample()
		case p := <-m.missed:
			silent = m.unobserved(p)
		}
		for _, w := range silent {
			if !m.mayTry(w) {
				continue
			}
			w.trying = true
			a := attempt{Monitor: m, conn: w.conn, acks: w.acks}
			running.Go(func() {
				a.run(ctx)
				select {
				case m.ended <- w:
				case <-ctx.Done():
				}
			})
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
			w = &watched{conn: c}
			m.conns[c] = w
		}
		if w.isSilent(m.reader.read(c)) {
			silent = append(silent, w)
		} else if w.acks.known {
			w.backoff = 0
		}
	}
	return silent
}

// unobserved returns the connections to p whose transport shows no acknowledgements.
func (m *Monitor) unobserved(p peer.ID) (all []*watched) {
	for _, c := range m.cfg.Prober.Host.Network().ConnsToPeer(p) {
		if w := m.conns[c]; w != nil && !w.acks.known {
			all = append(all, w)
		}
	}
	return all
}

func (m *Monitor) mayTry(w *watched) bool {
	if w.trying {
		return false
	}
	isNew := func(c network.Conn) bool { return c.Stat().Opened.After(w.tried) }
	conns := m.cfg.Prober.Host.Network().ConnsToPeer(w.conn.RemotePeer())
	if time.Since(w.tried) < w.backoff && !slices.ContainsFunc(conns, isNew) {
		return false
	}
	return m.attempts.Allow()
}

// staysOnMachine reports whether c has the same IP address at both ends, and so has no path that could fail.
func staysOnMachine(c network.Conn) bool {
	local, remote := c.LocalMultiaddr(), c.RemoteMultiaddr()
	return len(local) > 0 && len(remote) > 0 && local[0].Equal(&remote[0]) && !probe.IsRelayed(remote)
}
