// This file checks adopted copies when they arrive, in a network with authorities: see keeper.Unverified.

package replica

import (
	"math"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/store"
)

const (
	// firstFetch is how long a node that is new to a topic may take to fetch all owners. Guess.
	firstFetch = 10 * time.Minute

	unverifiedRecord = "unverified/" // followed by the topic; see store.Store.SetLocal
)

// copyCheck holds the unverified copies of one topic.
type copyCheck struct {
	keeper.Unverified
	resumed      bool      // the store had state of other owners on the topic
	firstArrival time.Time // of another owner's state in this process
}

// load reads the stored set, after the topic's copies have been loaded.
func (c *copyCheck) load(st *store.Store, tt *topicState) error {
	for _, item := range tt.state.Items() {
		c.resumed = c.resumed || item.Owner != tt.self
	}
	stored, err := st.Local(unverifiedRecord + tt.name)
	if err != nil {
		return err
	}
	return c.Decode(stored)
}

func (c *copyCheck) save(st *store.Store, topic string) error {
	encoded, err := c.Encode()
	if err == nil {
		err = st.SetLocal(unverifiedRecord+topic, encoded)
	}
	c.Changed = err != nil
	return err
}

// arrived checks a change of another owner. What the operator imports, and what predates this node on the topic, is taken as it is.
func (c *copyCheck) arrived(tt *topicState, owner gossipstate.ID, change *gossipstate.Result, cause Cause, now time.Time) {
	if c.firstArrival.IsZero() {
		c.firstArrival = now
	}
	var acceptBefore uint64
	switch {
	case cause == CauseImport:
		acceptBefore = math.MaxUint64
	case cause != CauseRumor && change.Old.Version == 0 && !c.resumed && now.Sub(c.firstArrival) < firstFetch:
		acceptBefore = uint64(c.firstArrival.UnixMilli())
	}
	c.Check(tt.state, owner, change, acceptBefore, now)
}
