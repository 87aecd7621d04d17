// This file holds Start and Join, with which a program runs a node in the background.

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

const (
	joinTimeout = time.Minute // bounds Join; guess: several times the longest dial
	joinRedial  = time.Second // the delay before Join redials a seed that closed the connection; guess
)

// Start creates a node as New does, runs it in the background, and returns once it is ready for reads and writes. ctx bounds only the
// start. Call Close to leave the network and stop the node; do not call Run.
//
// If the node fails later, the error is logged, its operations return replica.ErrStopped with the cause, and Close returns the
// cause. The errors of Start, Join, Reload and Close, and the node's problems and checks, name settings by their Go fields.
func Start(ctx context.Context, cfg Config, opts Options) (*Node, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	n, err := New(cfg, opts)
	if err != nil {
		return nil, goError(err)
	}
	n.embedded = true
	n.started.Store(true)
	go func() {
		if err := n.run(context.WithoutCancel(ctx)); err != nil {
			n.log.Error("the node has stopped", "error", err)
			n.logQueue.Flush()
		}
	}()
	select {
	case <-n.Ready():
		return n, nil
	case <-n.closed:
	case <-ctx.Done():
	}
	return nil, errors.Join(n.Close(), ctx.Err())
}

// Join connects a running node to the network of the seeds, each an address from Addrs, a HOST:PORT or a multiaddr.
// The last two need NetworkConfig.Secret or a grant; otherwise the error wraps replica.ErrNotAdmitted. Without a peer ID, every address
// of a name is tried. Join returns once one seed is known as a member and the node has completed a sync. Discovery then finds the other
// members and redials lost ones. Join skips this node's own addresses, and does nothing without others, so that all nodes can share one
// list.
//
// Join gives up on a seed that is unreachable, and waits at most a minute. The seeds in NetworkConfig.Bootstrap are instead retried
// indefinitely. If the seeds have the secret of another network than this node belongs to, the error has CodeBadConfig.
// If a seed is malformed, the error wraps a *bootstrap.AddrError. If none can be joined, it wraps an *Error for each.
func (n *Node) Join(ctx context.Context, seeds ...string) error {
	infos, err := n.admit(seeds)
	if err != nil {
		return err
	}
	n.warnSkipped("seeds", seeds)
	attempts, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	var mu sync.Mutex
	var errs []error // of each attempt
	report := func(err error) {
		mu.Lock()
		defer mu.Unlock()
		if errs = append(errs, err); err == nil {
			cancel()
		}
	}
	join := func(seed peer.AddrInfo) error {
		n.gate.Introduce(seed.ID)
		return n.joinThrough(attempts, seed)
	}
	joinFound := func(seed peer.AddrInfo) {
		if seed.ID != n.info.ID {
			report(bootstrap.DialFound(n.bare, seed, join))
		}
	}
	var wg sync.WaitGroup
	for _, info := range infos {
		wg.Go(func() {
			n.privateDials.PermitResolved(attempts, info.Addrs...)
			switch info.ID {
			case n.info.ID:
			case "":
				if err := bootstrap.Identify(attempts, n.host, info.Addrs, joinFound); err != nil {
					report(NewError(CodePeerUnreachable, err, err.Error(), ""))
				}
			default:
				report(join(info))
			}
		})
	}
	wg.Wait()
	if len(errs) == 0 || slices.Contains(errs, nil) {
		return nil
	}
	return goError(errors.Join(append(errs, ctx.Err())...))
}

// joinThrough connects to seed, and waits until it is a member and this node has synced.
func (n *Node) joinThrough(ctx context.Context, seed peer.AddrInfo) error {
	if _, err := n.replica.Generation(ctx); err != nil { // the node is not running
		return err
	}
	var err error
	for {
		// The seed may close a connection before it has been identified, as a node of another network does.
		if n.host.Network().Connectedness(seed.ID) == network.NotConnected {
			if err := n.connectToMember(ctx, seed); err != nil {
				return err
			}
		}
		feature.WaitUntil(ctx, joinRedial, func() bool {
			if _, err = n.replica.Story(ctx, seed.ID); n.replica.IsReader() && n.gate.Admits(seed.ID) {
				err = nil // a reader knows members only from the access list
			}
			return !errors.Is(err, replica.ErrNotFound) || n.networkFilter.Foreign(seed.ID)
		})
		// Another peer may be the cause of a refusal, unless the seed has closed the connection.
		if refusal := n.refusal(ctx); refusal != nil && n.host.Network().Connectedness(seed.ID) == network.NotConnected {
			return refusal
		}
		if err = cmp.Or(ctx.Err(), err); !errors.Is(err, replica.ErrNotFound) || n.networkFilter.Foreign(seed.ID) {
			break
		}
	}
	if err == nil {
		err = n.awaitFirstSync(ctx)
	}
	switch why := n.networkFilter.Reason(seed.ID); {
	case err == nil || errors.Is(err, replica.ErrStopped):
		return err
	case why != "":
		return NewError(CodeWrongNetwork, nil, why, "correct the seed's address, or the network's name")
	default:
		return NewError(CodeTimeout, err, fmt.Sprintf("%s is reachable, but has not sent its state", seed.ID),
			"a private network needs network.invite; any other needs an address with its secret, or a grant")
	}
}

func (n *Node) awaitFirstSync(ctx context.Context) error {
	select {
	case <-n.replica.FirstSync():
		return nil
	case <-n.closed:
		return replica.ErrStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

// refusal returns the error of a node without authorities that its peers refuse, or nil.
func (n *Node) refusal(ctx context.Context) error {
	if n.gate.Private() {
		return nil // an invite or a grant may be on its way
	}
	list, err := n.replica.Access(ctx)
	if err != nil || !list.Refused {
		return nil
	}
	p := n.accessProblems(list)[0]
	return NewError(CodeNotAdmitted, replica.ErrNotAdmitted, p.Detail, p.Hint)
}
