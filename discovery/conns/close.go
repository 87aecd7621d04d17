// This file closes connections. A connection is unusable afterwards even if its transport reports an error, so none is returned.

package conns

import (
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
)

// commonProtocols begin the IDs of the streams that libp2p opens on every connection, whether or not anything needs it.
var commonProtocols = []string{"/meshsub/", "/floodsub/", "/ipfs/id/", "/ipfs/ping/"}

// Close closes c with an error code for its peer. On an application's host, it does so only if this package has opened c.
func Close(h host.Host, c network.Conn, code network.ConnErrorCode) {
	var allowed bool
	driverOf(h).with(c.RemotePeer(), func(t *table) { allowed = t.mayClose(c.RemotePeer(), c.ID()) })
	switch {
	case !allowed:
	case code == network.ConnNoError:
		_ = c.Close()
	default:
		_ = c.CloseWithError(code)
	}
}

// Disconnect calls Close for all connections of p, whatever uses them.
func Disconnect(h host.Host, p peer.ID, code network.ConnErrorCode) {
	for _, c := range h.Network().ConnsToPeer(p) {
		Close(h, c, code)
	}
}

// CloseDead closes a connection whose path has failed, and returns its origin, with which the caller dials the replacement. On an
// application's host, the caller needs the application's consent.
func CloseDead(h host.Host, c network.Conn) Reason {
	origin := Origin(h, c)
	_ = c.Close()
	return origin
}

// HangUp closes the connections that this package has opened to p, unless p is held or protected, or another protocol uses them.
func HangUp(h host.Host, p peer.ID) {
	for _, c := range h.Network().ConnsToPeer(p) {
		var unused bool
		driverOf(h).with(p, func(t *table) { unused = t.isUnused(p, c.ID()) })
		if unused && !IsProtected(h, p) && !CarriesOthers(c, "/p2pnode/") {
			_ = c.Close()
		}
	}
}

// CarriesOthers reports whether c has a stream whose protocol is not a common one, and begins with none of prefixes. The streams of an
// application and the circuits of a relay are examples.
func CarriesOthers(c network.Conn, prefixes ...string) bool {
	expected := slices.Concat(commonProtocols, prefixes)
	return slices.ContainsFunc(c.GetStreams(), func(s network.Stream) bool {
		id := string(s.Protocol()) // empty while it is negotiated
		return id != "" && !slices.ContainsFunc(expected, func(prefix string) bool { return strings.HasPrefix(id, prefix) })
	})
}

// IsProtected reports whether a claim, the application or a library protects p, with any tag but those in except. A connection manager
// cannot list its tags, so those are lifted for the question.
func IsProtected(h host.Host, p peer.ID, except ...string) bool {
	manager := h.ConnManager()
	for _, tag := range except {
		if manager.IsProtected(p, tag) {
			manager.Unprotect(p, tag)
			defer manager.Protect(p, tag)
		}
	}
	return manager.IsProtected(p, "")
}
