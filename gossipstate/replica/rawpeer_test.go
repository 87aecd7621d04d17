package replica

import (
	"context"
	"crypto/ed25519"
	"encoding/binary"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-msgio"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// author is an identity whose state a test signs directly, so that the state may be valid or not.
type author struct {
	key    crypto.PrivKey
	id     gossipstate.ID
	sign   wire.Signer
	chain  *liveness.Chain
	states map[string]*gossipstate.State
	self   gossipstate.Self
}

func newAuthor(t *testing.T) *author { return authorOf(t, newKey(t), "test") }

func authorOf(t *testing.T, key crypto.PrivKey, network string) *author {
	t.Helper()
	std, err := crypto.PrivKeyToStdKey(key)
	require.NoError(t, err)
	private := *std.(*ed25519.PrivateKey)
	a := &author{
		key: key, id: gossipstate.ID(private.Public().(ed25519.PublicKey)), states: map[string]*gossipstate.State{},
		sign: func(message []byte) []byte { return ed25519.Sign(private, message) },
	}
	for _, topic := range []string{"members", "main"} {
		a.states[topic] = gossipstate.New(gossipstate.DefaultConfig(wire.Domain{Network: network, Topic: topic}))
	}
	generation := gossipstate.Generation(time.Now().Unix() << 16)
	a.chain = liveness.NewChain(a.id, generation, [16]byte{1}, 200)
	a.self = gossipstate.Self{ID: a.id, Generation: generation}
	a.write(t, "members")
	return a
}

// write changes the author's state on a topic.
func (a *author) write(t *testing.T, topic string, mutations ...gossipstate.Mutation) {
	t.Helper()
	self := a.self
	if topic == wire.Members {
		self.BeatAnchor, self.BeatInterval, self.BeatLength = a.chain.Anchor(), 700*time.Millisecond, a.chain.Length()
	}
	p, err := a.states[topic].Prepare(self, mutations, a.sign, time.Now(), 0)
	require.NoError(t, err)
	a.states[topic].Install(p)
}

// set writes one key on "main".
func (a *author) set(t *testing.T, key, value string) {
	t.Helper()
	a.write(t, "main", gossipstate.Mutation{Key: key, Value: []byte(value)})
}

// updates returns the updates that bring a replica from the given version to the author's current state.
func (a *author) updates(topic string, from gossipstate.Version) []wire.Update {
	return a.states[topic].Updates(wire.Want{Owner: a.id, Version: from}, wire.MaxFrame-1024)
}

func (a *author) update(topic string) wire.Update { return a.updates(topic, 0)[0] }

// rawPeer is a libp2p host without a replica, whose frames the test writes directly.
type rawPeer struct {
	*author
	t     *testing.T
	host  host.Host
	on    string // network whose protocols it speaks
	seqno uint64
	rpc   network.Stream // the gossipsub stream to its only gossip peer

	serving sync.WaitGroup // stream handlers that are running
}

// raw adds a peer on the cluster's network.
func (c *cluster) raw() *rawPeer {
	c.t.Helper()
	a := newAuthor(c.t)
	h, _ := c.newHost(a.key)
	p := &rawPeer{author: a, t: c.t, host: h, on: "test"}
	c.t.Cleanup(func() {
		h.Close()
		p.serving.Wait()
	})
	return p
}

// stream opens a stream of one of the protocols, "sync" or "beat".
func (p *rawPeer) stream(n *node, name string) *rawStream {
	p.t.Helper()
	s, err := p.host.NewStream(context.Background(), n.host.ID(), protocol.ID("/p2pnode/"+p.on+"/"+name+"/1.0.0"))
	require.NoError(p.t, err)
	return &rawStream{t: p.t, Stream: s, r: msgio.NewVarintReaderSize(s, wire.MaxFrame), w: msgio.NewVarintWriter(s)}
}

// greeted returns a sync stream on which the hellos have been exchanged.
func (p *rawPeer) greeted(n *node) *rawStream {
	p.t.Helper()
	s := p.stream(n, "sync")
	s.send(&wire.SyncFrame{Hello: &wire.SyncHello{Topics: []wire.SyncSummary{{Topic: "members"}, {Topic: "main"}}}})
	require.NotNil(p.t, s.receive().Hello)
	return s
}

// push makes n request updates on a topic, and then sends them.
func (p *rawPeer) push(n *node, topic string, updates ...wire.Update) *rawStream {
	p.t.Helper()
	var owners []gossipstate.ID
	for _, u := range updates {
		owners = append(owners, u.Digest.Owner)
	}
	s := p.exchange(n, topic, owners...)
	for _, u := range updates {
		s.send(&wire.SyncFrame{Update: &wire.SyncUpdate{Topic: topic, Update: u}})
	}
	return s
}

// exchange returns a sync stream on which n is waiting for updates, because the peer has claimed newer states of owners
// on the topic.
func (p *rawPeer) exchange(n *node, topic string, owners ...gossipstate.ID) *rawStream {
	p.t.Helper()
	s := p.greeted(n)
	slices.SortFunc(owners, gossipstate.ID.Compare)
	list := &wire.SyncItems{Topic: topic}
	for _, owner := range slices.Compact(owners) {
		list.Items = append(list.Items, wire.Item{Owner: owner, Generation: 1 << 62, Version: 1 << 62})
	}
	s.send(&wire.SyncFrame{Items: list})
	for !s.receive().Done {
	}
	return s
}

// join sends the peer's state on "members" and "main" to n, which makes the peer a member.
func (p *rawPeer) join(n *node) {
	p.t.Helper()
	for _, topic := range []string{"members", "main"} {
		s := p.push(n, topic, p.updates(topic, 0)...)
		s.send(&wire.SyncFrame{Done: true})
		require.NoError(p.t, s.Close())
	}
	within(p.t, 5*time.Second, "the peer is a member", func() bool { return n.digest(p.t, "members", p.id).Version > 0 })
}

// rawStream sends frames of any kind.
type rawStream struct {
	t *testing.T
	network.Stream
	r msgio.ReadCloser
	w msgio.WriteCloser
}

func (s *rawStream) send(f *wire.SyncFrame) { s.sendBytes(wire.MarshalSyncFrame(f)) }

// sendBytes sends one frame. It ignores errors, because the other side may have reset the stream.
func (s *rawStream) sendBytes(b []byte) { _ = s.w.WriteMsg(b) }

// receive returns the next frame of a sync stream, or the zero frame if the stream has ended.
func (s *rawStream) receive() wire.SyncFrame {
	s.t.Helper()
	b, err := s.r.ReadMsg()
	if err != nil {
		return wire.SyncFrame{}
	}
	f, err := wire.UnmarshalSyncFrame(b)
	require.NoError(s.t, err)
	return f
}

// isReset waits until the other side has reset the stream.
func (s *rawStream) isReset(limit time.Duration) {
	s.t.Helper()
	require.NoError(s.t, s.SetReadDeadline(time.Now().Add(limit)))
	_, err := io.Copy(io.Discard, s.Stream)
	require.ErrorIs(s.t, err, network.ErrReset)
}

// wantEverything returns a frame that requests n's own state on "main".
func wantEverything(n *node) *wire.SyncFrame {
	return &wire.SyncFrame{Wants: &wire.SyncWants{Topic: "main", Wants: []wire.Want{{Owner: n.self}}}}
}

// publish sends a gossipsub message from the peer directly to n, bypassing any validator on the peer.
func (p *rawPeer) publish(n *node, network, topic string, data []byte) {
	p.t.Helper()
	p.gossip(n, p.message(network, topic, data))
}

// message returns a gossipsub message as pubsub would build it, with the next sequence number.
func (p *rawPeer) message(network, topic string, data []byte) *pubsubpb.Message {
	p.seqno++
	return &pubsubpb.Message{
		From: []byte(p.host.ID()), Topic: new(GossipTopic(network, topic)), Data: data, Seqno: binary.BigEndian.AppendUint64(nil, p.seqno),
	}
}

// gossip signs the messages that are unsigned, and sends all of them to n.
func (p *rawPeer) gossip(n *node, messages ...*pubsubpb.Message) {
	p.t.Helper()
	for _, m := range messages {
		if m.Signature == nil {
			unsigned, err := proto.Marshal(m)
			require.NoError(p.t, err)
			m.Signature, err = p.key.Sign(append([]byte(pubsub.SignPrefix), unsigned...))
			require.NoError(p.t, err)
		}
	}
	b, err := proto.Marshal(&pubsubpb.RPC{Publish: messages})
	require.NoError(p.t, err)
	if p.rpc == nil {
		p.rpc, err = p.host.NewStream(context.Background(), n.host.ID(), pubsub.GossipSubID_v11)
		require.NoError(p.t, err)
	}
	require.NoError(p.t, msgio.NewVarintWriter(p.rpc).WriteMsg(b))
}

// beats opens a beat stream.
func (p *rawPeer) beats(n *node) *rawStream { return p.stream(n, "beat") }

// serve answers the sync streams that n opens.
func (p *rawPeer) serve(n *node, answer func(*rawStream)) {
	p.host.SetStreamHandler(n.syncProtocol(), func(s network.Stream) {
		p.serving.Add(1)
		defer p.serving.Done()
		defer s.Close()
		answer(&rawStream{t: p.t, Stream: s, r: msgio.NewVarintReaderSize(s, wire.MaxFrame), w: msgio.NewVarintWriter(s)})
	})
}
