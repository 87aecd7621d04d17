// This file removes topics from the RPCs of one stream.

package topicgate

import (
	"bytes"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pool "github.com/libp2p/go-buffer-pool"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Bounds on the subscriptions that one stream remembers. Guess: the topics of several networks.
const (
	maxRemembered = 512
	maxTopicBytes = 128
)

// filter forwards the RPCs of one stream.
type filter struct {
	gate    *Gate
	stream  network.Stream
	peer    peer.ID
	inbound bool        // the peer writes the stream
	stale   atomic.Bool // a refresh is waiting for mu

	mu        sync.Mutex // held while an RPC is written, which keeps announcements in order
	write     func([]byte) (int, error)
	announced map[string]bool // the sender's subscriptions to gated topics, and whether the receiver knows of each
}

// excludes reports whether the peer may at most read a topic.
func (f *filter) excludes(topic string) bool {
	return strings.HasPrefix(topic, f.gate.prefix) && !f.gate.policy.TakesPart(f.stream.Conn(), topic)
}

func (f *filter) hides(topic string) bool {
	return f.excludes(topic) && !f.gate.policy.Reads(f.peer, topic)
}

// right is what a peer may do with the messages of a topic.
type right int

const (
	takesPart right = iota
	reads
	none
)

func (f *filter) rightTo(topic string) right {
	switch {
	case !f.excludes(topic):
		return takesPart
	case f.inbound: // pubsub would record a reader's message as seen, and then ignore the same one from a member
		return none
	case f.gate.policy.Reads(f.peer, topic):
		return reads
	}
	return none
}

// passes reports whether a message with that data passes.
func (f *filter) passes(r right, data []byte) bool {
	if r == reads && f.gate.policy.Forwards(data) {
		f.gate.earn(f, len(data))
		return true
	}
	return r == takesPart
}

func (f *filter) noteSubscription(topic string) {
	if f.inbound && f.excludes(topic) {
		f.gate.policy.Subscribed(f.stream.Conn(), topic)
	}
}

// forward writes an encoded RPC without its hidden topics.
func (f *filter) forward(encoded []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !bytes.Contains(encoded, []byte(f.gate.prefix)) { // the application's own traffic is not even decoded
		return f.send(encoded)
	}
	buffer := pool.Get(len(encoded))
	defer pool.Put(buffer)
	topic, r := "", takesPart // of the previous message
	kept, rest, err := appendMessages(buffer[:0], encoded, func(next, data []byte) bool {
		if string(next) != topic {
			topic = string(next)
			r = f.rightTo(topic)
		}
		return f.passes(r, data)
	})
	if err == nil && len(rest) > 0 {
		kept, err = f.appendControl(kept, rest)
	}
	if err != nil {
		return err
	}
	return f.send(kept)
}

// appendControl appends to kept what may pass of an encoded RPC that has no messages.
func (f *filter) appendControl(kept, encoded []byte) ([]byte, error) {
	if err := pb.ValidateRawRPCControlMessageSize(encoded, pubsub.DefaultMaxControlMessageSize); err != nil {
		return nil, err
	}
	var rpc pb.RPC
	if err := proto.Unmarshal(encoded, &rpc); err != nil {
		return nil, err
	}
	rpc.Subscriptions = slices.DeleteFunc(rpc.Subscriptions, f.withhold)
	if c := rpc.Control; c != nil {
		c.Ihave, c.Graft, c.Prune = visible(f, c.Ihave), visible(f, c.Graft), visible(f, c.Prune)
		if f.inbound {
			c.Ihave = slices.DeleteFunc(c.Ihave, func(m *pb.ControlIHave) bool { return f.excludes(m.GetTopicID()) })
		}
	}
	return proto.MarshalOptions{}.MarshalAppend(kept, &rpc)
}

func visible[T interface{ GetTopicID() string }](f *filter, messages []T) []T {
	return slices.DeleteFunc(messages, func(m T) bool { return f.hides(m.GetTopicID()) })
}

// withhold records a change of subscription, and reports whether the receiver must not get it.
func (f *filter) withhold(sub *pb.RPC_SubOpts) bool {
	topic := sub.GetTopicid()
	if sub.GetSubscribe() {
		f.noteSubscription(topic)
	}
	hidden := f.hides(topic)
	announced, known := f.announced[topic]
	switch {
	case !strings.HasPrefix(topic, f.gate.prefix) || len(topic) > maxTopicBytes:
	case !sub.GetSubscribe():
		delete(f.announced, topic)
		return hidden && !announced
	case known || len(f.announced) < maxRemembered:
		f.announced[topic] = announced || !hidden
	}
	return hidden
}

// refresh brings the receiver's view of the sender's subscriptions up to date.
func (f *filter) refresh() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stale.Store(false)
	var rpc pb.RPC
	for topic, announced := range f.announced {
		if f.hides(topic) {
			f.noteSubscription(topic)
		}
		if allowed := !f.hides(topic); allowed != announced {
			f.announced[topic] = allowed
			rpc.Subscriptions = append(rpc.Subscriptions, &pb.RPC_SubOpts{Topicid: &topic, Subscribe: &allowed})
		}
	}
	if len(rpc.Subscriptions) > 0 && !f.inbound {
		_ = f.stream.SetWriteDeadline(time.Now().Add(writeTimeout)) // that of pubsub's last write may have passed
	}
	if encoded, err := proto.Marshal(&rpc); err != nil || f.send(encoded) != nil {
		_ = f.stream.Reset() // pubsub then opens another
	}
}

// send writes an encoded RPC with its length, unless it is empty.
func (f *filter) send(encoded []byte) error {
	if len(encoded) == 0 {
		return nil
	}
	buffer := pool.Get(protowire.SizeBytes(len(encoded)))
	defer pool.Put(buffer)
	_, err := f.write(protowire.AppendBytes(buffer[:0], encoded))
	return err
}
