package bootstrap

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/libp2p/go-libp2p/core/peer"
	ma "github.com/multiformats/go-multiaddr"
)

// The slugs of AddrError are stable names for kinds of mistakes. Each has a help page.
const (
	slugBadMultiaddr      = "bad-multiaddr"      // not a multiaddr at all
	slugMissingPeerID     = "missing-peer-id"    // the /p2p/ part is missing
	slugBadPeerID         = "bad-peer-id"        // the value after /p2p/ is not a peer ID
	slugUnusableMultiaddr = "unusable-multiaddr" // well-formed, but cannot be dialled
)

// maxAddrLen is the maximum length of an address, in bytes. A relayed address with two peer IDs and a long name has
// about 400.
const maxAddrLen = 1024

// AddrError explains to a user what is wrong with one bootstrap address.
type AddrError struct {
	Slug   string // one of the Slug constants
	Addr   string // the address as given, without surrounding white space and its secret
	Detail string // one sentence, lower case, no full stop
	Hint   string // what to write instead
}

// Error returns Detail.
func (e *AddrError) Error() string { return e.Detail }

// Parse parses one bootstrap address: a multiaddr that ends in /p2p/ and the ID of the expected peer. Surrounding white
// space is ignored. It accepts /ip4, /ip6, /dns, /dns4 and /dns6 with /tcp/PORT or /udp/PORT/quic-v1; /dnsaddr; and
// addresses through a relay (/p2p/RELAY/p2p-circuit/p2p/PEER). It reads /ipfs/ as /p2p/, and does not resolve names.
// It skips the secret at the end of a printed address: see Admit.
//
// The AddrInfo has exactly one address, without the final /p2p/ part. Every error is an *AddrError.
func Parse(s string) (peer.AddrInfo, error) {
	s, _ = CutSecret(strings.TrimSpace(s))
	if err := checkNoPassphrase(s); err != nil {
		return peer.AddrInfo{}, err
	}
	parts, err := split(s)
	if err != nil {
		return peer.AddrInfo{}, err
	}
	return parseParts(s, parts)
}

// parseParts parses the address s of one peer, which split has taken apart.
func parseParts(s string, parts []part) (peer.AddrInfo, error) {
	if err := checkUsable(s, parts); err != nil {
		return peer.AddrInfo{}, err
	}
	addr, err := ma.NewMultiaddr(s)
	if err != nil {
		return peer.AddrInfo{}, fault(slugBadMultiaddr, s, hintForm, "bootstrap %s is not a multiaddr: %v", quote(s), err)
	}
	info, err := peer.AddrInfoFromP2pAddr(addr)
	if err != nil || len(info.Addrs) != 1 {
		return peer.AddrInfo{}, fault(slugBadMultiaddr, s, hintForm, "bootstrap %s is not a multiaddr of a peer", quote(s))
	}
	return *info, nil
}

// ParseAll parses every address and merges those of the same peer, in order of first appearance. If any address is
// invalid, it returns no peers and an error that joins all *AddrErrors, so that the user sees every mistake at once.
func ParseAll(addrs []string) ([]peer.AddrInfo, error) { return parseEach(addrs, Parse) }

// ParseSeeds is ParseAll for the addresses that ParseSeed accepts. Each one without a peer ID has an entry of its own.
// It reads the list as Dialable does, which also reports what is skipped.
func ParseSeeds(addrs []string) ([]peer.AddrInfo, error) {
	entries, _ := Dialable(addrs)
	return parseEach(entries, ParseSeed)
}

// ParseSeed is like Parse, but also accepts an address without a peer ID: a multiaddr without /p2p/, or HOST[:PORT] as in
// ExpandHost. The result then has an empty ID, and suits Config.Addrs and Identify.
func ParseSeed(s string) (peer.AddrInfo, error) {
	s, _ = CutSecret(strings.TrimSpace(s))
	if err := checkNoPassphrase(s); err != nil {
		return peer.AddrInfo{}, err
	}
	if addrs := ExpandHost(s); addrs != nil && !strings.HasSuffix(s, ":0") {
		quic, err := ParseSeed(addrs[0])
		if err != nil {
			return peer.AddrInfo{}, err
		}
		tcp, err := ParseSeed(addrs[1])
		return peer.AddrInfo{Addrs: append(quic.Addrs, tcp.Addrs...)}, err
	}
	if s != "" && s[0] != '/' && len(s) <= maxAddrLen {
		if _, err := peer.Decode(s); err != nil {
			return peer.AddrInfo{}, fault(slugBadMultiaddr, s, hintSeed, "bootstrap %s is neither HOST:PORT nor a multiaddr", quote(s))
		}
	}
	parts, err := split(s)
	if err != nil {
		return peer.AddrInfo{}, err
	}
	if rest, err := checkHop(s, parts); err != nil || len(rest) > 0 {
		return parseParts(s, parts)
	}
	addr, err := ma.NewMultiaddr(s)
	if err != nil {
		return peer.AddrInfo{}, fault(slugBadMultiaddr, s, hintSeed, "bootstrap %s is not a multiaddr: %v", quote(s), err)
	}
	return peer.AddrInfo{Addrs: []ma.Multiaddr{addr}}, nil
}

func parseEach(addrs []string, parse func(string) (peer.AddrInfo, error)) ([]peer.AddrInfo, error) {
	infos := make([]peer.AddrInfo, 0, len(addrs))
	var faults []error
	for _, s := range addrs {
		info, err := parse(s)
		if err != nil {
			faults = append(faults, err)
			continue
		}
		infos = append(infos, info)
	}
	if len(faults) > 0 {
		return nil, errors.Join(faults...)
	}
	return merge(infos), nil
}

// merge makes one entry of each peer, in order of first mention, and drops repeated addresses. Entries without ID stay apart.
func merge(infos []peer.AddrInfo) []peer.AddrInfo {
	var merged []peer.AddrInfo
	at := make(map[peer.ID]int, len(infos))
	for _, info := range infos {
		if info.ID == "" {
			if !slices.ContainsFunc(merged, func(m peer.AddrInfo) bool {
				return m.ID == "" && slices.EqualFunc(m.Addrs, info.Addrs, ma.Multiaddr.Equal)
			}) {
				merged = append(merged, info)
			}
			continue
		}
		i, known := at[info.ID]
		if !known {
			i = len(merged)
			at[info.ID] = i
			merged = append(merged, peer.AddrInfo{ID: info.ID})
		}
		for _, a := range info.Addrs {
			if !ma.Contains(merged[i].Addrs, a) {
				merged[i].Addrs = append(merged[i].Addrs, a)
			}
		}
	}
	return merged
}

const (
	hintForm = "write /ip4/ADDRESS/tcp/4747/p2p/PEER-ID or /ip4/ADDRESS/udp/4747/quic-v1/p2p/PEER-ID; " +
		"run 'p2pnode id --addrs' on the other node to list its addresses"
	hintSeed       = "write HOST:PORT, such as node1.example.org:4747, or an address from 'p2pnode id --addrs' on the other node"
	hintTransports = "the supported transports are /tcp/PORT and /udp/PORT/quic-v1"
	hintPeerID     = "add /p2p/ and the peer's id"
	hintWholeID    = "copy the whole id; run 'p2pnode id' on the other node to print it"
)

func fault(slug, addr, hint, format string, args ...any) *AddrError {
	return &AddrError{Slug: slug, Addr: addr, Detail: fmt.Sprintf(format, args...), Hint: hint}
}

// quote quotes arbitrary text, truncated to fit on a line.
func quote(s string) string {
	const most = 200
	if len(s) > most {
		return strconv.Quote(s[:most]) + "..."
	}
	return strconv.Quote(s)
}

// part is one component of a multiaddr: /name or /name/value.
type part struct {
	protocol ma.Protocol
	value    string
}

// split parses a multiaddr into parts. It checks each name and value separately, so that an error can name the invalid
// one.
func split(s string) ([]part, error) {
	switch {
	case s == "":
		return nil, fault(slugBadMultiaddr, s, hintForm, "bootstrap address is empty")
	case len(s) > maxAddrLen:
		return nil, fault(slugBadMultiaddr, s, hintForm, "bootstrap %s is %d bytes long, the limit is %d", quote(s), len(s), maxAddrLen)
	case s[0] != '/':
		return nil, notMultiaddr(s)
	}
	fields := strings.Split(strings.TrimRight(s, "/"), "/")[1:]
	var parts []part
	for len(fields) > 0 {
		name := fields[0]
		if name == "ipfs" { // the old name
			name = "p2p"
		}
		protocol := ma.ProtocolWithName(name)
		switch {
		case name == "":
			return nil, fault(slugBadMultiaddr, s, hintForm, "bootstrap %s has nothing between two slashes", quote(s))
		case protocol.Code == 0:
			return nil, fault(slugBadMultiaddr, s, hintForm, "bootstrap %s: %s is not the name of a protocol", quote(s), quote(name))
		case protocol.Path:
			return nil, fault(slugUnusableMultiaddr, s, hintTransports, "bootstrap %s: this node can't dial /%s", quote(s), name)
		}
		fields = fields[1:]
		var value string
		if protocol.Size != 0 {
			if len(fields) == 0 {
				return nil, missingValue(s, name)
			}
			value, fields = fields[0], fields[1:]
			if err := checkValue(s, name, value); err != nil {
				return nil, err
			}
		}
		parts = append(parts, part{protocol, value})
	}
	if len(parts) == 0 {
		return nil, fault(slugBadMultiaddr, s, hintForm, "bootstrap %s has no address in it", quote(s))
	}
	return parts, nil
}

// notMultiaddr returns the error for an address that does not start with a slash.
func notMultiaddr(s string) *AddrError {
	if _, err := peer.Decode(s); err == nil {
		return fault(slugBadMultiaddr, s, "write /ip4/ADDRESS/tcp/4747/p2p/"+s, "bootstrap %s is a peer id without an address", quote(s))
	}
	host, port, ok := splitHostPort(s)
	if !ok {
		return fault(slugBadMultiaddr, s, hintForm, "bootstrap %s is not a multiaddr: it does not start with a slash", quote(s))
	}
	hint := fmt.Sprintf("write %s/tcp/%s/p2p/PEER-ID; run 'p2pnode id --addrs' on the other node to list its addresses", host, port)
	return fault(slugBadMultiaddr, s, hint, "bootstrap %s is a host:port, not a multiaddr", quote(s))
}

// splitHostPort splits HOST:PORT, and returns the host as the start of a multiaddr, such as /dns/example.org.
func splitHostPort(s string) (host, port string, ok bool) {
	host, port, err := net.SplitHostPort(s)
	if n, convErr := strconv.ParseUint(port, 10, 16); err != nil || convErr != nil || n == 0 || host == "" || strings.ContainsFunc(host, notInHost) {
		return "", "", false
	}
	kind := "dns"
	if ip, err := netip.ParseAddr(host); err == nil {
		kind = "ip4"
		if ip.Is6() {
			kind = "ip6"
		}
	}
	return "/" + kind + "/" + host, port, true
}

// notInHost reports whether r can occur in neither a host name nor an IP address.
func notInHost(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune(".-_:", r)
}

func missingValue(s, name string) *AddrError {
	if name == "p2p" {
		return fault(slugMissingPeerID, s, "add the peer's id", "bootstrap %s has nothing after /p2p/", s)
	}
	return fault(slugBadMultiaddr, s, hintForm, "bootstrap %s ends after /%s, without its value", quote(s), name)
}

// checkValue returns an error if value is not valid for the named protocol.
func checkValue(s, name, value string) error {
	if name == "p2p" {
		return checkPeerID(s, value)
	}
	v4 := false // the multiaddr library accepts an IPv4 address after /ip6
	if ip, err := netip.ParseAddr(value); err == nil {
		v4 = ip.Is4()
	}
	if _, err := ma.NewComponent(name, value); err == nil && !(name == "ip6" && v4) {
		return nil
	}
	want := "a value for /" + name
	switch name {
	case "ip4":
		want = "an IPv4 address"
	case "ip6":
		want = "an IPv6 address"
	case "tcp", "udp":
		want = "a port (1 to 65535)"
	case "dns", "dns4", "dns6", "dnsaddr":
		want = "a host name"
	}
	return fault(slugBadMultiaddr, s, hintForm, "bootstrap %s: %s is not %s", quote(s), quote(value), want)
}

// checkPeerID returns an error if value is not a valid peer ID. The text form has no checksum, so a typo is detected
// only if the bytes no longer decode to a key.
func checkPeerID(s, value string) error {
	id, err := peer.Decode(value)
	if err == nil {
		_, err = id.ExtractPublicKey()
		if errors.Is(err, peer.ErrNoPublicKey) { // the ID is a hash, so there is no key to check
			err = nil
		}
	}
	if err == nil {
		return nil
	}
	const base58 = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"
	const shortest, ed25519 = 46, 52 // lengths in characters of IDs that start with Qm and with 12D3Koo
	why := "it does not decode: was a letter changed?"
	strange := strings.IndexFunc(value, func(r rune) bool { return !strings.ContainsRune(base58, r) })
	switch {
	case strange >= 0:
		r := []rune(value[strange:])[0]
		why = fmt.Sprintf("it has %q, which is not valid in a peer id", r)
	case len(value) < shortest, strings.HasPrefix(value, "12D3Koo") && len(value) < ed25519:
		why = "too short: was it truncated when copied?"
	case len(value) > ed25519:
		why = "too long: was something added when it was copied?"
	}
	return fault(slugBadPeerID, s, hintWholeID, "%s is not a peer id (%s)", quote(value), why)
}
