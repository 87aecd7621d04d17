package bootstrap

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	madns "github.com/multiformats/go-multiaddr-dns"

	"github.com/p2pnode/p2pnode/discovery/conns"
)

// DialError explains why a peer could not be reached at any of its addresses.
type DialError struct {
	Peer     peer.ID           // "" if the addresses were given without one
	Failures map[string]string // the reason for each multiaddr, keyed as given and with /p2p/
	Err      error             // the error returned by the host

	worst result
}

// Error names the peer and lists each address, sorted, with the reason why it failed.
func (e *DialError) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s can't be reached", cmp.Or(e.Peer.String(), "the address"))
	for _, addr := range slices.Sorted(maps.Keys(e.Failures)) {
		fmt.Fprintf(&b, "; %s: %s", addr, e.Failures[addr])
	}
	return b.String()
}

// Unwrap returns the error of the host.
func (e *DialError) Unwrap() error { return e.Err }

// Dial connects h to a peer, trying all the given addresses concurrently and ignoring the swarm's dial backoff. DNS
// names are resolved first. An existing connection to the peer is kept. The error is a *DialError.
func Dial(ctx context.Context, h host.Host, why conns.Reason, info peer.AddrInfo) error {
	if err := dial(ctx, h, why, systemResolver(), info); err != nil {
		return err
	}
	return nil
}

func systemResolver() network.MultiaddrDNSResolver {
	return swarm.ResolverFromMaDNS{Resolver: madns.DefaultResolver}
}

func dial(ctx context.Context, h host.Host, why conns.Reason, names network.MultiaddrDNSResolver, info peer.AddrInfo) *DialError {
	started := time.Now()
	addrs := resolve(ctx, names, info)
	var err error = errNoRecords
	if dialable := addrs.dialable(); len(dialable) > 0 {
		err = conns.Dial(ctx, h, why, peer.AddrInfo{ID: info.ID, Addrs: dialable})
	}
	if err == nil {
		return nil
	}
	worst, reasons := addrs.explain(err, time.Since(started))
	return &DialError{Peer: info.ID, Failures: reasons, Err: err, worst: worst}
}
