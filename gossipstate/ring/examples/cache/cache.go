// This file holds the use of the ring: placing reads and writes, and following changes.

package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/ring"
	"github.com/p2pnode/p2pnode/gossipstate/ring/live"
)

const (
	replicas    = 2
	protocolID  = "/cache-example/1.0.0"
	maxMessage  = 256 << 20 // a copy is one message
	callTimeout = 10 * time.Second
	copyRounds  = 40
	copyPause   = 250 * time.Millisecond
)

var (
	errMiss     = errors.New("no such key")
	errNoMember = errors.New("no member is active yet")
)

type cache struct {
	node  *replica.Replica
	ring  *live.Ring
	store *store
}

func newCache(node *replica.Replica, r *live.Ring) *cache {
	c := &cache{node, r, newStore()}
	node.Host().SetStreamHandler(protocolID, c.serve)
	return c
}

// put writes to all Writers, which include the members that are still copying the key's partition.
func (c *cache) put(ctx context.Context, it item) error {
	writers := c.ring.Lookup(it.Key, replicas).Writers
	if len(writers) == 0 {
		return errNoMember
	}
	var failures error
	for _, member := range writers {
		_, err := c.call(ctx, member, request{Put: []item{it}})
		failures = errors.Join(failures, err)
	}
	return failures
}

// get reads from the first serving member that has the key. A substitute for a crashed member may not have it yet.
func (c *cache) get(ctx context.Context, key []byte) ([]byte, error) {
	failure := errNoMember
	for _, member := range c.ring.Lookup(key, replicas).Serving {
		resp, err := c.call(ctx, member, request{Get: [][]byte{key}})
		if len(resp.Items) > 0 {
			return resp.Items[0].Value, nil
		}
		if failure = err; err == nil {
			failure = errMiss
		}
	}
	return nil, failure
}

// follow keeps the store in step with the ring until ctx ends.
func (c *cache) follow(ctx context.Context) error {
	missing := map[ring.Partition]bool{} // partitions that no source has supplied; each change tries them again
	for change, err := range c.ring.Watch(ctx, replicas) {
		if err != nil {
			return err
		}
		for _, p := range change.Lost {
			delete(missing, p)
		}
		for _, p := range change.Gained {
			missing[p] = true
		}
		c.store.drop(change.Lost)
		c.copy(ctx, missing)
		c.store.hold(change.Gained) // a cache would rather serve a partition incomplete than not at all
		if !change.Member {
			continue
		}
		// After ErrChanged, the next change names what else this node needs. ErrNotMember means that it has just left.
		if err := c.ring.Ready(ctx, change.Fingerprint); err != nil && !errors.Is(err, ring.ErrChanged) && !errors.Is(err, ring.ErrNotMember) {
			return err
		}
	}
	return nil
}

// copy fetches the missing partitions, and removes each one from the set when a source has supplied it. Every round asks the ring for the
// sources again, because a source may have crashed or lost the partition.
func (c *cache) copy(ctx context.Context, missing map[ring.Partition]bool) {
	for round := range copyRounds {
		sources := c.ring.Sources(slices.Sorted(maps.Keys(missing)), replicas)
		if len(sources) == 0 || ctx.Err() != nil {
			return
		}
		if round > 0 {
			time.Sleep(copyPause)
		}
		for _, source := range sources {
			resp, err := c.call(ctx, source.ID, request{Copy: source.Partitions})
			if err != nil {
				log.Printf("cannot copy from %s: %v", source.ID, err)
			}
			c.store.apply(request{Put: resp.Items})
			for _, p := range resp.Copied {
				delete(missing, p)
			}
		}
	}
}

// call sends a request to a member, which may be this node.
func (c *cache) call(ctx context.Context, member peer.ID, req request) (resp response, _ error) {
	if member == c.node.Host().ID() {
		return c.store.apply(req), nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	s, err := c.node.Stream(ctx, member, protocolID)
	if err != nil {
		return response{}, err
	}
	defer s.Close()
	defer context.AfterFunc(ctx, func() { _ = s.Reset() })()
	if err := json.NewEncoder(s).Encode(req); err != nil {
		return response{}, err
	}
	if err := json.NewDecoder(io.LimitReader(s, maxMessage)).Decode(&resp); err != nil {
		return response{}, err
	}
	return resp, nil
}

// serve answers one call. The caller notices if it fails.
func (c *cache) serve(s network.Stream) {
	defer s.Close()
	_ = s.SetDeadline(time.Now().Add(callTimeout))
	var req request
	if err := json.NewDecoder(io.LimitReader(s, maxMessage)).Decode(&req); err == nil {
		_ = json.NewEncoder(s).Encode(c.store.apply(req))
	}
}
