// Package connlimit limits the number of connections to an HTTP server.
package connlimit

import (
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"sync"
)

// Set holds the newest open connections. A connection beyond the limit closes the oldest instead of waiting, so that idle clients
// cannot block a health probe. It is safe for concurrent use.
type Set struct {
	Limit int

	mu    sync.Mutex
	conns []net.Conn // oldest first
}

// Track is a function for http.Server.ConnState.
func (s *Set) Track(conn net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.conns) == s.Limit {
			closeNow(s.conns[0])
			s.conns = slices.Delete(s.conns, 0, 1)
		}
		s.conns = append(s.conns, conn)
	case http.StateClosed:
		s.Release(conn)
	}
}

// Release exempts conn from the limit.
func (s *Set) Release(conn net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns = slices.DeleteFunc(s.conns, func(c net.Conn) bool { return c == conn })
}

// Len returns the number of connections that count against the limit.
func (s *Set) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

// CloseAll closes those connections.
func (s *Set) CloseAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, conn := range s.conns {
		closeNow(conn)
	}
}

// closeNow does not block, unlike the Close of TLS, which waits for the peer to read what is being written.
func closeNow(conn net.Conn) {
	if c, ok := conn.(*tls.Conn); ok {
		conn = c.NetConn()
	}
	conn.Close()
}
