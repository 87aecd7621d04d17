package main

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// beatEvery is the beat interval of fake owners. It is the maximum, so that few beats keep many owners alive.
const beatEvery = wire.MaxBeatInterval

// hour is the length of the beat chain of an owner that must stay alive: enough for an hour.
const hour = uint32(time.Hour / beatEvery)

// owner is a fake identity that signs arbitrary state. It follows the protocol unless an assault breaks a rule on
// purpose.
type owner struct {
	key     crypto.PrivKey
	peer    peer.ID
	id      gossipstate.ID
	network string
	chain   *liveness.Chain
	born    time.Time
	self    gossipstate.Self
	states  map[string]*gossipstate.State // by topic
	records uint64                        // sequence number of its newest peer record
}

// newOwner creates an owner whose beat chain has the given length.
func newOwner(network string, beats uint32) *owner {
	key, _, err := crypto.GenerateEd25519Key(rand.Reader)
	must(err)
	id, err := peer.IDFromPrivateKey(key)
	must(err)
	o := &owner{key: key, peer: id, network: network, born: time.Now(), states: map[string]*gossipstate.State{}}
	o.id, err = replica.OwnerOf(id)
	must(err)
	o.self = gossipstate.Self{ID: o.id, Generation: gossipstate.Generation(o.born.Unix() << 16)}
	var seed [16]byte
	rand.Read(seed[:])
	o.chain = liveness.NewChain(o.id, o.self.Generation, seed, beats)
	return o
}

// beat returns the number of the beat that is due at now.
func (o *owner) beat(now time.Time) uint32 {
	return min(uint32(now.Sub(o.born)/beatEvery), o.chain.Length())
}

// must panics on an error that only a bug in this program can cause.
func must(err error) {
	if err != nil {
		panic(fmt.Sprintf("hostile: %v", err))
	}
}

// binary8 encodes n as eight big-endian bytes.
func binary8(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func (o *owner) sign(message []byte) []byte {
	signature, err := o.key.Sign(message)
	must(err)
	return signature
}

// state returns the owner's state on a topic, creating it if necessary.
func (o *owner) state(topic string) *gossipstate.State {
	if o.states[topic] == nil {
		o.states[topic] = gossipstate.New(gossipstate.DefaultConfig(wire.Domain{Network: o.network, Topic: topic}))
	}
	return o.states[topic]
}

// write changes the owner's state on a topic, or renews its digest if there are no mutations, and returns the update.
func (o *owner) write(topic string, mutations ...gossipstate.Mutation) wire.Update {
	self, s := o.self, o.state(topic)
	if topic == wire.Members {
		self.BeatAnchor, self.BeatT0 = o.chain.Anchor(), uint64(o.born.UnixMilli())
		self.BeatInterval, self.BeatLength = beatEvery, o.chain.Length()
	}
	before, _, _ := s.Digest(o.id)
	p, err := s.Prepare(self, mutations, o.sign, time.Now(), 0)
	must(err)
	s.Install(p)
	u, _ := s.Rumor(o.id, before.Version)
	return u
}

// all returns the owner's whole state on a topic, split into updates that each fit in a frame.
func (o *owner) all(topic string) []wire.Update {
	return o.states[topic].Updates(wire.Want{Owner: o.id}, wire.MaxFrame-1024)
}

// set returns a mutation that sets key to value.
func set(key string, value []byte) gossipstate.Mutation {
	return gossipstate.Mutation{Key: key, Value: value}
}

// description returns the keys with which a node describes itself. Nothing listens on its addresses.
func (o *owner) description() []gossipstate.Mutation {
	return []gossipstate.Mutation{
		set("node.name", []byte(o.id.String())), set("node.agent", []byte("p2pnode/hostile")), set("node.tags", []byte(`{"work":"true"}`)),
		set("node.addrs", o.record(nowhere())),
	}
}
