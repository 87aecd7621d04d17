package node

import (
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// recoveryProblems reports writes of this node that its store has lost and that cannot be recovered from peers.
func recoveryProblems(r replica.Recovery, members []replica.Member) []Problem {
	p := Problem{Level: "error", Code: CodeRecoveryBlocked}
	switch {
	case r.Blocked != nil:
		p.Detail = fmt.Sprintf("peers hold writes that this node's store has lost, and it cannot merge them: %v", r.Blocked)
		p.Hint = "delete keys that this node has written since it started, or free disk space; peers reject its new writes until then"
	case len(r.Holders) > 0:
		p.Level = "warn" // a peer's claim, which is not verified
		p.Detail = "writes that this node's store has lost are held by members that it cannot reach: " +
			joinLimited(r.Holders, func(id peer.ID) string { return labelOf(id, members) })
		p.Hint = "make sure this node can connect to those members, directly or through a relay; they reject its new writes until then"
	default:
		return nil
	}
	return []Problem{p}
}
