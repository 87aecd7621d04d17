// This file dials members at the addresses that they publish.

package replica

import (
	"context"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/libp2p/go-libp2p/core/record"
	"github.com/libp2p/go-libp2p/p2p/net/connmgr"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/discovery/addrrank"
	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
)

// dialRule returns the rule for the addresses of members.
func dialRule(h host.Host, cfg *Config) *addrrank.Rule {
	rule := &addrrank.Rule{Host: h, Trusted: cfg.Liveness.Trusting || cfg.Gate != nil && (*gate.Gate)(cfg.Gate).Private()}
	if gater := cfg.Gater; gater != nil {
		rule.Allows = func(p peer.ID, addr multiaddr.Multiaddr) bool {
			return gater.InterceptPeerDial(p) && gater.InterceptAddrDial(p, addr)
		}
	}
	return rule
}

// dialTarget returns the peer ID of owner, after adding its signed addresses to the peerstore.
func (t *loop) dialTarget(owner gossipstate.ID) peer.ID {
	p := PeerOf(owner)
	t.r.host.Peerstore().AddAddrs(p, t.r.prober.Dialable(p, signedAddrs(t.view, owner)), peerstore.TempAddrTTL)
	return p
}

func (r *Replica) isConnected(p peer.ID) bool {
	return r.host.Network().Connectedness(p) != network.NotConnected
}

// connect dials member, through a relay if necessary, unless it is connected. The caller must limit its rate of attempts.
func (r *Replica) connect(ctx context.Context, why conns.Reason, member gossipstate.ID) error {
	var p peer.ID
	if err := r.do(ctx, func(t *loop) { p = t.dialTarget(member) }); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(network.WithAllowLimitedConn(ctx, syncService), policy.SyncTimeout)
	defer cancel()
	return conns.Dial(ctx, r.host, why, peer.AddrInfo{ID: p})
}

// countPeers returns the number of connected peers, and how many the connection manager wants to keep. limited is false on an
// application's host, where the application may use any connection.
func (r *Replica) countPeers() (count, limit int, limited bool) {
	m, ok := r.host.ConnManager().(*connmgr.BasicConnMgr)
	if !ok || !r.cfg.OwnsHost {
		return 0, 0, false
	}
	return len(r.host.Network().Peers()) - r.gate.Readers(), m.GetInfo().HighWater, true
}

func (r *Replica) hasExcessPeers() bool {
	count, limit, limited := r.countPeers()
	return limited && count > limit
}

// signedAddrs returns the addresses in owner's signed peer record, or nil if it has published no valid one.
func signedAddrs(view *holder.View, owner gossipstate.ID) []multiaddr.Multiaddr {
	return recordAddrs(owner, view.Described(owner, holder.KeyAddrs))
}

// recordAddrs returns the addresses in encoded, or nil if it is not a peer record of owner. The record must come from the
// owner's own state. Its digest has then authenticated it, so the record's signature is not verified.
func recordAddrs(owner gossipstate.ID, encoded []byte) []multiaddr.Multiaddr {
	if len(encoded) == 0 {
		return nil
	}
	envelope, err := record.UnmarshalEnvelope(encoded)
	if err != nil {
		return nil
	}
	untyped, err := envelope.Record()
	if err != nil {
		return nil
	}
	if rec, ok := untyped.(*peer.PeerRecord); ok && rec.PeerID == PeerOf(owner) {
		return rec.Addrs
	}
	return nil
}
