package invite

// This file holds the joiner's side of the join stream.

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/multiformats/go-multiaddr"
	madns "github.com/multiformats/go-multiaddr-dns"
	"github.com/multiformats/go-multistream"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

// All are guesses.
const (
	roundTimeout = 15 * time.Second
	stagger      = 300 * time.Millisecond // between the requests of one round
	retryMin     = 250 * time.Millisecond
	retryMax     = 4 * time.Second
	maxUnlisted  = 4 // connected peers that a round asks besides those of the token
)

// Redeem makes h, which needs an Ed25519 key, a member of the token's network, and leaves it connected to a member. If h is a member
// already, Redeem succeeds even with a spent or expired token.
//
// While no member or no authority can be reached, Redeem retries until ctx ends, and passes each cause to waiting, which may be nil.
// Errors: ErrExpired, ErrSpent, ErrRevoked, or that of ctx together with the last cause.
func (t Token) Redeem(ctx context.Context, h host.Host, waiting func(cause error)) error {
	if h == nil {
		return errors.New("the libp2p host is nil")
	}
	self, err := replica.OwnerOf(h.ID())
	if err != nil {
		return err
	}
	var cause error
	for delay := retryMin; ctx.Err() == nil; delay = min(2*delay, retryMax) {
		err := t.round(ctx, h, t.request(self))
		if final(err) {
			return err
		}
		if cause == nil || ctx.Err() == nil {
			cause = err
		}
		if waiting != nil && ctx.Err() == nil {
			waiting(cause)
		}
		t.backOff(ctx, h, delay/2+rand.N(delay))
	}
	return errors.Join(cause, ctx.Err())
}

// backOff waits for the given time, or until another component connects h to a member of the token. That member would refuse h unless
// the invite follows at once.
func (t Token) backOff(ctx context.Context, h host.Host, delay time.Duration) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watcher := &network.NotifyBundle{ConnectedF: func(_ network.Network, c network.Conn) {
		if t.names(c.RemotePeer()) {
			cancel()
		}
	}}
	h.Network().Notify(watcher)
	defer h.Network().StopNotify(watcher)
	wait.Sleep(ctx, delay)
}

func (t Token) names(id peer.ID) bool {
	return slices.ContainsFunc(t.Peers, func(p peer.AddrInfo) bool { return p.ID == id })
}

func final(err error) bool {
	return err == nil || errors.Is(err, ErrExpired) || errors.Is(err, ErrSpent) || errors.Is(err, ErrRevoked)
}

// round asks each peer once, until one gives a final answer.
func (t Token) round(ctx context.Context, h host.Host, r Request) error {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	var mu sync.Mutex
	result := t.unreachable()
	ask := func(p peer.AddrInfo, listed []multiaddr.Multiaddr) error {
		// Identify keeps addresses with this lifetime, so a follower can still learn the name and redial it.
		h.Peerstore().AddAddrs(p.ID, multiaddr.FilterAddrs(listed, madns.Matches), peerstore.AddressTTL)
		answer, err := t.ask(ctx, h, p, r)
		mu.Lock()
		defer mu.Unlock()
		if err == nil && !final(result) {
			if result = t.explain(answer); final(result) {
				cancel()
			}
		}
		return err
	}
	var wg sync.WaitGroup
	for i, p := range t.Peers {
		wg.Go(func() {
			switch {
			case !wait.Sleep(ctx, time.Duration(i)*stagger):
			case p.ID != "":
				_ = ask(p, p.Addrs) // a failure leaves the result as it is
			default:
				_ = bootstrap.Identify(ctx, h, p.Addrs, func(found peer.AddrInfo) {
					_ = bootstrap.DialFound(h, found, func(at peer.AddrInfo) error { return ask(at, p.Addrs) })
				})
			}
		})
	}
	// A peer that discovery has found can forward the request too. It is not trusted, so its answer is ignored.
	unlisted := slices.DeleteFunc(h.Network().Peers(), t.names)
	for _, id := range unlisted[:min(len(unlisted), maxUnlisted)] {
		wg.Go(func() { _, _ = t.ask(ctx, h, peer.AddrInfo{ID: id}, r) })
	}
	wg.Wait()
	return result
}

func (t Token) unreachable() error {
	tried := t.Endpoints()
	if len(tried) == 0 {
		return errors.New("the invite has no address of a member")
	}
	return fmt.Errorf("no member that the invite names has answered; tried %s", strings.Join(tried, ", "))
}

func (t Token) explain(a Answer) error {
	switch {
	case a == Admitted:
		return nil
	case a == Expired, a == Unknown && time.Now().After(t.Expires): // authorities drop expired invites
		return fmt.Errorf("%w: it was valid until %s", ErrExpired, t.Expires.UTC().Format(time.RFC3339))
	case a == Spent:
		return ErrSpent
	case a == Revoked:
		return ErrRevoked
	case a == Unknown:
		return errors.New("the members do not know the invite: it has not reached them yet, or was lost with the authority's data")
	case a == Failed:
		return errors.New("the authority cannot write the grant: see its log")
	}
	return errors.New("the authority that made the invite is away")
}

// ask uses the host's network directly, because a host behind a gate opens no stream to a peer that it does not know as a member.
func (t Token) ask(ctx context.Context, h host.Host, p peer.AddrInfo, r Request) (Answer, error) {
	h.Peerstore().AddAddrs(p.ID, p.Addrs, peerstore.TempAddrTTL)
	conns.ClearBackoff(h, p.ID) // Redeem has its own backoff
	defer conns.Dialling(ctx, h, conns.Invite, p.ID)()
	stream, err := h.Network().NewStream(network.WithAllowLimitedConn(ctx, "join"), p.ID)
	if err != nil {
		return Away, err
	}
	defer stream.Close()
	defer context.AfterFunc(ctx, func() { stream.Reset() })()
	if err := multistream.SelectProtoOrFail(Protocol(t.Network), stream); err != nil {
		return Away, err
	}
	return r.Send(stream)
}
