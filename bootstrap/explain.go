package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/sec"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	ma "github.com/multiformats/go-multiaddr"
	"github.com/quic-go/quic-go"

	"github.com/p2pnode/p2pnode/bootstrap/errno"
)

// result is the outcome of one attempt to reach a peer. Among several addresses the most informative result counts,
// which is the largest value.
type result int

const (
	resultOther      result = iota
	resultDNS               // a name could not be resolved
	resultTimeout           // there was no response
	resultRefused           // the host refused the connection
	resultSecurity          // the port is open, but the security handshake failed
	resultIDMismatch        // a different peer answered
	resultOK
	results // the number of results
)

// failure is a result and its explanation.
type failure struct {
	result result
	text   string
}

// errNoRecords means that a name exists, but none of its records is for the wanted peer.
var errNoRecords = errors.New("the DNS name lists no address of this peer")

// errOwnAddress means that an address without a peer ID leads to this host.
var errOwnAddress = errors.New("the address belongs to this node")

// explain classifies and describes the error of one address. waited is how long the attempt took.
func explain(addr ma.Multiaddr, err error, waited time.Duration) failure {
	var (
		mismatch sec.ErrPeerIDMismatch
		lookup   *net.DNSError
	)
	switch {
	case errors.As(err, &mismatch):
		return failure{resultIDMismatch, fmt.Sprintf("%s is %s, not %s (that node has a new identity, or two nodes share the port)",
			hostPort(addr), mismatch.Actual, mismatch.Expected)}
	case errors.Is(err, errNoRecords) && startsWith(addr, ma.P_DNSADDR): // the resolver skips a record that is no multiaddr
		return failure{resultDNS, errNoRecords.Error() + "; a record must not end with the secret: see 'p2pnode id --addrs --plain'"}
	case errors.Is(err, errNoRecords):
		return failure{resultDNS, errNoRecords.Error()}
	case errors.As(err, &lookup):
		return failure{resultDNS, explainLookup(lookup)}
	case errno.Is(err, syscall.ECONNREFUSED):
		return failure{resultRefused, "connection refused (host up, nothing on that port)"}
	case errno.Is(err, syscall.EHOSTUNREACH), errno.Is(err, syscall.ENETUNREACH):
		return failure{resultOther, "no route to that host (is this machine online?)"}
	case errors.Is(err, swarm.ErrDialToSelf):
		return failure{resultIDMismatch, "the address belongs to this node, but has a different peer id"}
	case errors.Is(err, swarm.ErrNoTransport):
		return failure{resultOther, "this node has no transport for the address"}
	case errors.Is(err, swarm.ErrNoGoodAddresses), errors.Is(err, swarm.ErrAllDialsFailed):
		return failure{resultOther, "not dialled: libp2p considers the address unusable"}
	case errors.Is(err, swarm.ErrGaterDisallowedConnection):
		return failure{resultOther, "this node does not allow that connection"}
	case errors.Is(err, swarm.ErrDialRefusedBlackHole):
		return failure{resultTimeout, "not dialled: no recent UDP or IPv6 dial from this node has succeeded"}
	case errors.Is(err, network.ErrResourceLimitExceeded):
		return failure{resultOther, "this node has reached its connection limit"}
	case isRelayStatus(err, "RESOURCE_LIMIT_EXCEEDED"):
		return failure{resultRefused, "the relay has reached its limit of connections (kubo: 16 for one peer); wait, or name further peers"}
	case isRelayStatus(err, "NO_RESERVATION"):
		return failure{resultRefused, "the peer has no reservation at that relay"}
	case isRelayStatus(err, "CONNECTION_FAILED"):
		return failure{resultRefused, "the relay cannot connect to the peer, which may have gone or have too many connections"}
	case isTimeout(err):
		return failure{resultTimeout, fmt.Sprintf("no answer in %.0f s (firewall, or wrong address)", max(1, waited.Seconds()))}
	case isHandshake(err):
		return failure{resultSecurity, "the port is open, but the libp2p security handshake failed"}
	}
	return failure{resultOther, firstLine(err)}
}

func explainLookup(err *net.DNSError) string {
	switch {
	case err.IsNotFound:
		return "name not found"
	case err.IsTimeout:
		return "no answer from the name server"
	}
	return "DNS lookup failed: " + err.Err
}

func isTimeout(err error) bool {
	var timeout net.Error
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) ||
		errors.As(err, &timeout) && timeout.Timeout()
}

// isHandshake reports whether the security handshake failed. go-libp2p's upgrader, which runs it over TCP, has no
// sentinel error for that, so the text is matched.
func isHandshake(err error) bool {
	var transport *quic.TransportError
	return errors.As(err, &transport) && transport.ErrorCode.IsCryptoError() ||
		strings.Contains(err.Error(), "failed to negotiate security protocol")
}

// isRelayStatus reports whether a relay has refused a circuit with the given status. go-libp2p passes it on only as text.
func isRelayStatus(err error, status string) bool {
	return strings.Contains(err.Error(), "error opening relay circuit: "+status)
}

// hostPort returns the host and port of addr, for use in messages.
func hostPort(addr ma.Multiaddr) string {
	var host, port string
	ma.ForEach(addr, func(c ma.Component) bool {
		switch c.Protocol().Code {
		case ma.P_IP4, ma.P_IP6, ma.P_DNS, ma.P_DNS4, ma.P_DNS6:
			host = c.Value()
		case ma.P_TCP, ma.P_UDP:
			port = c.Value()
		}
		return host == "" || port == ""
	})
	if host == "" || port == "" {
		return addr.String()
	}
	return net.JoinHostPort(host, port)
}

func firstLine(err error) string {
	line, _, _ := strings.Cut(err.Error(), "\n")
	return line
}
