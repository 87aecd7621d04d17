package main

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestNotifyService(t *testing.T) {
	socket := fmt.Sprintf("@p2pnode-test-%d-%d", os.Getpid(), time.Now().UnixNano())
	manager, err := net.ListenPacket("unixgram", socket)
	require.NoError(t, err)
	defer manager.Close()
	require.NoError(t, manager.SetReadDeadline(time.Now().Add(time.Minute)))
	next := func() string {
		b := make([]byte, 64)
		n, _, err := manager.ReadFrom(b)
		require.NoError(t, err)
		return string(b[:n])
	}
	var logged bytes.Buffer
	log := slog.New(slog.NewTextHandler(&logged, nil))
	ctx, stop := context.WithCancel(t.Context())
	ready, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		notifyService(ctx, socket, ready, log)
	}()
	close(ready)
	require.Equal(t, "READY=1", next())
	stop()
	require.Equal(t, "STOPPING=1", next())
	<-done

	notifyService(ctx, socket, nil, log)
	require.Equal(t, "STOPPING=1", next(), "a node that fails to start must not report that it is ready")
	notifyService(t.Context(), "", ready, log)
	require.Empty(t, logged.String())
	notifyService(ctx, filepath.Join(t.TempDir(), "missing"), nil, log)
	require.Contains(t, logged.String(), "cannot notify the service manager")
}
