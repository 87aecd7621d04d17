// This file holds the change stream, on which a node tells a member of the latest change of the secret.
//
// The opener sends the ID of its change, and the other side answers with one byte whether it has that one. If not, the opener sends
// the text. The other side answers again once it has decided, and has dropped what it must.

package gate

import (
	"context"
	"crypto/sha256"
	"io"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/multiformats/go-multistream"
	"golang.org/x/time/rate"
)

func changeProtocol(network string) protocol.ID {
	return protocol.ID(namePrefix + network + "/change/1.0.0")
}

// The answers.
const (
	lacksChange byte = iota
	hasChange
)

// mayTell reports whether p may have c, which may be nil.
func (g *Gate) mayTell(c *Change, p peer.ID) bool {
	switch {
	case c == nil, !g.attached.Load().takesChanges:
		return false
	case g.Private():
		return c.Stays(p) && (g.Admits(p) || g.List().Empty()) // an authority may have revoked it since
	}
	return c.Stays(p) || g.record(p).Proved
}

// tell reports whether the peer on c has this node's change afterwards.
func (g *Gate) tell(ctx context.Context, c network.Conn) (has bool) {
	change := g.Change()
	if !g.mayTell(change, c.RemotePeer()) {
		return false
	}
	ctx, cancel := withRunningTime(ctx, exchangeTimeout)
	defer cancel()
	s, err := openOn(ctx, c, changeProtocol(g.attached.Load().Network))
	if err != nil {
		return false
	}
	defer s.Close()
	defer resetWith(ctx, s)()
	lazy, id, answer := multistream.NewMSSelect(s, s.Protocol()), change.ID(), make([]byte, 1)
	if _, err := lazy.Write(id[:]); err != nil {
		return false
	}
	if _, err := io.ReadFull(lazy, answer); err != nil || answer[0] == hasChange {
		return err == nil
	}
	if _, err := lazy.Write(change.appendText(nil)); err != nil || s.CloseWrite() != nil {
		return false
	}
	_, err = io.ReadFull(lazy, answer)
	return err == nil && answer[0] == hasChange
}

// tellLater runs tell in the background, if there is anything to tell. The next connection repeats it.
func (g *Gate) tellLater(c network.Conn) {
	if g.Change() != nil {
		g.spawn(func(ctx context.Context) { g.tell(ctx, c) })
	}
}

// serveChange handles the change stream, which any peer may open.
func (g *Gate) serveChange(s network.Stream) {
	ctx, cancel := withRunningTime(context.Background(), exchangeTimeout)
	defer cancel()
	defer resetWith(ctx, s)()
	defer s.Close()
	var id [sha256.Size]byte
	answer := func() (has bool) {
		held, result := g.Change(), lacksChange
		if held != nil && held.ID() == id {
			result = hasChange
		}
		_, _ = s.Write([]byte{result}) // the next read fails too, or the peer tells this node again
		return result == hasChange
	}
	if _, err := io.ReadFull(s, id[:]); err != nil || answer() || !g.countTelling(s.Conn()) {
		return
	}
	text, err := io.ReadAll(io.LimitReader(s, maxChangeText))
	if told, _, _ := parseChange(text); err == nil && told != nil && told.ID() == id {
		g.respond(ctx, told, s.Conn())
	}
	answer()
}

// countTelling records that the peer on c sends a change, and reports whether it may.
func (g *Gate) countTelling(c network.Conn) (allowed bool) {
	g.updateConn(c, func(v *connState) {
		if v.tellings == nil {
			v.tellings = rate.NewLimiter(rate.Every(exchangeTimeout), MaxRequests)
		}
		allowed = v.tellings.Allow()
	})
	return allowed
}
