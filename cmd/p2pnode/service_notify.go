package main

// This file reports the node's state to a service manager, by the protocol of sd_notify(3).

import (
	"context"
	"log/slog"
	"net"
	"os"
	"runtime/debug"
	"strconv"
	"sync"
	"time"

	"github.com/p2pnode/p2pnode/node"
)

const (
	// notifyTimeout bounds the wait for a service manager whose queue is full (guess).
	notifyTimeout = 5 * time.Second
	// watchdogPings is how often the watchdog is reset within its timeout, so that one late reset does no harm.
	watchdogPings = 4
)

// serviceManager is the program that has started the node.
type serviceManager struct {
	socket   string        // "" if there is none
	watchdog time.Duration // after this time without a reset it kills the node; 0 for never
	log      *slog.Logger
}

// findServiceManager reads the variables that systemd sets.
func findServiceManager(log *slog.Logger) serviceManager {
	m := serviceManager{socket: os.Getenv("NOTIFY_SOCKET"), log: log}
	if m.socket != "" {
		debug.SetTraceback("crash") // by default a crash exits with 2, which the unit takes for an invalid configuration
	}
	if pid := os.Getenv("WATCHDOG_PID"); pid == "" || pid == strconv.Itoa(os.Getpid()) {
		micros, _ := strconv.ParseUint(os.Getenv("WATCHDOG_USEC"), 10, 48) // unset without a watchdog
		m.watchdog = time.Duration(micros) * time.Microsecond
	}
	return m
}

// follow reports when n is ready, that it still responds, and when it begins to stop. It returns when ctx ends, or at once if there
// is no manager.
func (m serviceManager) follow(ctx context.Context, n *node.Node) {
	if m.socket == "" {
		return
	}
	var pinging sync.WaitGroup
	if m.watchdog > 0 {
		pinging.Go(func() { m.resetWatchdog(ctx, n) })
	}
	select {
	case <-n.Ready():
		m.send("READY=1")
	case <-n.Replica().AwaitingList(): // the service must stay up, so that the operator can restore the list
		m.send("READY=1\nSTATUS=waiting for its lost access list; see 'p2pnode health'")
		select {
		case <-n.Ready():
			m.send("STATUS=")
		case <-ctx.Done():
		}
	case <-ctx.Done():
	}
	<-ctx.Done()
	pinging.Wait()
	m.send("STOPPING=1")
}

// resetWatchdog resets the watchdog whenever the replica's event loop has answered, until ctx ends.
func (m serviceManager) resetWatchdog(ctx context.Context, n *node.Node) {
	tick := time.NewTicker(m.watchdog / watchdogPings)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if _, err := n.Replica().Room(ctx); err == nil {
			m.send("WATCHDOG=1")
		}
	}
}

func (m serviceManager) send(state string) {
	conn, err := net.Dial("unixgram", m.socket) // a leading @ means an abstract socket, as it does for systemd
	if err == nil {
		defer conn.Close()
		_ = conn.SetWriteDeadline(time.Now().Add(notifyTimeout))
		_, err = conn.Write([]byte(state))
	}
	if err != nil {
		m.log.Warn("cannot notify the service manager through NOTIFY_SOCKET", "state", state, "error", err)
	}
}
