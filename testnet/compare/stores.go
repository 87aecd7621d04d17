package main

// This file measures one node as a key-value store, through its API on a Unix socket: writes, a large listing, and many watchers.

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/node/api"
)

const (
	putClients  = 16
	putKeys     = 4000 // overwritten in turn
	listKeys    = 100_000
	listLoaders = 64
	watchers    = 1000
	keyPrefix   = "compare/"
)

// store is a node with a key-value API.
type store interface {
	// putter returns a function that writes one key durably. Each concurrent client takes its own.
	putter() (func(ctx context.Context, key, value string) error, error)
	// watchKey returns once a new client watches key, and then calls got with each value until ctx ends.
	watchKey(ctx context.Context, key string, got func(value []byte)) error
	// list returns the contender's own command that prints the keys under prefix with their values.
	list(ctx context.Context, prefix string) *exec.Cmd
}

func storeMeasures() []measure {
	return []measure{
		{name: "put", family: stores, nodes: 1, run: putRate,
			what: fmt.Sprintf("1 client, and then %d, write values of %d B for %v", putClients, payloadBytes, writeFor)},
		{name: "list", family: stores, nodes: 1, run: timeList, what: fmt.Sprintf("the command that prints %d keys, three times", listKeys)},
		{name: "watch", family: stores, nodes: 1, run: timeWatchers,
			what: fmt.Sprintf("%d clients watch one key; %d writes, each timed until it reaches each client", watchers, samples)},
	}
}

// putAll writes the keys 0, 1, ... modulo keys through concurrent clients while more says so, and returns the number of writes.
func putAll(ctx context.Context, st store, clients, keys int, more func(n int) bool) (int, error) {
	var next, written atomic.Int64
	var all errgroup.Group
	for range clients {
		all.Go(func() error {
			put, err := st.putter()
			for n := int(next.Add(1) - 1); err == nil && more(n); n = int(next.Add(1) - 1) {
				err = put(ctx, keyPrefix+strconv.Itoa(n%keys), payloadOf(n))
				written.Add(1)
			}
			return err
		})
	}
	err := all.Wait()
	return int(written.Load()), err
}

func putRate(ctx context.Context, _ *session, cl *cluster) (figures []figure, err error) {
	for _, clients := range []int{1, putClients} {
		began := time.Now()
		n, err := putAll(ctx, cl.members[0].(store), clients, putKeys, func(int) bool { return time.Since(began) < writeFor })
		if err != nil {
			return nil, err
		}
		figures = append(figures, figure{name: fmt.Sprint("writes a second by ", clients), value: float64(n) / time.Since(began).Seconds(), ratio: true})
	}
	return figures, nil
}

func timeList(ctx context.Context, _ *session, cl *cluster) ([]figure, error) {
	st := cl.members[0].(store)
	if _, err := putAll(ctx, st, listLoaders, listKeys, func(n int) bool { return n < listKeys }); err != nil {
		return nil, err
	}
	var times []float64
	for range 3 {
		began := time.Now()
		out, err := st.list(ctx, keyPrefix).Output()
		times = append(times, time.Since(began).Seconds())
		if err != nil {
			return nil, fmt.Errorf("listing: %w", err)
		}
		if n := bytes.Count(out, []byte(keyPrefix)); n != listKeys {
			return nil, fmt.Errorf("the listing has %d of %d keys", n, listKeys)
		}
	}
	return timeFigures(times), nil
}

func timeWatchers(ctx context.Context, s *session, cl *cluster) ([]figure, error) {
	ctx, cancel := context.WithTimeout(ctx, s.patience+samples*sampleGap)
	defer cancel()
	st := cl.members[0].(store)
	var mu sync.Mutex
	sent := map[string]time.Time{}
	var times []float64
	began := time.Now()
	for range watchers {
		if err := st.watchKey(ctx, keyPrefix, func(value []byte) {
			now := time.Now()
			mu.Lock()
			defer mu.Unlock()
			times = append(times, now.Sub(sent[string(value)]).Seconds())
		}); err != nil {
			return nil, err
		}
	}
	connected := time.Since(began)
	put, err := st.putter()
	for n := 0; n < samples && err == nil; n++ {
		mu.Lock()
		sent[payloadOf(n)] = time.Now()
		mu.Unlock()
		if err = put(ctx, keyPrefix, payloadOf(n)); err == nil {
			err = pause(ctx, sampleGap)
		}
	}
	if err != nil {
		return nil, err
	}
	mu.Lock()
	defer mu.Unlock()
	return []figure{
		{name: "p99", value: quantile(times, 0.99), unit: "s", digits: 3, ratio: true},
		{name: "connected in", value: connected.Seconds(), unit: "s", digits: 2, ratio: true},
		{name: "missing", value: float64(samples*watchers - len(times))},
	}, nil
}

func (p *p2pNode) putter() (func(context.Context, string, string) error, error) {
	client, err := api.NewClient(p.client.Addr()) // HTTP/1.1 needs a connection for each concurrent request
	return func(ctx context.Context, key, value string) error {
		_, err := client.Set(ctx, key, []byte(value), api.WriteOptions{})
		return err
	}, err
}

func (p *p2pNode) watchKey(ctx context.Context, key string, got func([]byte)) error {
	watching := make(chan error, 2)
	go func() {
		for e, err := range p.client.WatchState(ctx, api.WatchOptions{Prefix: key, Initial: true}) {
			switch {
			case err != nil:
				watching <- err
				return
			case e.Kind == api.EventSynced:
				watching <- nil
			case e.Kind == api.EventPut:
				got(e.Value.Value)
			}
		}
	}()
	return <-watching
}

func (p *p2pNode) list(ctx context.Context, prefix string) *exec.Cmd {
	return p.command(ctx, "state", "ls", prefix)
}

// command returns a p2pnode command that is directed at this node.
func (p *p2pNode) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, p.binary, append([]string{"--api", p.client.Addr()}, args...)...)
	cmd.Env = cleanEnvironment()
	return cmd
}
