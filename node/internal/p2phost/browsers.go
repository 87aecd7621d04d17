// This file holds the transports for browsers.

package p2phost

import (
	"crypto/tls"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p"
	webrtc "github.com/libp2p/go-libp2p/p2p/transport/webrtc"
	"github.com/libp2p/go-libp2p/p2p/transport/websocket"
	webtransport "github.com/libp2p/go-libp2p/p2p/transport/webtransport"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/discovery/addrrank"
	"github.com/p2pnode/p2pnode/node/input"
)

// certificateRefresh is how often the files of a Certificate are read again, at most.
const certificateRefresh = time.Minute

// BrowserTransports enables the browser transports that the addresses in listen use, and no others. certificate is needed only for
// secure WebSocket. libp2p applies the host's connection gater and resource manager to these transports too.
func BrowserTransports(listen []multiaddr.Multiaddr, certificate *Certificate) libp2p.Option {
	uses := func(name string) bool {
		return slices.ContainsFunc(listen, func(addr multiaddr.Multiaddr) bool { return addrrank.BrowserTransport(addr) == name })
	}
	var options []libp2p.Option
	if uses("ws") {
		var secure []any
		if certificate != nil {
			secure = append(secure, websocket.WithTLSConfig(&tls.Config{
				GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certificate.Current(), nil },
			}))
		}
		options = append(options, libp2p.Transport(websocket.New, secure...))
	}
	if uses("webtransport") {
		options = append(options, libp2p.Transport(webtransport.New))
	}
	if uses("webrtc-direct") {
		options = append(options, libp2p.Transport(webrtc.New))
	}
	return libp2p.ChainOptions(options...)
}

// Certificate is a TLS certificate that follows its files, so that a renewal needs no restart. It is safe for concurrent use.
type Certificate struct {
	certFile, keyFile string

	mu      sync.Mutex
	current *tls.Certificate
	readAt  time.Time
}

// LoadCertificate reads a certificate chain and its private key from PEM files.
func LoadCertificate(certFile, keyFile string) (*Certificate, error) {
	pair, err := input.LoadKeyPair(certFile, keyFile)
	if err != nil {
		return nil, err
	}
	return &Certificate{certFile: certFile, keyFile: keyFile, current: &pair, readAt: time.Now()}, nil
}

// Current returns the certificate to present.
func (c *Certificate) Current() *tls.Certificate { return c.at(time.Now()) }

// at returns the certificate to present at time now. It keeps the previous one if the files are invalid, as they are halfway through
// a renewal.
func (c *Certificate) at(now time.Time) *tls.Certificate {
	c.mu.Lock()
	current, due := c.current, now.Sub(c.readAt) >= certificateRefresh
	if due {
		c.readAt = now
	}
	c.mu.Unlock()
	if !due {
		return current
	}
	pair, err := input.LoadKeyPair(c.certFile, c.keyFile)
	if err != nil {
		return current
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.current = &pair
	return c.current
}
