package apiclient

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/p2pnode/p2pnode/node/internal/locate"
)

// Endpoint is a parsed API address.
type Endpoint struct {
	Network string // unix or tcp
	Address string // path, or host:port
	TLS     bool
}

// ParseEndpoint reads unix:PATH, tcp://HOST:PORT, http://HOST:PORT and https://HOST:PORT.
func ParseEndpoint(addr string) (Endpoint, error) {
	wrong := func(detail string) (Endpoint, error) {
		return Endpoint{}, badAddr(addr, detail, "write unix:PATH, tcp://127.0.0.1:PORT or https://HOST:PORT")
	}
	if path, ok := strings.CutPrefix(addr, "unix:"); ok {
		path = strings.TrimPrefix(path, "//") // unix:///run/x.sock is /run/x.sock
		switch {
		case path == "":
			return wrong("has no path")
		case len(path) > locate.MaxSocketPath:
			return Endpoint{}, badAddr(addr, fmt.Sprintf("exceeds the %d-byte limit for a socket path", locate.MaxSocketPath),
				"choose a shorter --home, or --api unix:PATH")
		}
		return Endpoint{Network: "unix", Address: path}, nil
	}
	if host, port, err := net.SplitHostPort(addr); err == nil && host != "" && port != "" && strings.Trim(port, "0123456789") == "" {
		e := Endpoint{Network: "tcp", Address: addr}
		e.TLS = !e.Loopback() // a token never leaves the machine unencrypted
		return e, nil
	}
	scheme, hostport, _ := strings.Cut(addr, "://")
	if !slices.Contains([]string{"tcp", "http", "https"}, scheme) {
		return wrong("must start with unix:, tcp:// or https://")
	}
	hostport = strings.TrimSuffix(hostport, "/")
	if host, port, err := net.SplitHostPort(hostport); err != nil || host == "" || port == "" {
		return wrong("is not HOST:PORT")
	}
	return Endpoint{Network: "tcp", Address: hostport, TLS: scheme == "https"}, nil
}

// URL returns the base URL for requests to e.
func (e Endpoint) URL() string {
	switch {
	case e.Network == "unix":
		return "http://localhost"
	case e.TLS:
		return "https://" + e.Address
	}
	return "http://" + e.Address
}

// Loopback reports whether only processes of this machine can reach e.
func (e Endpoint) Loopback() bool {
	if e.Network == "unix" {
		return true
	}
	host, _, _ := net.SplitHostPort(e.Address)
	if host == "localhost" {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsLoopback()
}
