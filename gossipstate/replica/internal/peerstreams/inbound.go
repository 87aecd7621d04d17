// This file merges the streams that a peer writes, and remembers their subscriptions.
//
// Invariant: a subscription ends only when the peer cancels it, or has no connection left. rust-libp2p announces a
// topic once, on any one of its connections, and js-libp2p does not repeat it when that connection ends.

package peerstreams

import (
	"bufio"
	"io"
	"maps"
	"slices"
	"sync"

	pb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-msgio"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// inbound is the stream from which pubsub reads a peer.
type inbound struct {
	network.Stream // the first one, for its peer and protocol
	peer           *remote
	sources        map[network.Conn]*source
	merged         *bufio.Reader
	pipe           *io.PipeWriter
	needsOutbound  bool // see remote.requestOutbound

	delivering sync.Mutex // held from the decision on an RPC until pubsub has it; guards announced
	announced  topicSet   // the subscriptions that pubsub has been given
}

// source is one connection on which the peer has written.
type source struct {
	stream network.Stream // nil after it has ended
	topics topicSet       // those that the peer has announced here
}

// receive passes the RPCs of s to pubsub until s ends.
func (h *Host) receive(s network.Stream, handler network.StreamHandler) {
	in, src := h.addSource(s, handler)
	defer in.peer.change(func() {
		if src.stream == s {
			src.stream = nil
		}
	})
	defer s.Reset()
	rpcs := msgio.NewVarintReaderSize(newRPCSplitter(s, MaxReceived), MaxReceived)
	for {
		rpc, err := rpcs.ReadMsg()
		if err == nil {
			err = in.deliver(src, rpc)
		}
		if rpcs.ReleaseMsg(rpc); err != nil {
			return
		}
	}
}

// addSource makes s the stream of its connection. It inherits the subscriptions of an earlier one, because not every
// implementation repeats them.
func (h *Host) addSource(s network.Stream, handler network.StreamHandler) (*inbound, *source) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := h.remote(s.Conn().RemotePeer())
	if r.in == nil {
		r.startInbound(s, handler)
	}
	src := r.in.sources[s.Conn()]
	if src == nil {
		src = &source{topics: topicSet{}}
		r.in.sources[s.Conn()] = src
	}
	if src.stream != nil {
		go src.stream.Reset()
	}
	src.stream = s
	if r.out != nil {
		r.out.peerReopened(s.Conn())
	}
	r.update()
	r.requestOutbound()
	return r.in, src
}

// startInbound gives pubsub a new stream, once it has finished with the previous one.
func (r *remote) startInbound(first network.Stream, handler network.StreamHandler) {
	merged, pipe := io.Pipe()
	in := &inbound{
		Stream: first, peer: r, sources: map[network.Conn]*source{},
		merged: bufio.NewReader(merged), pipe: pipe, announced: topicSet{},
	}
	previous, handled := r.handled, make(chan struct{})
	r.in, r.handled = in, handled
	go func() {
		if previous != nil {
			<-previous
		}
		handler(in)
		close(handled)
		r.change(func() {
			if in.end(); r.handled == handled {
				r.handled = nil
			}
		})
	}()
}

// dropEndedSources forgets the connections on which the peer no longer writes, but keeps the last one while it is
// open. It ends the stream if the peer has disconnected.
func (in *inbound) dropEndedSources() {
	writes := false
	for _, src := range in.sources {
		writes = writes || src.stream != nil
	}
	maps.DeleteFunc(in.sources, func(c network.Conn, src *source) bool {
		return src.stream == nil && (writes || c.IsClosed())
	})
	if !writes && len(in.peer.host.Network().ConnsToPeer(in.peer.id)) == 0 {
		in.end()
	}
}

// note records the changes of subscriptions on src, and returns the topics that src may not leave for the whole peer.
//
// A topic that two connections have announced may have two processes behind it, such as browser tabs, and each leaves
// it only for itself. A cancellation on a connection that has not announced the topic comes from a single process.
func (in *inbound) note(src *source, changes []*pb.RPC_SubOpts) (shared topicSet) {
	shared = topicSet{}
	for _, other := range in.sources {
		if other == src {
			continue
		}
		for topic := range src.topics {
			if other.topics[topic] {
				shared[topic] = true
			}
		}
		for _, sub := range changes {
			if !sub.GetSubscribe() && !shared[sub.GetTopicid()] {
				delete(other.topics, sub.GetTopicid())
			}
		}
	}
	src.topics.apply(changes)
	return shared
}

// deliver passes one RPC of src to pubsub.
func (in *inbound) deliver(src *source, rpc []byte) error {
	in.delivering.Lock()
	defer in.delivering.Unlock()
	changes := subscriptionsIn(rpc)
	in.peer.host.mu.Lock()
	shared := in.note(src, changes)
	in.peer.host.mu.Unlock()
	if len(shared) > 0 {
		rpc = withoutLeaving(rpc, shared)
		changes = subscriptionsIn(rpc)
	}
	in.announced.apply(changes)
	_, err := in.pipe.Write(protowire.AppendBytes(nil, rpc))
	return err
}

// withoutLeaving removes from an RPC what would end the delivery of topics. An invalid RPC is left for pubsub to reject.
func withoutLeaving(encoded []byte, topics topicSet) []byte {
	var rpc pb.RPC
	if proto.Unmarshal(encoded, &rpc) != nil {
		return encoded
	}
	rpc.Subscriptions = slices.DeleteFunc(rpc.Subscriptions, func(sub *pb.RPC_SubOpts) bool {
		return !sub.GetSubscribe() && topics[sub.GetTopicid()]
	})
	if c := rpc.Control; c != nil {
		c.Prune = slices.DeleteFunc(c.Prune, func(prune *pb.ControlPrune) bool { return topics[prune.GetTopicID()] })
	}
	encoded, _ = proto.Marshal(&rpc) // it has just been decoded
	return encoded
}

// announce repeats the peer's subscriptions to pubsub.
func (in *inbound) announce() {
	in.delivering.Lock()
	defer in.delivering.Unlock()
	if rpc := in.announced.announcement(); rpc != nil {
		_, _ = in.pipe.Write(rpc) // it fails only if the stream has ended
	}
}

// end makes pubsub's reads fail, and resets the real streams. The caller must hold Host.mu.
func (in *inbound) end() {
	if in.peer.in == in {
		in.peer.in = nil
	}
	_ = in.pipe.Close()
	for _, src := range in.sources {
		if src.stream != nil {
			go src.stream.Reset()
		}
	}
	clear(in.sources)
}

func (in *inbound) Read(b []byte) (int, error) { return in.merged.Read(b) }
func (in *inbound) Close() error               { return in.Reset() }

func (in *inbound) Reset() error {
	in.peer.change(in.end)
	return nil
}
