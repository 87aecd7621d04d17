package bootstrap

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"
)

// defaultPort is the port on which a node listens unless it is configured otherwise.
const defaultPort = "4747"

// hostName matches a DNS name. Its last label has a letter, which excludes a lone port and a mistyped IPv4 address.
var hostName = regexp.MustCompile(`^([\pL\d_-]{1,63}\.)*[\d_-]*\pL[\pL\d_-]{0,62}\.?$`)

// ExpandHost returns the multiaddrs for QUIC and TCP that HOST[:PORT] stands for, or nil if s does not have that form. The default port
// is 4747. It accepts port 0 and unspecified IP addresses, which can be listened on but not dialled.
func ExpandHost(s string) []string {
	host, port, err := net.SplitHostPort(s)
	if err != nil {
		if _, err := peer.Decode(s); err == nil || strings.HasPrefix(s, "12D3Koo") {
			return nil // a peer ID, perhaps truncated
		}
		if host, port, err = net.SplitHostPort(s + ":" + defaultPort); err != nil {
			host, port = s, defaultPort // IPv6 without brackets
		}
	}
	number, err := strconv.ParseUint(port, 10, 16)
	var kind string
	switch ip, _ := netip.ParseAddr(host); {
	case err != nil:
		return nil
	case ip.Is4():
		kind = "ip4"
	case ip.Is6() && ip.Zone() == "":
		kind = "ip6"
	case hostName.MatchString(host):
		kind = "dns"
	default:
		return nil
	}
	return []string{fmt.Sprintf("/%s/%s/udp/%d/quic-v1", kind, host, number), fmt.Sprintf("/%s/%s/tcp/%d", kind, host, number)}
}
