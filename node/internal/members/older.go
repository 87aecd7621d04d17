// This file names the members that run a release with which this one is not meant to work.

package members

import (
	"fmt"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// oldestMinor is that of release 0.8, the oldest whose nodes work beside this one.
const oldestMinor = 8

// reportOlder warns of the live members that are known to run a release before 0.8.
func (o *Monitor) reportOlder(r *feature.Report) {
	older := slices.DeleteFunc(slices.Clone(r.Members), func(m replica.Member) bool {
		return m.Self || m.Status != "alive" || !isOlder(m, o.protocolsOf(m.ID))
	})
	if len(older) == 0 {
		return
	}
	p := feature.Warn("member-too-old", "members run a release before 0.8: "+feature.JoinLimited(older, feature.Label),
		"upgrade every node to 0.8 first, or stop all nodes for the upgrade")
	r.AddProblems(p)
	r.Add(p.Check("releases"))
}

// protocolsOf returns what a peer has announced on a present connection. What an earlier one announced may precede an upgrade.
func (o *Monitor) protocolsOf(id peer.ID) []protocol.ID {
	if len(o.Host.Network().ConnsToPeer(id)) == 0 {
		return nil
	}
	protocols, _ := o.Host.Peerstore().GetProtocols(id) // none is no evidence
	return protocols
}

// isOlder reports whether there is evidence that m runs a release before 0.8. A missing protocol is none: a node that only pulls
// serves no pushes, and one that starts can answer identify before it has registered any protocol.
func isOlder(m replica.Member, protocols []protocol.ID) bool {
	servesPush := func(versions ...string) bool {
		return slices.ContainsFunc(protocols, func(id protocol.ID) bool {
			_, version, found := strings.Cut(string(id), "/push/")
			return found && strings.HasPrefix(string(id), "/p2pnode/") && slices.Contains(versions, version)
		})
	}
	version, isNode := strings.CutPrefix(m.Agent, "p2pnode/")
	switch {
	case isNode && strings.HasPrefix(version, "0.7.") && !strings.Contains(version, "-"):
		return true // it serves the same protocols as later releases
	case servesPush("4.0.0"):
		return false // an application may give an embedded node a version of its own
	case servesPush("1.0.0", "2.0.0", "3.0.0"):
		return true
	case !isNode:
		return false
	case m.Topics == nil:
		return true // releases 0.1 and 0.2 call themselves "devel", and later ones sign their topics with their agent
	case strings.Contains(version, "-"):
		return false // a pseudo-version names the last tag before its commit
	}
	var minor int
	_, err := fmt.Sscanf(version, "0.%d", &minor)
	return err == nil && minor < oldestMinor
}
