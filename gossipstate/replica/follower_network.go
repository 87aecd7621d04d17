// This file tells a follower's application that it has connected to a node of another network.

package replica

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// ErrWrongNetwork means that a Follower has met a node of another network, and none of its own.
var ErrWrongNetwork = errors.New("wrong network")

// wrongNetwork is the first node of another network that a follower has met.
type wrongNetwork struct {
	err error     // wraps ErrWrongNetwork; nil if there is no such node
	met time.Time // when err was set
}

// note examines a peer that is not a node of the network own. It ignores networks in which the host takes part too.
func (w *wrongNetwork) note(h host.Host, p peer.ID, own string, now time.Time) {
	if w.err != nil {
		return
	}
	protocols, _ := h.Peerstore().GetProtocols(p) // none if p is unknown
	for _, id := range protocols {
		name, _, _ := strings.Cut(strings.TrimPrefix(string(id), namePrefix), "/")
		if name == own || id != beatProtocol(name) || wire.CheckName("", name) != nil {
			continue
		}
		if !slices.Contains(h.Mux().Protocols(), SyncProtocol(name)) {
			w.err = fmt.Errorf("%w: %s belongs to network %q, this follower to %q; correct the name or the address",
				ErrWrongNetwork, p, name, own)
			w.met = now
		}
	}
}

// networkError returns an ErrWrongNetwork or nil. The application has Config.FirstSync to connect to the right node too.
func (t *loop) networkError(now time.Time) error {
	if t.redial.metNode || t.holder.Syncs.Succeeded() || now.Sub(t.foreign.met) < t.r.cfg.FirstSync {
		return nil
	}
	return t.foreign.err
}
