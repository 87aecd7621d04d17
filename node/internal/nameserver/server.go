// Package nameserver answers DNS queries from the service catalog. It is authoritative for one domain, and never asks another server.
//
// Package dns encodes and decodes the messages. Its Server is not used, because that starts a goroutine for each packet without a limit,
// and sets no deadline for writes.
package nameserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"sync"
	"syscall"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/miekg/dns"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"

	"github.com/p2pnode/p2pnode/bootstrap/errno"
	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// The limits of a server. All are guesses.
const (
	maxWorkers    = 4                     // goroutines that answer UDP queries
	maxConns      = 256                   // TCP connections; one more closes the least recently used
	tcpTimeout    = 10 * time.Second      // for a client to send a query and read its response
	socketBuffer  = 1 << 20               // bytes of UDP packets that may wait
	acceptBackoff = 50 * time.Millisecond // after an error such as a lack of file descriptors
)

// Config configures a Server. The caller has validated it.
type Config struct {
	Listen     string // HOST:PORT
	Domain     string
	Datacenter string // a label that names may have in front of Domain
	TTL        time.Duration
	Catalog    func() (*service.Catalog, error) // must not block; an error is answered with SERVFAIL
}

// Server serves DNS over UDP and TCP.
type Server struct {
	zone *zone
	udp  *net.UDPConn
	tcp  net.Listener
}

// Listen opens the sockets. The caller must call Run or Close.
func Listen(cfg Config) (*Server, error) {
	tcp, err := net.Listen("tcp", cfg.Listen)
	if err != nil {
		return nil, listenError(cfg.Listen, err)
	}
	addr := (*net.UDPAddr)(tcp.Addr().(*net.TCPAddr))
	udp, err := net.ListenUDP("udp", addr)
	if err != nil {
		tcp.Close()
		return nil, listenError(cfg.Listen, err)
	}
	// The server works without these options, which not every system and address family has.
	_ = udp.SetReadBuffer(socketBuffer)
	_ = udp.SetWriteBuffer(socketBuffer) // on macOS it limits the size of a response
	if addr.IP.IsUnspecified() {         // a response must come from the address that the query was sent to
		_ = ipv4.NewPacketConn(udp).SetControlMessage(ipv4.FlagDst, true)
		_ = ipv6.NewPacketConn(udp).SetControlMessage(ipv6.FlagDst, true)
	}
	return &Server{zone: newZone(cfg), udp: udp, tcp: tcp}, nil
}

func listenError(addr string, err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err
	}
	detail := fmt.Sprintf("dns.listen %s: %v", addr, err)
	switch {
	case errno.Is(err, syscall.EADDRINUSE):
		return feature.NewError("port-in-use", err, detail, "stop the process that listens there, or choose another port")
	case errors.Is(err, os.ErrPermission):
		return feature.NewError("listen-lost", err, detail, "use a port above 1023, such as 8600, and forward the domain from the system's resolver")
	}
	return feature.NewError("listen-lost", err, detail, "use an address of this machine, such as 127.0.0.1:8600")
}

// Feature serves queries and counts them. It does nothing if s is nil.
func (s *Server) Feature() feature.Feature {
	if s == nil {
		return feature.Feature{}
	}
	return feature.Feature{Run: s.Run, Metrics: s.zone.metrics}
}

// Run serves queries until ctx ends, and then closes the server.
func (s *Server) Run(ctx context.Context) error {
	var running sync.WaitGroup
	for range min(runtime.GOMAXPROCS(0), maxWorkers) {
		running.Go(s.serveUDP)
	}
	running.Go(s.serveTCP)
	<-ctx.Done()
	s.Close()
	running.Wait()
	return nil
}

// Close closes the sockets. It is idempotent, and s may be nil.
func (s *Server) Close() {
	if s != nil {
		s.udp.Close()
		s.tcp.Close()
	}
}

func (s *Server) serveUDP() {
	in, out := make([]byte, dns.DefaultMsgSize), make([]byte, dns.DefaultMsgSize)
	for {
		n, session, err := dns.ReadFromSessionUDP(s.udp, in)
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil {
			continue // it concerns one packet
		}
		from := client{ip: session.RemoteAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()}
		if response := s.zone.respond(in[:n], out, from); response != nil {
			_, _ = dns.WriteToSessionUDP(s.udp, response, session) // the client retries
		}
	}
}

func (s *Server) serveTCP() {
	var serving sync.WaitGroup
	defer serving.Wait()
	open, _ := lru.NewWithEvict(maxConns, func(conn net.Conn, _ struct{}) { conn.Close() }) // the size is valid
	defer open.Purge()
	for {
		conn, err := s.tcp.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil {
			time.Sleep(acceptBackoff)
			continue
		}
		open.Add(conn, struct{}{})
		serving.Go(func() {
			defer open.Remove(conn)
			for s.exchange(&dns.Conn{Conn: conn}) {
				open.Get(conn) // marks it as used
			}
		})
	}
}

// exchange answers one query, and reports whether the connection is still usable.
func (s *Server) exchange(conn *dns.Conn) bool {
	if conn.SetDeadline(time.Now().Add(tcpTimeout)) != nil {
		return false
	}
	query, err := conn.ReadMsgHeader(nil)
	if err != nil {
		return false
	}
	response := s.zone.respond(query, nil, client{tcp: true})
	if response == nil {
		return false
	}
	_, err = conn.Write(response)
	return err == nil
}
