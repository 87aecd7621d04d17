package main

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/node"
)

// fakeManager receives notifications.
type fakeManager struct {
	serviceManager
	conn net.PacketConn
}

func newFakeManager(t *testing.T) *fakeManager {
	socket := fmt.Sprintf("@p2pnode-test-%d-%d", os.Getpid(), time.Now().UnixNano())
	conn, err := net.ListenPacket("unixgram", socket)
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	return &fakeManager{serviceManager{socket: socket, log: slog.New(slog.DiscardHandler)}, conn}
}

// next returns the next notification, or "" if there is none within the time.
func (m *fakeManager) next(within time.Duration) string {
	_ = m.conn.SetReadDeadline(time.Now().Add(within))
	b := make([]byte, 256)
	n, _, _ := m.conn.ReadFrom(b)
	return string(b[:max(n, 0)])
}

// runAuthority runs an authority in dir under m, and returns it with a function that stops it.
func (m *fakeManager) runAuthority(t *testing.T, dir string) (*node.Node, func()) {
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.DataDir, cfg.Network.Private = dir, true
	n, err := node.New(cfg, node.Options{Logger: m.log})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = n.Run(ctx) })
	running.Go(func() { m.follow(ctx, n) })
	stop := func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return n, stop
}

func TestServiceManagerLearnsOfStartAndStop(t *testing.T) {
	m, dir := newFakeManager(t), t.TempDir()
	_, stop := m.runAuthority(t, dir)
	require.Equal(t, "READY=1", m.next(time.Minute))
	stop()
	require.Equal(t, "STOPPING=1", m.next(time.Minute))

	require.NoError(t, os.Remove(filepath.Join(dir, "state.db")))
	n, stop := m.runAuthority(t, dir)
	require.Contains(t, m.next(time.Minute), "READY=1\nSTATUS=waiting for its lost access list")
	require.Contains(t, n.Health(t.Context())[0].Hint, "p2pnode restore")
	stop()
	require.Equal(t, "STOPPING=1", m.next(time.Minute))
}

func TestServiceManagerIsNotToldThatAFailedNodeIsReady(t *testing.T) {
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.DataDir = t.TempDir()
	m := newFakeManager(t)
	n, err := node.New(cfg, node.Options{Logger: m.log})
	require.NoError(t, err)
	defer n.Close()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	m.follow(ended, n)
	require.Equal(t, "STOPPING=1", m.next(time.Minute))

	var logged bytes.Buffer
	log := slog.New(slog.NewTextHandler(&logged, nil))
	serviceManager{log: log}.follow(t.Context(), n)
	require.Empty(t, logged.String())
	serviceManager{socket: filepath.Join(t.TempDir(), "missing"), log: log}.follow(ended, n)
	require.Contains(t, logged.String(), "cannot notify the service manager")
}

func TestStuckEventLoopDoesNotResetTheWatchdog(t *testing.T) {
	m := newFakeManager(t)
	m.watchdog = 200 * time.Millisecond
	n, _ := m.runAuthority(t, t.TempDir())
	first := ""
	for first != "READY=1" {
		first = m.next(time.Minute)
		require.NotEmpty(t, first)
	}
	require.Equal(t, "WATCHDOG=1", m.next(time.Minute))

	const socketQueue = 12 // the resets that may have been under way
	resets := 0
	_, err := n.Replica().EditAccess(t.Context(), func(*gossipstate.Access, gossipstate.ID) ([]gossipstate.Mutation, error) {
		for resets < 2*socketQueue && m.next(5*m.watchdog) != "" { // this function runs in the loop
			resets++
		}
		return nil, nil
	})
	require.NoError(t, err)
	require.LessOrEqual(t, resets, socketQueue)
	require.Equal(t, "WATCHDOG=1", m.next(time.Minute))
}
