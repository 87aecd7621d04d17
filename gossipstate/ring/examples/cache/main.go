// Cache is a replicated in-memory cache on a consistent-hash ring. Every process runs a p2pnode node, holds its share of the keys, and
// serves all keys over HTTP:
//
//	go run ./gossipstate/ring/examples/cache -http 127.0.0.1:8001                   # prints the address for -bootstrap
//	go run ./gossipstate/ring/examples/cache -http 127.0.0.1:8002 -bootstrap ADDR
//	curl -X PUT -d teal 127.0.0.1:8001/keys/color
//	curl 127.0.0.1:8002/keys/color
//	curl 127.0.0.1:8002/status
//
// Each key is on two members. A new member copies its keys before it serves them, the others restore the second copy after a crash, and
// Ctrl-C hands the keys over before the process exits.
//
// To stay short, the example listens only on this machine, trusts its peers, never evicts a key, and orders writes by the wall clock.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/ring"
	"github.com/p2pnode/p2pnode/node"
)

const maxValue = 64 << 10

func main() {
	listen := flag.String("http", "127.0.0.1:0", "address of the HTTP server")
	bootstrap := flag.String("bootstrap", "", "address that another cache process printed")
	zone := flag.String("zone", "", "failure domain of this process")
	flag.Parse()
	if err := run(*listen, *bootstrap, *zone); err != nil {
		log.Fatal(err)
	}
}

func run(listen, bootstrap, zone string) (err error) {
	interrupted, restoreSignals := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer restoreSignals()
	listener, err := net.Listen("tcp", listen)
	if err != nil {
		return err
	}
	defer listener.Close()

	// The keys are only in memory, so every process starts as a new member with a new identity.
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.Network.Name, cfg.Work.Enabled = "cache-example", false
	if bootstrap != "" {
		cfg.Network.Bootstrap = []string{bootstrap}
	}
	if cfg.DataDir, err = os.MkdirTemp("", "cache-example-"); err != nil {
		return err
	}
	defer os.RemoveAll(cfg.DataDir)
	n, err := node.New(cfg, node.Options{})
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.Background()) // outlasts the interrupt, because the handoff needs the node
	stopped := make(chan error)
	go func() { stopped <- n.Run(ctx) }()
	defer func() {
		stop()
		err = errors.Join(err, <-stopped)
	}()

	r, err := n.Ring(ctx, "", "cache")
	if err != nil {
		return err
	}
	c := newCache(n.Replica(), r)
	// With a DownAfter of 0, the others copy the keys of a dead member at once.
	if err := r.Join(ctx, ring.Options{Weight: 1, Zone: zone, DownAfter: 0, Handoff: true}); err != nil {
		return err
	}
	failed := make(chan error, 2)
	go func() { failed <- c.follow(ctx) }()
	go func() { failed <- http.Serve(listener, routes(c)) }()
	fmt.Printf("serving http://%s; add a member with -bootstrap %s/p2p/%s\n", listener.Addr(), n.Info().Addrs[0], n.Info().ID)

	select {
	case err := <-failed:
		return err
	case <-interrupted.Done():
		restoreSignals() // a second Ctrl-C ends the process at once
		log.Print("handing the keys over")
		return r.Leave(ctx)
	}
}

func routes(c *cache) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /keys/{key...}", func(w http.ResponseWriter, r *http.Request) {
		value, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxValue))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		} else if err := c.put(r.Context(), item{[]byte(r.PathValue("key")), value, time.Now().UnixNano()}); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	mux.HandleFunc("GET /keys/{key...}", func(w http.ResponseWriter, r *http.Request) {
		switch value, err := c.get(r.Context(), []byte(r.PathValue("key"))); {
		case errors.Is(err, errMiss):
			http.NotFound(w, r)
		case err != nil:
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		default:
			w.Header().Set("Content-Type", "application/octet-stream")
			_, _ = w.Write(value) // fails only if the client is gone
		}
	})
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, _ *http.Request) {
		active := 0
		for _, m := range c.ring.Table().Members() {
			if m.Health == ring.Up && m.State == ring.Active && m.Settled {
				active++
			}
		}
		_ = json.NewEncoder(w).Encode(map[string]int{"active": active, "keys": c.store.size()}) // fails only if the client is gone
	})
	return mux
}
