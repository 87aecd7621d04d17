// This file opens the asker's streams, and the connections that they need.

package query

import (
	"context"
	"errors"
	"strings"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	"github.com/multiformats/go-multistream"

	"github.com/p2pnode/p2pnode/bootstrap/errno"
	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

const (
	// maxDials bounds the connections that all queries together are opening, or have opened and will close again (guess).
	maxDials = 32
	// dialTurn is how long one dial may take before the next target has its turn, so that silent members cannot use up the whole
	// timeout of the others. It is the handshake timeout of libp2p's QUIC.
	dialTurn = 5 * time.Second
	// redialDelay lets libp2p discard the results of a failed dial before the next one starts (guess).
	redialDelay = 10 * time.Millisecond
	// collectTurn is how long a collect holds a temporary connection before the next target has its turn (guess).
	collectTurn = time.Second
)

var errNotConnected = errors.New("no connection to the member could be opened in time")

// open opens a stream to target, dialling it if necessary. The caller must call release after the exchange, even if open failed. If the
// connection is new and the host has too many to keep it, temporary is true and release closes it.
func (s *Service) open(ctx context.Context, target peer.ID) (_ network.Stream, temporary bool, release func(), _ error) {
	unprotect := conns.Hold(s.host, conns.Request, target)
	if s.host.Network().Connectedness(target) != network.NotConnected {
		stream, err := s.replica.Stream(ctx, target, s.protocol)
		return stream, false, unprotect, err
	}
	for ctx.Err() == nil {
		select {
		case s.dials <- struct{}{}:
		case <-ctx.Done():
			return nil, false, unprotect, errNotConnected
		}
		stream, again, err := s.dial(ctx, target)
		if again {
			<-s.dials
			continue
		}
		if len(addrs.PeersExceptReaders(s.host)) <= s.keepPeers {
			<-s.dials
			return stream, false, unprotect, err
		}
		return stream, true, func() {
			unprotect()
			conns.HangUp(s.host, target)
			<-s.dials
		}, err
	}
	return nil, false, unprotect, errNotConnected
}

// dial connects to target and opens a stream. again reports that the attempt timed out, as it does when packets are lost. Repeating it
// is safe, because no request was sent.
func (s *Service) dial(ctx context.Context, target peer.ID) (_ network.Stream, again bool, _ error) {
	began := time.Now()
	turn, cancel := context.WithTimeout(ctx, dialTurn)
	defer cancel()
	stream, err := s.dialOnce(turn, target)
	if _, failed := errors.AsType[*swarm.DialError](err); failed && !errno.Is(err, syscall.ECONNREFUSED) {
		// The error may be that of an earlier dial, which this one joined or which left a backoff as it ended.
		select {
		case <-time.After(redialDelay):
			stream, err = s.dialOnce(turn, target)
		case <-turn.Done():
		}
	}
	if err == nil || errno.Is(err, syscall.ECONNREFUSED) || errors.Is(err, replica.ErrNotAdmitted) {
		return stream, false, err
	}
	// The transports report their timeouts with different errors, so the duration decides.
	return nil, ctx.Err() != nil || time.Since(began) >= dialTurn/2, err
}

// dialOnce opens a stream regardless of the backoff of earlier dials, which would hide a member that has just come back.
func (s *Service) dialOnce(ctx context.Context, target peer.ID) (network.Stream, error) {
	conns.ClearBackoff(s.host, target)
	return s.replica.Stream(ctx, target, s.protocol)
}

// explain turns the error of an exchange into a reason and one line of text.
func explain(err error) (Reason, string) {
	var dial *swarm.DialError
	switch {
	case errors.Is(err, multistream.ErrNotSupported[protocol.ID]{}):
		return Unsupported, "the member runs a version of p2pnode without queries"
	case errors.Is(err, errMalformed):
		return Malformed, err.Error()
	case errors.Is(err, replica.ErrNotAdmitted):
		return Unreachable, replica.ErrNotAdmitted.Error()
	case errno.Is(err, syscall.ECONNREFUSED):
		return Unreachable, "connection refused"
	case errors.Is(err, swarm.ErrNoAddresses), errors.Is(err, swarm.ErrNoGoodAddresses):
		return Unreachable, "no usable address of the member is known"
	case errors.Is(err, swarm.ErrDialBackoff):
		return Unreachable, "a recent dial failed"
	case errors.As(err, &dial) && len(dial.DialErrors) > 0:
		err = dial.DialErrors[0].Cause
	}
	line, _, _ := strings.Cut(err.Error(), "\n")
	return Unreachable, string(refusal(Unreachable, line).body)
}
