// This file holds the test for a path that silently drops large packets.

package netcheck

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"time"

	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

// packetSizes are the IP packet sizes that are tested: the MTUs of common tunnels, overlays and links.
var packetSizes = []int{576, 1200, 1280, 1300, 1350, 1360, 1380, 1400, 1410, 1420, 1430, 1440, 1450, 1460, 1472, 1480, 1492, 1500, 4000, 8000, 8900, 9000}

const (
	// headers4 and headers6 are the bytes of the IP and TCP headers, with timestamps.
	headers4 = 52
	headers6 = 72

	// packetPatience is how long the first test waits for an answer, besides four round trips. Linux retransmits after 200 ms.
	packetPatience = 400 * time.Millisecond
	connectTimeout = 5 * time.Second // as for a dial of libp2p
	mtuTestTimeout = 10 * time.Second

	// Messages of multistream-select. Every libp2p listener answers an unknown protocol before any handshake.
	selectHeader  = "\x13/multistream/1.0.0\n"
	selectRefusal = "\x03na\n"
	maxProposal   = 1000 // bytes; the limit is 1,024
)

// blackHoleMTU tests whether the path to the TCP listener of a peer silently drops large packets. If so, it returns the largest tested
// size that passes. Otherwise, or if the peer does not answer, it returns 0.
func blackHoleMTU(ctx context.Context, addr multiaddr.Multiaddr) int {
	ctx, cancel := context.WithTimeout(ctx, mtuTestTimeout)
	defer cancel()
	// Two connections must stall at the same size, which rules out packet loss and a peer that has stopped.
	mtu := stallsAbove(ctx, addr, packetPatience)
	if mtu == 0 || stallsAbove(ctx, addr, 2*packetPatience) != mtu {
		return 0
	}
	return mtu
}

// stallsAbove sends ever larger packets on a new connection, and returns the last size before one that gets no answer, or 0. If the
// kernel knows the path's MTU, it splits the larger ones and all are answered.
func stallsAbove(ctx context.Context, addr multiaddr.Multiaddr, patience time.Duration) (passed int) {
	kind, hostport, err := manet.DialArgs(addr)
	ip, isIP := addrs.IP(addr)
	if err != nil || !isIP {
		return 0
	}
	began := time.Now()
	conn, err := (&net.Dialer{Timeout: connectTimeout}).DialContext(ctx, kind, hostport)
	if err != nil {
		return 0
	}
	defer conn.Close()
	if socket, ok := conn.(*net.TCPConn); ok {
		_ = socket.SetLinger(0) // a FIN would wait behind the stalled data, and leave the peer's side open
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	patience += 4 * time.Since(began)
	if roundTrip(conn, []byte(selectHeader), []byte(selectHeader), connectTimeout) != nil {
		return 0
	}
	headers := headers6
	if ip.Is4() {
		headers = headers4
	}
	for _, size := range packetSizes {
		request, answer := proposals(size - headers)
		if err := roundTrip(conn, request, answer, patience); errors.Is(err, os.ErrDeadlineExceeded) {
			return passed
		} else if err != nil {
			break
		}
		passed = size
	}
	return 0
}

// proposals returns size bytes of proposals of unknown protocols, and the answer to them. size must be at least 130.
func proposals(size int) (request, answer []byte) {
	for n := (size-1)/maxProposal + 1; n > 0; n-- {
		length := (size-len(request))/n - 2 // without the varint
		request = append(binary.AppendUvarint(request, uint64(length)), bytes.Repeat([]byte{'/'}, length-1)...)
		request, answer = append(request, '\n'), append(answer, selectRefusal...)
	}
	return request, answer
}

func roundTrip(conn net.Conn, request, want []byte, timeout time.Duration) error {
	if err := conn.SetDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	if _, err := conn.Write(request); err != nil {
		return err
	}
	got := make([]byte, len(want))
	if _, err := io.ReadFull(conn, got); err != nil {
		return err
	}
	if !bytes.Equal(got, want) {
		return errors.New("the listener does not speak multistream-select")
	}
	return nil
}
