// Package hostopts holds the libp2p options that the host of a node and that of a subscription share. They let a host connect
// although its clock is wrong or its network has long been down, and bound what it remembers about peers.
//
// Not a supported API: it may change in any release.
package hostopts

import (
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	"github.com/libp2p/go-libp2p/p2p/transport/tcp"
	webrtc "github.com/libp2p/go-libp2p/p2p/transport/webrtc"
	"github.com/libp2p/go-libp2p/p2p/transport/websocket"
	webtransport "github.com/libp2p/go-libp2p/p2p/transport/webtransport"
)

// Config holds what differs between hosts. The zero value dials TCP and QUIC.
type Config struct {
	// TCP is the constructor of the TCP transport, as for libp2p.Transport. If it is nil, libp2p's own is used.
	TCP any
	// Failures holds the addresses to dial last. It may be nil.
	Failures *Failures
	// DialsBrowserAddrs adds the transports of browsers, whose addresses are then dialled after the others.
	DialsBrowserAddrs bool
	// LocalDialTimeout limits the dial of one private or loopback address. If it is 0, libp2p's 5 s apply.
	LocalDialTimeout time.Duration
}

// New returns the options for one host: its transports, security protocols, stream muxer, peerstore and order of dials. It also
// turns off black hole detection, which after a long outage would block the dials that end it.
func New(cfg Config) (libp2p.Option, error) {
	if cfg.TCP == nil {
		cfg.TCP = tcp.NewTCPTransport
	}
	secured, err := transports(cfg.TCP)
	if err != nil {
		return nil, err
	}
	known, err := newPeerstore()
	if err != nil {
		return nil, err
	}
	dials := []swarm.Option{swarm.WithDialRanker(cfg.rank)}
	if cfg.LocalDialTimeout > 0 {
		dials = append(dials, swarm.WithDialTimeoutLocal(cfg.LocalDialTimeout))
	}
	options := []libp2p.Option{
		secured,
		libp2p.Peerstore(known),
		libp2p.SwarmOpts(dials...),
		libp2p.UDPBlackHoleSuccessCounter(nil),
		libp2p.IPv6BlackHoleSuccessCounter(nil),
	}
	if cfg.DialsBrowserAddrs {
		options = append(options, libp2p.Transport(websocket.New), libp2p.Transport(webtransport.New), libp2p.Transport(webrtc.New))
	}
	return libp2p.ChainOptions(options...), nil
}
