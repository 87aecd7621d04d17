// This file chooses relays and keeps reservations at them. libp2p's AutoRelay does not serve: it uses only the public
// addresses that a relay advertises, and does not report why it has no reservation.

package nat

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/proto"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

// The times are guesses.
const (
	relaysWanted = 2 // reservations of one kind, so that one relay may fail
	relayTag     = "autorelay"

	relayBackoffMin = time.Second // doubles with each failed request
	relayBackoffMax = 30 * time.Second
	relaySearch     = time.Minute // between searches while nothing happens
	searchBurst     = 8           // further searches are a second apart

	// RelaySettleTime is how long a host may need to find a relay, including one retry of a relay that refused it.
	RelaySettleTime = 40 * time.Second
)

// relayKind orders relays by preference. Each kind has its own reservations, so that a worse relay displaces no better one.
type relayKind int

const (
	staticRelay   relayKind = iota
	publicMember            // a member with a public address
	privateMember           // a member that only its own network reaches
	limitedMember           // a connected member without the tag relay, which limits connections
	foreignRelay            // any other connected relay; it limits connections, and gossipsub does not use limited ones
)

// Relay is the result of the latest request to a relay.
type Relay struct {
	peer.AddrInfo
	Circuits []multiaddr.Multiaddr // this host's addresses at the relay
	Err      error                 // why there are none

	kind    relayKind
	conns   []network.Conn // when the reservation was granted; a relay forgets it with the connection
	due     time.Time      // of the next request
	backoff time.Duration
}

// Limited reports whether the relay has probably refused this host because of one of its limits.
func (r Relay) Limited() bool {
	return errors.Is(r.Err, ErrRelayFull) || errors.Is(r.Err, ErrRelayDrops)
}

// relayKeeper keeps reservations at all static relays and, while they are needed, at others that it finds.
type relayKeeper struct {
	cfg     *Config
	punches *holePuncher
	host    host.Host     // set by Manager.Attach
	held    *conns.Claim  // likewise; the relays that have granted a reservation
	emitter event.Emitter // likewise; passes the circuit addresses to the host
	needed  atomic.Bool
	wake    chan struct{}

	mu     sync.Mutex
	relays map[peer.ID]Relay
}

func newRelayKeeper(cfg *Config, punches *holePuncher) *relayKeeper {
	k := &relayKeeper{cfg: cfg, punches: punches, wake: make(chan struct{}, 1), relays: map[peer.ID]Relay{}}
	for _, info := range cfg.StaticRelays {
		k.relays[info.ID] = Relay{AddrInfo: info, Err: ErrRelayPending, kind: staticRelay}
	}
	return k
}

func (k *relayKeeper) notify() { wait.Signal(k.wake) }

// retryNow ends the backoff of the relays that have failed, because this machine's network has changed.
func (k *relayKeeper) retryNow() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for id, r := range k.relays {
		if r.Err != nil {
			r.due = time.Time{}
			k.relays[id] = r
			k.notify()
		}
	}
}

// run makes rounds of requests until ctx is done.
func (k *relayKeeper) run(ctx context.Context) {
	defer k.emitter.Close()
	for limit := rate.NewLimiter(1, searchBurst); limit.Wait(ctx) == nil; {
		candidates := k.candidates(ctx)
		k.mu.Lock()
		k.forget(candidates)
		ask, wait := planRequests(k.relays, candidates, time.Now())
		k.mu.Unlock()
		var requests sync.WaitGroup
		for _, r := range ask {
			requests.Go(func() { k.request(ctx, r) })
		}
		requests.Wait()
		select {
		case <-ctx.Done():
		case <-k.wake:
		case <-k.held.Changed():
		case <-time.After(wait):
		}
	}
}

// candidates returns the members that run a relay and the connected relays, the best kind first and otherwise shuffled.
func (k *relayKeeper) candidates(ctx context.Context) (all []Relay) {
	if !k.needed.Load() {
		return nil
	}
	members := k.cfg.RelayMembers(ctx)
	for _, id := range addrs.PeersExceptReaders(k.host) {
		conns := k.directConns(id)
		if hop, _ := k.host.Peerstore().FirstSupportedProtocol(id, proto.ProtoIDv2Hop); hop == "" || len(conns) == 0 {
			continue
		}
		info := peer.AddrInfo{ID: id, Addrs: []multiaddr.Multiaddr{conns[0].RemoteMultiaddr()}}
		if addrs.SupportsNetwork(k.host, id, k.cfg.Network) {
			all = append(all, Relay{AddrInfo: info, kind: limitedMember})
		} else {
			all = append(all, Relay{AddrInfo: info, kind: foreignRelay})
		}
	}
	for _, info := range members {
		if slices.ContainsFunc(info.Addrs, manet.IsPublicAddr) {
			all = append(all, Relay{AddrInfo: info, kind: publicMember})
		} else {
			all = append(all, Relay{AddrInfo: info, kind: privateMember})
		}
	}
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	slices.SortStableFunc(all, func(a, b Relay) int { return int(a.kind - b.kind) })
	return all
}

// forget drops the relays that are no longer candidates. The caller must hold mu.
func (k *relayKeeper) forget(candidates []Relay) {
	hasUnlimited := false
	for id, r := range k.relays {
		if i := slices.IndexFunc(candidates, func(c Relay) bool { return c.ID == id }); i >= 0 && r.kind != staticRelay {
			r.kind = min(r.kind, candidates[i].kind) // a member's tag may arrive after the reservation
			k.relays[id] = r
		}
		hasUnlimited = hasUnlimited || r.kind == publicMember && r.Err == nil
	}
	for id, r := range k.relays {
		isSpare := hasUnlimited && r.kind == limitedMember // peers would use it in place of the better one
		switch {
		case isSpare:
			k.drop(id)
		case r.kind == staticRelay, includes(candidates, id):
		case r.Err == nil && k.needed.Load(): // its connection has ended, so try once to restore it
		default:
			k.drop(id)
		}
	}
}

// drop stops advertising a relay. The caller must hold mu.
func (k *relayKeeper) drop(id peer.ID) {
	delete(k.relays, id)
	k.held.Release(id)
	k.publish()
}

func includes(relays []Relay, id peer.ID) bool {
	return slices.ContainsFunc(relays, func(r Relay) bool { return r.ID == id })
}

// planRequests returns the relays to ask now, and the time until the next round. It adds new ones to known.
func planRequests(known map[peer.ID]Relay, candidates []Relay, now time.Time) (ask []Relay, wait time.Duration) {
	wait = relaySearch
	taken := map[relayKind]int{}
	for _, r := range known {
		if r.Err == nil || errors.Is(r.Err, ErrRelayPending) {
			taken[r.kind]++
		}
		switch {
		case r.Err == nil && slices.ContainsFunc(r.conns, network.Conn.IsClosed):
			ask = append(ask, r)
		case now.Before(r.due):
			wait = min(wait, r.due.Sub(now))
		case r.Err == nil, r.kind == staticRelay:
			ask = append(ask, r)
		}
	}
	for _, c := range candidates {
		last, tried := known[c.ID]
		switch {
		case includes(ask, c.ID), now.Before(last.due):
		case taken[c.kind] >= relaysWanted:
		case c.kind >= limitedMember && taken[staticRelay]+taken[publicMember] > 0:
		case c.kind == foreignRelay && taken[limitedMember] > 0:
		default:
			c.Err, c.backoff = ErrRelayPending, last.backoff
			if !tried {
				known[c.ID] = c
			}
			taken[c.kind]++
			ask = append(ask, c)
		}
	}
	if len(ask) > 0 {
		wait = 0 // the results may call for further requests
	}
	return ask, wait
}

// request asks r for a reservation, and records the result.
func (k *relayKeeper) request(ctx context.Context, r Relay) {
	had := r.Err == nil
	if r.Circuits, r.Err = k.reserve(ctx, &r); ctx.Err() != nil {
		return
	}
	if r.Err != nil {
		if r.backoff == 0 && (had || r.kind == staticRelay) {
			k.cfg.Logger.Warn("cannot use a relay", "relay", r.ID, "cause", r.Err)
		}
		r.backoff = min(max(2*r.backoff, relayBackoffMin), relayBackoffMax)
		r.due = time.Now().Add(r.backoff/2 + rand.N(r.backoff/2))
	} else if !had {
		r.backoff = 0
		k.cfg.Logger.Info("relay reservation granted", "relay", r.ID)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.relays[r.ID] = r
	k.publish()
}

// publish makes the host advertise the circuit addresses. The caller must hold mu.
func (k *relayKeeper) publish() {
	var e event.EvtAutoRelayAddrsUpdated
	for _, r := range k.relays {
		e.RelayAddrs = append(e.RelayAddrs, r.Circuits...)
	}
	slices.SortFunc(e.RelayAddrs, multiaddr.Multiaddr.Compare)
	_ = k.emitter.Emit(e) // it fails only after run has returned
}

// Relays returns the reservations and the static relays, sorted by ID. If there is no reservation, it also returns the
// other relays that were asked. It returns nil if r is nil.
func (r *Manager) Relays() (all []Relay) {
	if r == nil {
		return nil
	}
	r.relays.mu.Lock()
	defer r.relays.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(r.relays.relays)) {
		all = append(all, r.relays.relays[id])
	}
	if slices.ContainsFunc(all, func(r Relay) bool { return r.Err == nil }) {
		return slices.DeleteFunc(all, func(r Relay) bool { return r.Err != nil && r.kind != staticRelay })
	}
	return all
}
