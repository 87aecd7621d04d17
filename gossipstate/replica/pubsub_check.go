// This file examines the application's pubsub, whose options the replica can neither choose nor ask for.

package replica

import (
	"reflect"
	"slices"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"

	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/edge"
)

// checkPubsub warns if pubsub cannot exchange rumors with nodes, and sets PullOnly if they would be rejected. It must precede Run.
func (r *Replica) checkPubsub() {
	defer r.logQueue.Flush() // Run may never be called
	if r.pubsub == nil || r.cfg.PullOnly {
		return
	}
	if fault := signingFault(r.pubsub, r.host.ID(), r.follows); fault != "" {
		r.log.Warn("pubsub "+fault+", so changes spread only by syncs, which is slower",
			"hint", "use pubsub.StrictSign with the host as the author, or set Config.PullOnly")
		r.cfg.PullOnly = true
		return
	}
	if r.unguarded && !r.follows && !edge.Supports(r.pubsub) {
		r.log.Warn("pubsub cannot send a rumor to chosen peers, so changes spread only by syncs, which is slower",
			"hint", "use gossipsub, or create pubsub on the host that Gate.Guard returns")
		r.cfg.PullOnly = true
		return
	}
	isStandard := func(id protocol.ID) bool { return slices.Contains(pubsub.GossipSubDefaultProtocols, id) }
	if !slices.ContainsFunc(r.host.Mux().Protocols(), isStandard) {
		r.log.Warn("pubsub has no standard protocol ID, so it exchanges no rumors with nodes",
			"hint", "add pubsub.GossipSubID_v11 to pubsub.WithGossipSubProtocols")
	}
}

// signingFault returns why ps would drop rumors or send invalid ones, or "".
//
// Pubsub has no accessor for these options, and a test message would reach the application's validators and tracers. The
// fields are therefore read by reflection. A version of pubsub that lacks them passes the check.
func signingFault(ps *pubsub.PubSub, self peer.ID, follows bool) string {
	fields := reflect.ValueOf(ps).Elem()
	policy, author := fields.FieldByName("signPolicy"), fields.FieldByName("signID")
	if !policy.CanUint() || author.Kind() != reflect.String {
		return ""
	}
	switch {
	case policy.Uint() == uint64(pubsub.StrictNoSign):
		return "has the signature policy StrictNoSign"
	case follows: // it only receives and forwards
		return ""
	case policy.Uint() == 0:
		return "does not sign its messages"
	case author.String() != string(self):
		return "signs its messages as another peer"
	}
	return ""
}
