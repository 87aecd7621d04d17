// Package statetest builds states for the tests of the holder's components.
package statetest

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Start is the time of all writes.
var Start = time.Unix(1_700_000_000, 0)

// New returns an empty state of a topic.
func New(topic string) *gossipstate.State {
	return gossipstate.New(gossipstate.DefaultConfig(wire.Domain{Network: "test", Topic: topic}))
}

// Prepare returns a change of self's namespace. Its signature is not valid, since no component checks one.
func Prepare(state *gossipstate.State, self gossipstate.Self, mutations ...gossipstate.Mutation) (*gossipstate.Pending, error) {
	return state.Prepare(self, mutations, func([]byte) []byte { return make([]byte, 64) }, Start, 0)
}

// Set writes a key of owner in generation 1, and returns the new digest. It panics if the state refuses the write.
func Set(state *gossipstate.State, owner wire.ID, key, value string) wire.Digest {
	pending, err := Prepare(state, gossipstate.Self{ID: owner, Generation: 1}, gossipstate.Mutation{Key: key, Value: []byte(value)})
	if err != nil {
		panic(err)
	}
	state.Install(pending)
	return pending.Digest()
}
