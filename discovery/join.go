// This file holds Join, which runs discovery and a bootstrap dialer together on an application's host.

package discovery

import (
	"context"

	"github.com/libp2p/go-libp2p/core/host"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/bootstrap"
)

// Overlay is a host's running membership in a network: its discovery, and its connections to the seeds.
type Overlay struct {
	stop    context.CancelFunc
	running *errgroup.Group
}

// Join connects h to the named network and keeps it connected until the Overlay is closed. It dials the seeds, finds the other nodes
// through them, and redials lost peers, so the network stays connected when a seed fails. It uses DefaultConfig; see Discovery.Join for
// the details, and for other settings.
func Join(h host.Host, network string, seeds ...string) (*Overlay, error) {
	cfg := DefaultConfig()
	cfg.Network = network
	d, err := New(h, cfg)
	if err != nil {
		return nil, err
	}
	return d.Join(seeds...)
}

// Join runs d in the background, together with a bootstrap.Dialer for the seeds. Call it once, instead of Run.
//
// A seed is the HOST:PORT or multiaddr of a node or of another host that has called Join: see bootstrap.ParseSeed. If the host is that of
// replica.Replica.Host, a seed may also be an address that a member has printed, with its secret. The first host of a
// network needs none, and a host skips its own address. Join does not wait for a connection, and unreachable seeds are retried
// indefinitely. If a seed is malformed, the error wraps a *bootstrap.AddrError; if the host belongs to a network with another secret,
// a *bootstrap.SecretError.
func (d *Discovery) Join(seeds ...string) (*Overlay, error) {
	addrs, err := bootstrap.Admit(d.host, seeds)
	if err != nil {
		return nil, err
	}
	cfg := bootstrap.DefaultConfig()
	cfg.Addrs, cfg.Enough, cfg.Logger = addrs, d.Enough, d.log
	dialer, err := bootstrap.New(d.host, cfg)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	running, ctx := errgroup.WithContext(ctx)
	o, started := &Overlay{stop, running}, make(chan struct{})
	running.Go(func() error { return d.run(ctx, func() { close(started) }) })
	select {
	case <-started: // so that the seeds see this host's protocols at the first contact
	case <-ctx.Done():
		return nil, o.Close()
	}
	running.Go(func() error { return dialer.Run(ctx) })
	return o, nil
}

// Close stops discovery and redialling, and waits for their goroutines. The host and its connections stay open. Close may be called
// more than once, from any goroutine.
func (o *Overlay) Close() error {
	o.stop()
	return o.running.Wait()
}
