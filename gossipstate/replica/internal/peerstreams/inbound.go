// This file merges the streams that a peer writes, and remembers their subscriptions.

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

	delivering sync.Mutex // held from the decision on an RPC until pubsub has it; guards announced
	announced  topicSet   // the subscriptions that pubsub has been given
}

// source is one connection on which the peer has written.
type source struct {
	stream network.Stream // nil after it has ended
	topics topicSet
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

// dropEndedSources forgets the connections on which the peer no longer writes. The last one stays for as long as it is
// open and can be written to: a reset of its stream does not end its subscriptions.
func (in *inbound) dropEndedSources() {
	before, writes := len(in.sources), false
	for _, src := range in.sources {
		writes = writes || src.stream != nil
	}
	maps.DeleteFunc(in.sources, func(c network.Conn, src *source) bool {
		return src.stream == nil && (writes || c.IsClosed() || in.peer.out == nil)
	})
	switch len(in.sources) {
	case 0:
		in.end()
	case before:
	default:
		go in.announce()
	}
}

// subscribed returns the topics of all sources other than except, which may be nil.
func (in *inbound) subscribed(except *source) topicSet {
	all := topicSet{}
	for _, src := range in.sources {
		if src != except {
			maps.Copy(all, src.topics)
		}
	}
	return all
}

// deliver passes one RPC of src to pubsub.
func (in *inbound) deliver(src *source, rpc []byte) error {
	in.delivering.Lock()
	defer in.delivering.Unlock()
	var wantedElsewhere topicSet
	changes := subscriptionsIn(rpc)
	in.peer.host.mu.Lock()
	if src.topics.apply(changes); len(in.sources) > 1 {
		wantedElsewhere = in.subscribed(src)
	}
	in.peer.host.mu.Unlock()
	if len(wantedElsewhere) > 0 {
		rpc = withoutLeaving(rpc, wantedElsewhere)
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

// announce brings pubsub's view of the peer's subscriptions up to date.
func (in *inbound) announce() {
	in.delivering.Lock()
	defer in.delivering.Unlock()
	in.peer.host.mu.Lock()
	subscribed := in.subscribed(nil)
	in.peer.host.mu.Unlock()
	if rpc := subscribed.announcement(in.announced); rpc != nil {
		_, _ = in.pipe.Write(rpc) // it fails only if the stream has ended
	}
	in.announced = subscribed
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
