// This file chooses the connections on which a peer is written to, and passes pubsub's RPCs to their writers.

package peerstreams

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

// outbound is the stream on which pubsub writes to a peer.
type outbound struct {
	network.Stream // the first one, for its peer and protocol
	peer           *remote
	topics         topicSet // the subscriptions that pubsub has written
	writers        map[network.Conn]*writer
	refusing       map[network.Conn]bool // no stream could be opened on these
	changed        chan struct{}         // closed and replaced when writers changes
	ended          chan struct{}
	throttle       *throttle
}

func newOutbound(r *remote, first network.Stream) *outbound {
	out := &outbound{
		Stream: first, peer: r, topics: topicSet{}, writers: map[network.Conn]*writer{}, refusing: map[network.Conn]bool{},
		changed: make(chan struct{}), ended: make(chan struct{}),
	}
	out.throttle = newThrottle(r.id, r.host.lags, out.send)
	out.startWriter(first.Conn(), first)
	return out
}

// wanted returns the connections to write on.
//
// Each connection on which a subscriber writes may lead to a process of its own, such as a browser tab, and a new one is
// no proof that another is dead. A peer that this host has dialled is one process, and gets only the newest connection.
// Two hosts that both follow this rule therefore never keep each other writing twice.
func (out *outbound) wanted() []network.Conn {
	usable := func(conns []network.Conn) []network.Conn {
		return slices.DeleteFunc(conns, func(c network.Conn) bool { return isUnusable(c) || out.refusing[c] })
	}
	var sources []network.Conn
	if in := out.peer.in; in != nil {
		sources = usable(slices.Collect(maps.Keys(in.sources)))
	}
	candidates := slices.AppendSeq(slices.Clone(sources), maps.Keys(out.writers))
	dialled := slices.ContainsFunc(candidates, func(c network.Conn) bool { return c.Stat().Direction == network.DirOutbound })
	if len(sources) > 0 && !dialled {
		return sources
	}
	if candidates = usable(candidates); len(candidates) == 0 {
		candidates = usable(out.peer.host.Network().ConnsToPeer(out.peer.id))
	}
	return newest(candidates)
}

func isUnusable(c network.Conn) bool { return c.IsClosed() || c.Stat().Limited }

// newest returns only the connection that was opened last, if there is any.
func newest(conns []network.Conn) []network.Conn {
	slices.SortStableFunc(conns, func(a, b network.Conn) int { return a.Stat().Opened.Compare(b.Stat().Opened) })
	return conns[max(0, len(conns)-1):]
}

// chooseConnections starts and stops writers, and ends the stream if none is left.
func (out *outbound) chooseConnections() {
	maps.DeleteFunc(out.refusing, func(c network.Conn, _ bool) bool { return c.IsClosed() })
	wanted := out.wanted()
	for c := range out.writers {
		if !slices.Contains(wanted, c) {
			out.stopWriter(c)
		}
	}
	for _, c := range wanted {
		if out.writers[c] == nil {
			out.startWriter(c, nil)
		}
	}
	if len(out.writers) == 0 {
		out.end()
	}
}

// startWriter writes on c from now on, at first to s unless that is nil.
func (out *outbound) startWriter(c network.Conn, s network.Stream) {
	ctx, stop := context.WithCancel(context.Background())
	w := &writer{out: out, conn: c, stop: stop, stopped: ctx.Done(), rpcs: make(chan []byte), greet: make(chan struct{}, 1)}
	out.writers[c] = w
	out.notify()
	go func() {
		deaf := w.run(ctx, s)
		out.peer.change(func() {
			if deaf = deaf && out.writers[c] == w; out.writers[c] == w {
				out.refusing[c] = true
				out.stopWriter(c)
			}
		})
		if deaf {
			out.disconnectIfEnded()
		}
	}()
}

// disconnectIfEnded closes all connections of a listener to which nothing can be written any more, so that its redial cures it.
func (out *outbound) disconnectIfEnded() {
	select {
	case <-out.ended:
		if h := out.peer.host; h.mayDisconnect(out.peer.id) {
			conns.Disconnect(h, out.peer.id, network.ConnNoError)
		}
	default: // another connection serves it
	}
}

func (out *outbound) stopWriter(c network.Conn) {
	out.writers[c].stop()
	delete(out.writers, c)
	out.notify()
}

func (out *outbound) notify() {
	close(out.changed)
	out.changed = make(chan struct{})
}

// peerReopened handles a new stream of the peer on c. Its pubsub has erased this host's subscriptions if the previous one
// has ended.
func (out *outbound) peerReopened(c network.Conn) {
	delete(out.refusing, c)
	for _, w := range out.writers {
		wait.Signal(w.greet)
	}
}

// end stops all writers, and makes pubsub's reads and writes fail. The caller must hold Host.mu.
func (out *outbound) end() {
	if out.peer.out != out {
		return
	}
	out.peer.out = nil
	for c := range out.writers {
		out.stopWriter(c)
	}
	close(out.ended)
}

// Write sends one whole RPC with its length.
func (out *outbound) Write(b []byte) (int, error) {
	rpc, n := protowire.ConsumeBytes(b)
	if n != len(b) {
		return 0, errMalformedRPC
	}
	if changes := subscriptionsIn(rpc); len(changes) > 0 {
		out.peer.host.mu.Lock()
		out.topics.apply(changes)
		out.peer.host.mu.Unlock()
	}
	if !out.throttle.write(rpc) {
		return 0, network.ErrReset
	}
	return len(b), nil
}

// send returns false if the stream has ended. It waits for a writer only while that is the only one.
func (out *outbound) send(rpc []byte) bool {
	for {
		out.peer.host.mu.Lock()
		writers, changed := slices.Collect(maps.Values(out.writers)), out.changed
		out.peer.host.mu.Unlock()
		if len(writers) != 1 {
			for _, w := range writers {
				w.offer(rpc)
			}
			return len(writers) > 0
		}
		select {
		case writers[0].rpcs <- rpc:
			return true
		case <-changed:
		}
	}
}

// Read returns only when the stream has ended, because the peer never writes to it.
func (out *outbound) Read([]byte) (int, error) {
	<-out.ended
	return 0, network.ErrReset
}

// SetWriteDeadline does nothing: see write.
func (out *outbound) SetWriteDeadline(time.Time) error { return nil }

func (out *outbound) Close() error { return out.Reset() }

func (out *outbound) Reset() error {
	out.peer.change(out.end)
	return nil
}
