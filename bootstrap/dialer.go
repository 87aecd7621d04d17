package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	ma "github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/discovery/conns"
)

// Config lists the peers that a Dialer keeps connected, and sets its backoff.
type Config struct {
	// Addrs are the bootstrap peers, as returned by Parse or ParseSeeds. Entries for the same peer are merged, and the
	// host's own entry is skipped: see OwnAddrs. The default is none, for the first node of a network.
	//
	// An entry without ID stands for whichever peers answer at its addresses. The Dialer connects to all of them and keeps
	// one connection. Only the host's Connect method can reject such a peer, as that of replica.Gate does.
	Addrs []peer.AddrInfo

	// MinBackoff is the shortest delay between two attempts to reach a peer. The default is 1 s and the range is 10 ms
	// to MaxBackoff. A larger value sends fewer dials to a peer that is down, but reconnects later to one that
	// restarts.
	MinBackoff time.Duration

	// MaxBackoff bounds the delay, which doubles with each failed attempt and each short-lived connection. The default
	// is 30 s and the range is MinBackoff to 1 h. A larger value connects later to a peer that comes up late. While the
	// node has too few neighbours, an unreachable peer is retried after at most 4 s.
	MaxBackoff time.Duration

	// Enough reports whether the node has enough neighbours without further bootstrap peers. If a connection ends while
	// it does, the Dialer backs off: it redials the peer only after a longer delay, or when neighbours are missing.
	// This keeps a large network from reconnecting continually to a bootstrap peer that is at its connection limit.
	// Enough may be called concurrently at any time. If it is nil, there are never enough neighbours.
	Enough func() bool

	// SpareBackoff bounds that longer backoff, which starts at MaxBackoff and doubles with each connection that lasts
	// less than the bound. The default is 10 min and the range is MaxBackoff to 24 h. A larger value reduces the dials
	// to a full bootstrap peer; a smaller one merges networks sooner when they have no other peer in common.
	SpareBackoff time.Duration

	// Paused reports whether the node needs no bootstrap peer at all, so that none is dialled. It may be called concurrently
	// at any time. If it is nil, the Dialer never pauses.
	Paused func() bool

	// Foreign returns a message that names the peer and explains why this node cannot use it although it is reachable,
	// for example because it belongs to another network. Such a peer does not count as connected. The result is "" if
	// the peer is usable or that is not known yet. Foreign may be called concurrently at any time. If it is nil, all
	// peers are usable.
	Foreign func(peer.ID) string

	// Reason is what the connections are for. The default is conns.Bootstrap.
	Reason conns.Reason

	// AttemptTimeout bounds one attempt to reach a peer at all of its addresses, including DNS lookups, which get half
	// of the time. The default is 15 s and the range is 1 s to 5 min. The transports allow 5 s per address and the
	// swarm delays slower addresses, so a value below 7 s hides the transports' errors, as does one below 14 s while no
	// DNS server responds.
	AttemptTimeout time.Duration

	// Resolver resolves dnsaddr and dns names. If it is nil, go-libp2p's resolver is used, which queries the system's
	// DNS server.
	Resolver network.MultiaddrDNSResolver

	// Logger receives messages that an operator may act on. If it is nil, nothing is logged.
	Logger *slog.Logger
}

// DefaultConfig returns a Config with every field at its default.
func DefaultConfig() Config {
	return Config{
		Reason:         conns.Bootstrap,
		MinBackoff:     time.Second,
		MaxBackoff:     30 * time.Second,
		SpareBackoff:   10 * time.Minute,
		AttemptTimeout: 15 * time.Second,
	}
}

// Validate reports every field that is out of range.
func (c Config) Validate() error {
	var faults []error
	check := func(field string, value, least, most time.Duration) {
		if value < least || value > most {
			faults = append(faults, fmt.Errorf("bootstrap: %s %v is out of range %v to %v", field, value, least, most))
		}
	}
	check("MaxBackoff", c.MaxBackoff, 10*time.Millisecond, time.Hour)
	check("MinBackoff", c.MinBackoff, 10*time.Millisecond, c.MaxBackoff)
	check("SpareBackoff", c.SpareBackoff, c.MaxBackoff, 24*time.Hour)
	check("AttemptTimeout", c.AttemptTimeout, time.Second, 5*time.Minute)
	for _, info := range c.Addrs {
		if err := info.ID.Validate(); err != nil && len(info.Addrs) == 0 {
			faults = append(faults, fmt.Errorf("bootstrap: Addrs: %w", err))
		}
	}
	return errors.Join(faults...)
}

const (
	// maxResolved bounds the addresses taken from one name; a bootstrap peer has only a few. dnsaddrDepth bounds the
	// nesting of dnsaddr records, and is the same as the swarm's limit.
	maxResolved  = 16
	dnsaddrDepth = 4

	// maxNameAddrs bounds the addresses taken from a name without a peer ID, which may list every node of a service (guess).
	maxNameAddrs = 256
)

// Dialer resolves the bootstrap peers, has package conns keep each connected, and explains the failures. Its methods are safe for concurrent use.
//
// The host must be built with libp2p.UDPBlackHoleSuccessCounter(nil) and libp2p.IPv6BlackHoleSuccessCounter(nil). With
// black hole detection on, the swarm blocks most dials to public addresses after a hundred failures, so the node would
// stay disconnected after a long outage has ended.
type Dialer struct {
	host    host.Host
	cfg     Config
	log     *slog.Logger
	targets []*target
	own     peer.AddrInfo // the entry with the host's id, if there is one
	dials   [results]atomic.Uint64
}

// target is one bootstrap peer, or a name that may lead to several.
type target struct {
	info  peer.AddrInfo
	name  *name        // nil if info has an ID
	claim *conns.Claim // holds peer while Run is running

	mu       sync.Mutex
	peer     peer.ID // info.ID, or the peer that currently stands for the name; "" before one is found
	status   conns.Status
	lost     time.Time         // when it became disconnected
	failures map[string]string // the reason for each multiaddr, with /p2p/
	warned   [results]bool     // the causes that were logged since the last connection
}

func (t *target) peerID() peer.ID {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.peer
}

// New returns a Dialer for h, which does nothing until Run is called. It fails if cfg.Validate does.
func New(h host.Host, cfg Config) (*Dialer, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if cfg.Resolver == nil {
		cfg.Resolver = systemResolver()
	}
	if cfg.Foreign == nil {
		cfg.Foreign = func(peer.ID) string { return "" }
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	d := &Dialer{host: h, cfg: cfg, log: cfg.Logger}
	for _, info := range merge(cfg.Addrs) {
		if info.ID == h.ID() {
			d.log.Info("bootstrap address skipped: it has this node's own peer id", "addrs", info.Addrs)
			d.own = info
			continue
		}
		t := &target{info: info, peer: info.ID, claim: conns.NewClaim(h, cfg.Reason), lost: time.Now()}
		if info.ID == "" {
			t.name = newName()
		}
		d.targets = append(d.targets, t)
	}
	return d, nil
}

// OwnAddrs returns the bootstrap addresses that carry the host's own peer ID, with names resolved and without /p2p/.
// The Dialer never dials them, although a duplicate of this identity may listen there. complete is false if a name
// could not be resolved.
//
// If there are entries without ID, OwnAddrs waits until Run has tried them, and includes the addresses at which the host's
// ID has answered. complete is then false, because Run may find more.
func (d *Dialer) OwnAddrs(ctx context.Context) (addrs []ma.Multiaddr, complete bool) {
	ctx, cancel := context.WithTimeout(ctx, d.cfg.AttemptTimeout)
	defer cancel()
	all := resolve(ctx, d.cfg.Resolver, d.own)
	addrs, complete = all.dialable(), !slices.ContainsFunc(all, func(r resolution) bool { return r.err != nil })
	for _, t := range d.targets {
		if t.name != nil {
			addrs, complete = append(addrs, t.ownAddrs(ctx)...), false
		}
	}
	return addrs, complete
}

// Run keeps all bootstrap peers connected until ctx is done. It dials them immediately, and returns nil after all of its goroutines
// have ended. Call it only once.
func (d *Dialer) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, t := range d.targets {
		want := conns.Want{
			Delays: conns.Delays{Min: d.cfg.MinBackoff, Max: d.cfg.MaxBackoff, Spare: d.cfg.SpareBackoff},
			Enough: d.cfg.Enough, Paused: d.cfg.Paused,
			Attempt: func(ctx context.Context) bool { return d.attempt(ctx, t) },
			Report:  func(s conns.Status) { d.setStatus(t, s) },
		}
		if t.name == nil {
			t.claim.Hold(t.info.ID)
		} else {
			want.Refresh = func(ctx context.Context) { d.rescan(ctx, t) }
		}
		wg.Go(func() { t.claim.Keep(ctx, want) })
	}
	<-ctx.Done()
	return nil
}

func (d *Dialer) setStatus(t *target, s conns.Status) {
	t.mu.Lock()
	lost := t.status.Connected && !s.Connected
	t.status = s
	if s.Connected {
		t.failures = nil
		clear(t.warned[:])
	}
	if lost && d.cfg.Foreign(t.peer) == "" { // otherwise it never counted as connected
		t.lost = time.Now()
	}
	t.mu.Unlock()
	switch {
	case s.Connected:
		d.log.Info("bootstrap peer connected", "peer", t.peerID())
	case lost:
		d.log.Info("bootstrap peer lost", "peer", t.peerID())
	}
}

func (d *Dialer) attemptContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(network.WithAllowLimitedConn(ctx, "bootstrap"), d.cfg.AttemptTimeout)
}

// attempt dials all addresses of t once, and reports whether t is connected.
func (d *Dialer) attempt(ctx context.Context, t *target) bool {
	dialCtx, cancel := d.attemptContext(ctx)
	defer cancel()
	var err *DialError
	if t.name == nil {
		err = dial(dialCtx, d.host, d.cfg.Reason, d.cfg.Resolver, t.info)
	} else if connected, failed := d.scan(dialCtx, t); connected || failed != nil {
		err = failed
	} else {
		return false // the name leads only to this host
	}
	if ctx.Err() != nil {
		return false
	}
	if err == nil {
		d.dials[resultOK].Add(1)
		return true
	}
	t.mu.Lock()
	news := !t.warned[err.worst] // the texts vary, and so may the cause from one attempt to the next
	t.failures, t.warned[err.worst] = err.Failures, true
	t.mu.Unlock()
	d.dials[err.worst].Add(1)
	level := slog.LevelDebug
	if news {
		level = slog.LevelWarn
	}
	d.log.Log(ctx, level, "bootstrap peer can't be reached, trying again", "peer", t.peerID(), "failures", err.Failures)
	return false
}

// State is a snapshot of the connections to the bootstrap peers.
type State struct {
	Wanted    int               // number of bootstrap peers, excluding this node; an address without ID counts as one
	Connected int               // how many of them are connected
	Spared    int               // how many are in backoff because the node has enough neighbours
	Foreign   string            // why a reachable peer is unusable, from Config.Foreign; "" if all are usable
	Failures  map[string]string // for each given multiaddr of a peer that is not connected: why the last attempt failed, or why the peer is unusable
	Retry     time.Time         // time of the next attempt; zero if all peers are connected or being dialled
	Alone     time.Time         // since when no peer has been connected, at the earliest since New; zero if one is connected or there are none
}

// State returns the current state of the bootstrap peers.
func (d *Dialer) State() State {
	s := State{Failures: make(map[string]string)}
	for _, t := range d.targets {
		t.mu.Lock()
		if t.name != nil && t.name.first {
			t.mu.Unlock()
			continue
		}
		s.Wanted++
		var why string
		if t.peer != "" {
			why = d.cfg.Foreign(t.peer)
		}
		if t.status.Connected && why == "" {
			s.Connected++
		}
		if t.status.Spared {
			s.Spared++
		}
		if t.lost.After(s.Alone) {
			s.Alone = t.lost // the last one to disconnect
		}
		maps.Copy(s.Failures, t.failures)
		if why != "" {
			s.Foreign = why
			for _, addr := range t.info.Addrs {
				s.Failures[withPeer(addr, t.info.ID)] = why
			}
		}
		if retry := t.status.Retry; !retry.IsZero() && (s.Retry.IsZero() || retry.Before(s.Retry)) {
			s.Retry = retry
		}
		t.mu.Unlock()
	}
	if s.Connected > 0 {
		s.Alone = time.Time{}
	}
	return s
}

// Counters counts the attempts to reach bootstrap peers, by result. If several addresses fail, the most informative
// failure is counted.
type Counters struct {
	OK         uint64
	Refused    uint64 // the host refused the connection
	Timeout    uint64 // there was no response
	IDMismatch uint64 // a different peer answered
	Security   uint64 // the security handshake failed
	DNS        uint64 // a name could not be resolved
	Other      uint64
}

// Counters returns the counts since New.
func (d *Dialer) Counters() Counters {
	return Counters{
		OK:         d.dials[resultOK].Load(),
		Refused:    d.dials[resultRefused].Load(),
		Timeout:    d.dials[resultTimeout].Load(),
		IDMismatch: d.dials[resultIDMismatch].Load(),
		Security:   d.dials[resultSecurity].Load(),
		DNS:        d.dials[resultDNS].Load(),
		Other:      d.dials[resultOther].Load(),
	}
}
