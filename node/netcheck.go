// This file holds the connectivity report, and wires the tests that fill it in.

package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/dialback"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/netcheck"
)

// Netcheck is a report on this node's outbound and inbound connectivity, as returned by the API and --json. Lists are never
// null.
type Netcheck struct {
	Schema string `json:"schema"` // p2pnode.netcheck/v1
	ID     string `json:"id"`

	Status  string  `json:"status" enum:"ok,warn,fail"` // fail: peers cannot connect to this node, or the target peer is unreachable
	Cause   string  `json:"cause"`                      // code of the first cause; "" if there is none
	Causes  []Cause `json:"causes"`                     // the problems found, most severe first
	Verdict string  `json:"verdict"`
	ToDo    string  `json:"to_do"` // the suggested fix; "" if there is none

	UDP        string         `json:"udp"` // works or blocked; "" if unknown
	TCP        string         `json:"tcp"`
	Reach      string         `json:"reachability"` // the node's own estimate: public or private; "" if unknown
	Router     RouterCheck    `json:"router"`
	Addresses  []AddressCheck `json:"addresses"`
	Relays     []RelayCheck   `json:"relays"`
	HolePunch  PunchCheck     `json:"hole_punching"`
	Dials      []Dial         `json:"dials"`     // test dials of the bootstrap peers, or of the target peer
	Witnesses  []Witness      `json:"witnesses"` // the peers that were asked to dial back
	Clock      *float64       `json:"clock_offset_seconds"`
	ClockLimit float64        `json:"clock_limit_seconds"`

	Peer *PeerCheck `json:"peer,omitempty"` // the target peer, if one was given

}

// Dial is the result of a test dial of exactly one address of a peer.
type Dial = dialback.Dial

// Witness is a dial-back peer: a peer that was asked to dial this node, together with its response.
type Witness struct {
	Peer    string   `json:"peer"`
	Clock   *float64 `json:"clock_offset_seconds"` // how far this node's wall clock is ahead of the peer's; null if it did not respond
	Status  string   `json:"reachability"`         // the peer's own reachability: public or private; "" if unknown
	Mapping string   `json:"udp_mapping"`          // the mapping behaviour of the peer's NAT: same or varies; "" if unknown or without a NAT
	Dials   []Dial   `json:"dials"`                // its dials of this node's advertised addresses
	Why     string   `json:"why,omitempty"`        // why the response is incomplete
}

// Cause is one connectivity problem.
type Cause struct {
	Code   string `json:"code"` // an error code; see Explain
	Detail string `json:"detail"`
	Hint   string `json:"hint"`
}

// RouterCheck describes the NAT in front of this node.
type RouterCheck = netcheck.RouterCheck

// AddressCheck is the result for one address of this node.
type AddressCheck = netcheck.AddressCheck

// RelayCheck is the result for one relay.
type RelayCheck = netcheck.RelayCheck

// PunchCheck counts hole punching attempts.
type PunchCheck = netcheck.PunchCheck

// PeerCheck describes the connection to the target peer.
type PeerCheck = netcheck.PeerCheck

// Netcheck tests this node's connectivity. It dials the bootstrap peers, asks up to three peers to dial back, and adds what
// the node has already observed. If about is not empty, it tests the path to that peer in both directions instead. It takes
// about 7 s if an address does not respond, and 5 s longer if a peer is rate-limiting dial-back requests.
func (n *Node) Netcheck(ctx context.Context, about peer.ID) (Netcheck, error) {
	return n.netcheck(ctx, about, n.connectToMember)
}

// NetcheckAt is Netcheck for the peer that PeerAt has found at addr. If addr has the secret of another network, that lets the peer
// dial this node back. This node does not join that network.
func (n *Node) NetcheckAt(ctx context.Context, addr string, about peer.ID) (Netcheck, error) {
	_, text := bootstrap.CutSecret(addr)
	if text == "" {
		return n.Netcheck(ctx, about)
	}
	secret, err := gate.ParseSecret(text)
	if err != nil {
		return Netcheck{}, NewError(CodeValidation, err, err.Error(), "")
	}
	if n.gate.IsSecret(secret) || n.isKnownMember(ctx, about) {
		return n.Netcheck(ctx, about)
	}
	defer n.Disconnect(about) //nolint:errcheck // either side would otherwise keep the connection
	return n.netcheck(ctx, about, func(ctx context.Context, info peer.AddrInfo) error {
		if err := n.Dial(ctx, info); err != nil {
			return err
		}
		if err := n.gate.Visit(ctx, about, secret); err != nil {
			return fmt.Errorf("the peer has not accepted the secret in its address: %w", err)
		}
		return nil
	})
}

func (n *Node) isKnownMember(ctx context.Context, p peer.ID) bool {
	_, err := n.replica.Story(ctx, p)
	return err == nil && n.gate.Admits(p)
}

func (n *Node) netcheck(ctx context.Context, about peer.ID, connect func(context.Context, peer.AddrInfo) error) (Netcheck, error) {
	checker := netcheck.Checker{
		Host: n.host, Gater: n.gater, NAT: n.nat, Interfaces: n.interfaces, Failures: &n.failures, Filter: n.networkFilter, Dialback: n.dialback,
		Bootstrap:  slices.Concat(n.bootstrap.Addrs(), n.admission.PendingAddrs()),
		Configured: addrs.MustParse(slices.Concat(n.cfg.Network.Announce, n.cfg.Network.AnnounceAdd)),
		Local:      n.cfg.Profile == ProfileLocal, RelayOff: n.cfg.Network.Relay == RelayOff, MaxClockSkew: n.cfg.Membership.MaxClockSkew,
		NoHolePunching: !n.cfg.Network.HolePunching, Connect: connect, AccessProblems: n.currentAccessProblems,
	}
	c, err := checker.Run(ctx, about)
	if err != nil {
		return Netcheck{}, err
	}
	return Netcheck{
		Schema: "p2pnode.netcheck/v1", ID: n.info.ID.String(), Status: c.Status, Cause: c.Cause, Verdict: c.Verdict, ToDo: c.ToDo,
		UDP: c.UDP, TCP: c.TCP, Reach: c.Reach, Clock: c.Clock, ClockLimit: c.ClockLimit,
		Router: c.Router, HolePunch: c.HolePunch, Peer: c.Peer, Addresses: c.Addresses, Relays: c.Relays,
		Dials:  append([]Dial{}, c.Dials...),
		Causes: convert(c.Causes, func(p feature.Problem) Cause { return Cause{p.Code, p.Detail, p.Hint} }),
		Witnesses: convert(c.DialbackPeers, func(w netcheck.DialbackPeer) Witness {
			dials := append([]Dial{}, w.Dials...)
			return Witness{Peer: w.Peer.String(), Clock: w.Clock, Status: w.Status, Mapping: w.Mapping, Dials: dials, Why: w.Why}
		}),
	}, nil
}

const (
	standaloneDialWait   = 16 * time.Second // for the first result of a bootstrap dial
	standaloneSettleWait = 6 * time.Second  // for a relay reservation or a confirmed address (guess)
)

// NetcheckWithout is like Node.Netcheck for a node that is not running. It starts a temporary host with the node's
// configuration and its key, if one exists. The host connects to the bootstrap peers but does not join the network. about is
// the target peer with its addresses, or nil. If the node is running, the error is an *Error with the code data-dir-locked,
// because peers would mistake the temporary host for the node.
func NetcheckWithout(ctx context.Context, cfg Config, opts Options, about *peer.AddrInfo) (c Netcheck, err error) {
	cfg.Network.readSecretFile()
	if err := cfg.Validate(); err != nil {
		return Netcheck{}, err
	}
	n := newNode(cfg, opts)
	defer func() { err = errors.Join(err, n.Close()) }()
	if _, err := os.Stat(cfg.DataDir); err == nil { // do not create a missing directory
		if n.release, err = LockDir(cfg.DataDir, LockInfo{PID: os.Getpid(), Started: n.info.Started}); err != nil {
			return Netcheck{}, err
		}
	}
	key, err := LoadIdentity(cfg.IdentityPath())
	if errors.Is(err, fs.ErrNotExist) {
		key, _, err = crypto.GenerateEd25519Key(rand.Reader)
	}
	if err != nil {
		return Netcheck{}, fmt.Errorf("identity: %w", err)
	}
	if err := n.makeHost(key, nil); err != nil {
		return Netcheck{}, public(err)
	}
	if err := n.makeBootstrap(); err != nil {
		return Netcheck{}, err
	}
	inner, cancel := context.WithCancel(ctx)
	g, inner := errgroup.WithContext(inner)
	defer func() { cancel(); err = errors.Join(err, g.Wait()) }()
	stop, err := n.startGateAlone(inner)
	if err != nil {
		return Netcheck{}, err
	}
	defer stop()
	n.opening.Open(n.bare.Network())
	g.Go(func() error { return n.bootstrap.Run(inner) })
	if n.nat != nil {
		g.Go(func() error { return n.nat.Run(inner) })
	}
	n.settle(inner)
	if about == nil {
		return n.Netcheck(ctx, "")
	}
	n.privateDials.PermitResolved(ctx, about.Addrs...)
	n.host.Peerstore().AddAddrs(about.ID, about.Addrs, peerstore.TempAddrTTL)
	return n.Netcheck(ctx, about.ID)
}

// startGateAlone lets a host without a replica prove the network's secret, because only then do the members dial it back.
func (n *Node) startGateAlone(ctx context.Context) (stop func(), err error) {
	if n.gate.Private() {
		return func() {}, nil
	}
	// The host holds no state, and gives no peer the secret, so it need not refuse any.
	c := &n.cfg.Network
	err = n.gate.Attach(gate.Attachment{Host: n.bare, Network: c.Name, OwnsHost: true, Open: true, Secret: c.Secret, Log: n.log})
	if err != nil {
		return nil, err
	}
	return n.gate.Start(func(f func(context.Context)) bool { go f(ctx); return true }), nil
}

// settle waits, for a limited time, until the bootstrap peers have been dialled and the host has a confirmed address or a
// relay reservation.
func (n *Node) settle(ctx context.Context) {
	feature.WaitUntil(ctx, standaloneDialWait, func() bool {
		b := n.bootstrap.State()
		return b.Connected > 0 || len(b.Failures) > 0 || b.Wanted == 0
	})
	feature.WaitUntil(ctx, netcheck.IdentifyTimeout, n.peersIdentified) // only a peer whose protocols are known is asked to dial back
	if n.bootstrap.State().Connected == 0 || n.nat == nil {
		return
	}
	feature.WaitUntil(ctx, standaloneSettleWait, func() bool {
		r := n.reachability()
		return len(r.Relays)+len(r.Reachable) > 0
	})
}

// peersIdentified reports whether the protocols of all connected peers are known.
func (n *Node) peersIdentified() bool {
	for _, id := range addrs.PeersExceptReaders(n.host) {
		if protocols, err := n.host.Peerstore().GetProtocols(id); err == nil && len(protocols) == 0 {
			return false
		}
	}
	return true
}
