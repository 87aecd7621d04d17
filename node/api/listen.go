package api

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// maxSocketPath is how long the path of a unix socket may be on Linux: sun_path has 108 bytes, the last one 0.
const maxSocketPath = 107

// ListenError reports that an address is invalid or that the API cannot listen on it.
type ListenError struct {
	Of     string // the setting that holds the address; "": the API address
	Addr   string // as it was given
	Detail string
	Hint   string
	InUse  bool  // another process is listening on the address
	Err    error // the cause; nil if the address itself is invalid
}

func (e *ListenError) Error() string {
	return cmp.Or(e.Of, "API address") + " " + e.Addr + ": " + e.Detail
}

// Unwrap returns the cause.
func (e *ListenError) Unwrap() error { return e.Err }

// endpoint is a parsed API address.
type endpoint struct {
	network string // unix or tcp
	address string // path, or host:port
	tls     bool
}

// parseListen reads unix:PATH, tcp://HOST:PORT, http://HOST:PORT and https://HOST:PORT.
func parseListen(addr string) (endpoint, error) {
	wrong := func(detail string) (endpoint, error) {
		return endpoint{}, &ListenError{
			Addr: addr, Detail: detail,
			Hint: "write unix:PATH, tcp://127.0.0.1:PORT or https://HOST:PORT",
		}
	}
	if path, ok := strings.CutPrefix(addr, "unix:"); ok {
		path = strings.TrimPrefix(path, "//") // unix:///run/x.sock is /run/x.sock
		switch {
		case path == "":
			return wrong("has no path")
		case len(path) > maxSocketPath:
			return endpoint{}, &ListenError{
				Addr: addr, Detail: "exceeds the 107-byte limit for a socket path",
				Hint: "choose a shorter --home, or --api unix:PATH",
			}
		}
		return endpoint{network: "unix", address: path}, nil
	}
	if host, port, err := net.SplitHostPort(addr); err == nil && host != "" && port != "" && strings.Trim(port, "0123456789") == "" {
		e := endpoint{network: "tcp", address: addr}
		e.tls = !e.loopback() // a token never leaves the machine unencrypted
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
	return endpoint{network: "tcp", address: hostport, tls: scheme == "https"}, nil
}

// url is what every URL begins with.
func (e endpoint) url() string {
	switch {
	case e.network == "unix":
		return "http://localhost"
	case e.tls:
		return "https://" + e.address
	}
	return "http://" + e.address
}

// loopback reports whether only processes of this machine can reach e.
func (e endpoint) loopback() bool {
	if e.network == "unix" {
		return true
	}
	host, _, _ := net.SplitHostPort(e.address)
	if host == "localhost" {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsLoopback()
}
