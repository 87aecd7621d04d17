// This file holds the transports, security protocols and stream muxer.

package hostopts

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/p2p/muxer/yamux"
	"github.com/libp2p/go-libp2p/p2p/security/noise"
	libp2ptls "github.com/libp2p/go-libp2p/p2p/security/tls"
	quic "github.com/libp2p/go-libp2p/p2p/transport/quic"
)

// measureRTT is how often yamux measures the round-trip time of a TCP connection to size its windows. The default of 30 s
// costs an idle node six packets per minute and connection. Keep-alives are not affected.
const measureRTT = 10 * time.Minute

// transports configures TCP, with the given constructor, and QUIC so that clock skew cannot prevent a connection. By default a
// host's TLS certificate is valid from one hour before it starts, and a peer whose clock is further behind rejects it. The
// certificate only proves a key, so QUIC uses one that is always valid, and TCP prefers Noise, which uses none.
func transports(newTCP any) (libp2p.Option, error) {
	certificate, err := certificateTemplate()
	if err != nil {
		return nil, err
	}
	// Copy the template: AutoNAT creates these transports again for its dialers, and libp2p writes each one's key into it.
	template := func(c *libp2ptls.IdentityConfig) {
		own := *certificate
		c.CertTemplate = &own
	}
	muxer := *yamux.DefaultTransport
	muxer.MeasureRTTInterval = measureRTT
	return libp2p.ChainOptions(
		libp2p.Transport(newTCP),
		libp2p.Transport(newQUIC, quic.WithTLSIdentityOption(template)),
		libp2p.Security(noise.ID, noise.New),
		libp2p.Security(libp2ptls.ID, libp2ptls.New),
		libp2p.Muxer(yamux.ID, coalescingMuxer{&muxer}),
	), nil
}

// certificateTemplate returns the template of a libp2p certificate that is valid from 1970 to RFC 5280's "no expiration"
// date.
func certificateTemplate() (*x509.Certificate, error) {
	var serials [2]*big.Int
	for i := range serials {
		var err error
		if serials[i], err = rand.Int(rand.Reader, big.NewInt(1<<62)); err != nil {
			return nil, fmt.Errorf("certificate: %w", err)
		}
	}
	return &x509.Certificate{
		SerialNumber: serials[0],
		Subject:      pkix.Name{SerialNumber: serials[1].String()}, // RFC 5280, 4.1.2.4 requires a non-empty issuer
		NotBefore:    time.Unix(0, 0),
		NotAfter:     time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
	}, nil
}
