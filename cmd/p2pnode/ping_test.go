package main

import (
	"context"
	"net"
	"net/http"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/testkit/sockettest"
)

func TestPingCancelledWhileConnectingReturnsContextError(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	socket := filepath.Join(sockettest.Dir(t), "api.sock")
	l, err := net.Listen("unix", socket)
	require.NoError(t, err)
	server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		cancel()
		<-r.Context().Done()
	})}
	go server.Serve(l)
	defer server.Close()
	c, err := api.NewClient("unix:" + socket)
	require.NoError(t, err)
	defer c.Close()
	require.ErrorIs(t, (&app{}).ping(ctx, c, "n2", 3), context.Canceled)
}
