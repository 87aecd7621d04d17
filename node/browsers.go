// This file holds the configuration of the transports for browsers: WebSocket, WebTransport and WebRTC.

package node

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/libp2p/go-libp2p"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/discovery/addrrank"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/p2phost"
)

// browserForms lists the browser transports in error messages.
const browserForms = "for browsers also /tcp/PORT/ws, /tcp/PORT/wss, /udp/PORT/quic-v1/webtransport or /udp/PORT/webrtc-direct"

// browsers checks the settings that depend on each other. Malformed addresses are reported elsewhere.
func (v *validator) browsers(c *NetworkConfig) {
	v.require(c.TLSCert != "" || c.TLSKey == "", "network.tls_cert", `""`, "must be set together with network.tls_key")
	v.require(c.TLSKey != "" || c.TLSCert == "", "network.tls_key", `""`, "must be set together with network.tls_cert")
	listen := wellFormed(c.Listen)
	for _, addr := range listen {
		if addrrank.BrowserTransport(addr) != "ws" || len(addr) < 3 {
			continue
		}
		v.require(!addrs.IsSecureWebSocket(addr) || c.TLSCert != "", "network.listen", strconv.Quote(addr.String()),
			"needs a certificate in network.tls_cert and network.tls_key; behind a proxy that ends TLS, listen on /ws and announce /wss")
		shared := slices.ContainsFunc(listen, func(other multiaddr.Multiaddr) bool {
			return len(other) >= 2 && other[0].Code() == addr[0].Code() && other[1].Equal(&addr[1]) && addrs.KnownTransport(other[1:])
		})
		v.require(!shared || addr[1].Value() == "0", "network.listen", strconv.Quote(addr.String()), "needs a TCP port of its own")
	}
	unserved := func(field string, announced []string) {
		for _, addr := range wellFormed(announced) {
			name := addrrank.BrowserTransport(addr)
			served := slices.ContainsFunc(listen, func(own multiaddr.Multiaddr) bool { return addrrank.BrowserTransport(own) == name })
			v.require(name == "" || served, field, strconv.Quote(addr.String()), "needs a /"+name+" address in network.listen")
		}
	}
	unserved("network.announce", c.Announce)
	unserved("network.announce_add", c.AnnounceAdd)
}

// wellFormed parses multiaddrs and skips malformed ones.
func wellFormed(texts []string) (parsed []multiaddr.Multiaddr) {
	for _, s := range texts {
		if addr, err := multiaddr.NewMultiaddr(s); err == nil {
			parsed = append(parsed, addr)
		}
	}
	return parsed
}

// browserTransports returns the host option for the browser transports that listen uses.
func (n *Node) browserTransports(listen []multiaddr.Multiaddr) (libp2p.Option, error) {
	if !slices.ContainsFunc(listen, addrs.IsSecureWebSocket) {
		return p2phost.BrowserTransports(listen, nil), nil
	}
	certificate, err := n.cfg.loadCertificate()
	if err != nil {
		return nil, err
	}
	return p2phost.BrowserTransports(listen, certificate), nil
}

// forwardedForBrowsers returns the addresses for browsers of a node behind a 1:1 NAT, as in a cloud. An advertised
// public address with one of the node's own ports suggests that its other ports are forwarded too. A transport that
// is already advertised at a public address, such as that of a reverse proxy, gets no further one.
func forwardedForBrowsers(advertised, detected []multiaddr.Multiaddr) (all []multiaddr.Multiaddr) {
	public := multiaddr.FilterAddrs(advertised, manet.IsPublicAddr)
	listeners := multiaddr.FilterAddrs(detected, func(addr multiaddr.Multiaddr) bool {
		return len(addr) > 1 && !manet.IsIPLoopback(addr) && !addrs.IsCircuit(addr)
	})
	lacksPublic := func(listener multiaddr.Multiaddr) bool {
		return !slices.ContainsFunc(public, func(addr multiaddr.Multiaddr) bool {
			return addrrank.BrowserTransport(addr) == addrrank.BrowserTransport(listener)
		})
	}
	for _, outside := range multiaddr.FilterAddrs(public, addrs.Direct) {
		if !slices.ContainsFunc(listeners, func(own multiaddr.Multiaddr) bool { return own[1:].Equal(outside[1:]) }) {
			continue
		}
		_, isIP := addrs.IP(outside)
		for _, listener := range multiaddr.FilterAddrs(listeners, addrs.ForBrowsers, lacksPublic) {
			if !isIP || listener[0].Code() == outside[0].Code() {
				all = append(all, outside[:1].Encapsulate(listener[1:]))
			}
		}
	}
	return multiaddr.Unique(all)
}

// loadCertificate reads the certificate for /wss.
func (c *Config) loadCertificate() (*p2phost.Certificate, error) {
	certificate, err := p2phost.LoadCertificate(c.InDataDir(c.Network.TLSCert), c.InDataDir(c.Network.TLSKey))
	if err != nil {
		return nil, NewError(CodeBadConfig, err, fmt.Sprintf("can't load the certificate for /wss: %v", err),
			"set network.tls_cert and network.tls_key to PEM files; relative paths start in the data directory")
	}
	return certificate, nil
}
