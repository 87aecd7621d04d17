// This file wires the consensus group into the node.

package node

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/node/consensus"
	"github.com/p2pnode/p2pnode/node/internal/p2phost"
)

// voterConnections is the number of inbound connections that a voter accepts beyond the usual limit, for its clients (guess).
const voterConnections = 256

// Consensus returns the node's access to the voter group, which provides locks and the total-order log. It is never nil: without
// consensus.voters, its requests fail with consensus.ErrNotConfigured.
func (n *Node) Consensus() *consensus.Client { return n.consensus }

func (n *Node) makeConsensus() (err error) {
	c, cfg := &n.cfg.Consensus, consensus.DefaultConfig()
	cfg.Voters, cfg.Clients, cfg.AnyClient = decodePeers(c.Voters), decodePeers(c.Clients), n.cfg.Profile == ProfileLocal
	cfg.Topic, cfg.Dir, cfg.Logger = c.Topic, n.cfg.DataDir, n.log
	cfg.TrustMembers = n.trusted()
	cfg.ElectionTimeout = cmp.Or(c.ElectionTimeout, cfg.ElectionTimeout)
	if n.consensus, err = consensus.New(n.replica, cfg); err != nil {
		return NewError(CodeBadConfig, err, "consensus.voters: "+err.Error(), "list the peer ids of p2pnode nodes")
	}
	return nil
}

// decodePeers decodes ids that have passed validation.
func decodePeers(ids []string) (peers []peer.ID) {
	for _, s := range ids {
		if id, err := peer.Decode(s); err == nil {
			peers = append(peers, id)
		}
	}
	return peers
}

// consensusResources returns what the resource manager must allow for requests to the voters, which can wait for a long time.
func (n *Node) consensusResources(self peer.ID) (extra []p2phost.Allowance) {
	voters := decodePeers(n.cfg.Consensus.Voters)
	if len(voters) == 0 {
		return nil
	}
	a := p2phost.Allowance{Protocol: consensus.ProtocolID(n.cfg.Network.Name)}
	if slices.Contains(voters, self) {
		a.Connections = voterConnections
	}
	return []p2phost.Allowance{a}
}

func (v *validator) consensus(c *ConsensusConfig, topics []string) {
	for i, id := range c.Voters {
		v.require(!slices.Contains(c.Voters[:i], id), "consensus.voters", strconv.Quote(id), "is listed twice")
	}
	v.require(c.Topic == "" || slices.Contains(topics, c.Topic), "consensus.topic", strconv.Quote(c.Topic), "must be one of network.topics")
}
