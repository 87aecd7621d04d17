// This file asks peers again which protocols they serve.
//
// A peer may answer identify before it has registered its protocols, and libp2p drops the identify pushes that would correct
// that if many come from one subnet. A peer that seems to lack a protocol is therefore asked again whenever the age of its
// connection has doubled.

package replica

import (
	"context"
	"math/bits"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/p2p/protocol/identify"
	identifypb "github.com/libp2p/go-libp2p/p2p/protocol/identify/pb"
	"github.com/libp2p/go-msgio/pbio"
)

const (
	maxReidentified = 32      // connections at one maintenance; the others wait for the next doubling. Guess
	maxIdentify     = 8 << 10 // bytes of one message, as in libp2p
)

// reidentify asks the peers whose turn has come since the last call.
func (t *loop) reidentify(now time.Time) {
	r, last := t.r, t.reidentified
	t.reidentified = now
	due := slices.DeleteFunc(r.bare.Network().Conns(), func(c network.Conn) bool {
		doublings := func(at time.Time) int { return bits.Len(uint(max(0, at.Sub(c.Stat().Opened)/time.Second))) }
		return doublings(now) == doublings(last) || r.gate.HasSlot(c) || t.hasAllProtocols(c.RemotePeer())
	})
	t.rng.Shuffle(len(due), func(i, j int) { due[i], due[j] = due[j], due[i] })
	for _, c := range due[:min(len(due), maxReidentified)] {
		t.tasks.spawn(func(ctx context.Context) {
			if err := r.askProtocols(ctx, c); err != nil {
				r.log.Debug("cannot ask a peer for its protocols", "peer", c.RemotePeer(), "error", err)
			}
		})
	}
}

// hasAllProtocols reports whether p is known to serve all that this node would use.
func (t *loop) hasAllProtocols(p peer.ID) bool {
	r := t.r
	switch {
	case t.view.MayRead():
		return r.speaks(p, r.feedProtocol())
	case r.pushes && r.isNode(p):
		return r.speaks(p, r.syncProtocol()) && r.speaks(p, r.pushProtocol())
	}
	return r.speaks(p, r.syncProtocol())
}

// askProtocols runs identify on c, and treats the protocols that are new like those of a push. libp2p runs it only once.
func (r *Replica) askProtocols(ctx context.Context, c network.Conn) error {
	ctx, cancel := context.WithTimeout(network.WithAllowLimitedConn(ctx, syncService), identify.DefaultTimeout)
	defer cancel()
	stream, err := openOn(ctx, c, identify.ID)
	if err != nil {
		return err
	}
	defer stream.Close()
	defer resetWith(ctx, stream)()
	var answer identifypb.Identify
	if err := pbio.NewDelimitedReader(stream, maxIdentify).ReadMsg(&answer); err != nil {
		return err
	}
	p, protocols := c.RemotePeer(), protocol.ConvertFromStrings(answer.Protocols)
	added := slices.DeleteFunc(slices.Clone(protocols), func(id protocol.ID) bool { return r.speaks(p, id) })
	if len(added) == 0 {
		return nil
	}
	if err := r.bare.Peerstore().AddProtocols(p, added...); err != nil {
		return err
	}
	r.gate.NoteIdentity(c, answer.GetAgentVersion(), protocols)
	updates, err := r.bare.EventBus().Emitter(new(event.EvtPeerProtocolsUpdated))
	if err != nil {
		return err
	}
	defer updates.Close()
	return updates.Emit(event.EvtPeerProtocolsUpdated{Peer: p, Added: added})
}
