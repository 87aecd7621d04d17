// This file lets the frames of a new TCP connection share packets. yamux encrypts and sends each frame by itself, so opening and closing
// a stream takes about ten packets, and two nodes open a dozen streams when they meet.

package hostopts

import (
	"net"
	"runtime"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
)

// Both are guesses.
const (
	coalesceFor   = 10 * time.Second // later frames leave one by one, so that a change never waits for another goroutine
	coalesceBytes = 4 << 10          // that may wait for one write
)

type coalescingMuxer struct{ network.Multiplexer }

func (m coalescingMuxer) NewConn(c net.Conn, isServer bool, scope network.PeerScope) (network.MuxedConn, error) {
	return m.Multiplexer.NewConn(coalesce(c), isServer, scope)
}

// coalescingConn delays small writes until the goroutines that can run have had their turn. It uses no timer. Like yamux, its user
// must write from one goroutine at a time.
type coalescingConn struct {
	net.Conn
	until time.Time

	mu       sync.Mutex
	flushed  sync.Cond // flushing has become false
	waiting  []byte
	flushing bool
	err      error // of a delayed write
}

func coalesce(c net.Conn) *coalescingConn {
	wrapped := &coalescingConn{Conn: c, until: time.Now().Add(coalesceFor)}
	wrapped.flushed.L = &wrapped.mu
	return wrapped
}

func (c *coalescingConn) Write(b []byte) (int, error) {
	if c.delay(b) {
		return len(b), nil
	}
	if err := c.awaitFlush(); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}

// delay leaves b to flush, and reports whether it has.
func (c *coalescingConn) delay(b []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil || len(c.waiting)+len(b) > coalesceBytes || time.Now().After(c.until) {
		return false
	}
	if c.waiting = append(c.waiting, b...); !c.flushing {
		c.flushing = true
		go c.flush()
	}
	return true
}

// awaitFlush waits until the delayed writes have ended. The write deadline that yamux sets bounds that.
func (c *coalescingConn) awaitFlush() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.flushing {
		c.flushed.Wait()
	}
	return c.err
}

func (c *coalescingConn) flush() {
	for more := true; more; {
		runtime.Gosched()
		c.mu.Lock()
		b := c.waiting
		c.waiting = nil
		c.mu.Unlock()
		_, err := c.Conn.Write(b)
		if err != nil {
			_ = c.Conn.Close() // so that the reader learns of it too
		}
		c.mu.Lock()
		more = err == nil && len(c.waiting) > 0
		c.err, c.flushing = err, more
		c.flushed.Broadcast()
		c.mu.Unlock()
	}
}

// Close first sends the last frame, which has the reason. A peer that reads nothing delays it by at most closeWait.
func (c *coalescingConn) Close() error {
	const closeWait = 100 * time.Millisecond // as for that frame in yamux
	late := time.AfterFunc(closeWait, func() { _ = c.Conn.Close() })
	_ = c.awaitFlush() // the connection ends either way
	if !late.Stop() {
		return nil
	}
	return c.Conn.Close()
}
