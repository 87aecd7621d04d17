package api

// This file serves the API of an embedded node where the commands look for it.

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"github.com/p2pnode/p2pnode/node"
)

// Start serves the API of n on the Unix socket of its Config.DataDir, so that 'p2pnode --home DIR' and package node/client work
// on it. Only the process's user can open the socket. 'p2pnode stop' closes n, and does not end the process.
//
// The server runs until n is closed or stop is called. stop waits for it, and may be called more than once. Use New for any
// other listener.
func Start(n *node.Node) (stop func() error, err error) {
	if n == nil {
		return nil, errors.New("the node is nil")
	}
	home := n.Info().Home
	if home == "" {
		return nil, errors.New("the node has no directory for the API's socket: set Config.DataDir")
	}
	paths, err := node.HomePaths(home)
	if err != nil {
		return nil, err
	}
	if err := paths.CheckSocket(); err != nil {
		return nil, err
	}
	closeNode := func() { go n.Close() } // the application gets the result from its own call of Close
	server, err := New(n, Config{Listen: "unix:" + paths.Socket, Stop: closeNode, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return nil, err
	}
	if err := server.Listen(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		select {
		case <-n.Done():
		case <-ctx.Done():
		}
	}()
	served := make(chan error, 1)
	go func() { served <- server.Serve(ctx) }()
	return sync.OnceValue(func() error {
		cancel()
		return <-served
	}), nil
}
