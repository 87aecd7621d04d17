package bootstrap

import (
	"errors"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"
)

const (
	idA = "12D3KooWB1bnYPCdZdifLWX3pVjKkAAjww4J7iZXdDvs4zof979C"
	idB = "12D3KooWEyoppNCUx8Yx66oV9fJnriXwCcXwDDUA2kj6vnc6iDEp"
	idQ = "QmYyQSo1c1Ym7orWxLYvCrM2EmxFTANf8wXmmE7DWjhx5N"
)

func TestParseAcceptsEveryUsableForm(t *testing.T) {
	for _, addr := range []string{
		"/ip4/203.0.113.7/tcp/4747",
		"/ip4/203.0.113.7/udp/4747/quic-v1",
		"/ip6/2001:db8::7/tcp/4747",
		"/ip6/::1/udp/4747/quic-v1",
		"/dns/boot.example.org/tcp/4747",
		"/dns4/boot.example.org/tcp/4747",
		"/dns6/boot.example.org/udp/4747/quic-v1",
		"/dnsaddr/boot.example.org",
		"/dnsaddr/boot.example.org/udp/4747/quic-v1",
		"/ip4/203.0.113.7/tcp/4747/p2p/" + idB + "/p2p-circuit",
		"/dns4/relay.example.org/udp/4747/quic-v1/p2p/" + idB + "/p2p-circuit",
	} {
		for _, id := range []string{idA, idQ} {
			info, err := Parse(" " + addr + "/p2p/" + id + "\n")
			require.NoError(t, err, addr)
			require.Equal(t, id, info.ID.String())
			require.Len(t, info.Addrs, 1)
			require.Equal(t, addr, info.Addrs[0].String())
		}
	}
}

func TestParseExplainsEachMistake(t *testing.T) {
	for _, c := range []struct{ addr, slug, detail, hint string }{
		{"", slugBadMultiaddr, `bootstrap address is empty`, `write /ip4/`},
		{"127.0.0.1:4747", slugBadMultiaddr, `bootstrap "127.0.0.1:4747" is a host:port, not a multiaddr`,
			`write /ip4/127.0.0.1/tcp/4747/p2p/PEER-ID; run 'p2pnode id --addrs' on the other node to list its addresses`},
		{"[2001:db8::7]:4747", slugBadMultiaddr, `is a host:port`, `write /ip6/2001:db8::7/tcp/4747/p2p/PEER-ID`},
		{"boot.example.org:4747", slugBadMultiaddr, `is a host:port`, `write /dns/boot.example.org/tcp/4747/p2p/PEER-ID`},
		{"boot.example.org", slugBadMultiaddr, `does not start with a slash`, `write /ip4/`},
		{":4747", slugBadMultiaddr, `does not start with a slash`, `write /ip4/`},
		{"https://boot.example.org", slugBadMultiaddr, `does not start with a slash`, `write /ip4/`},
		{idA, slugBadMultiaddr, `is a peer id without an address`, `write /ip4/ADDRESS/tcp/4747/p2p/` + idA},
		{"/", slugBadMultiaddr, `has no address in it`, `write /ip4/`},
		{"/ip4/203.0.113.7//tcp/4747/p2p/" + idA, slugBadMultiaddr, `has nothing between two slashes`, ``},
		{"/ip4/203.0.113.7/tpc/4747/p2p/" + idA, slugBadMultiaddr, `"tpc" is not the name of a protocol`, ``},
		{"/ip4/203.0.113.777/tcp/4747/p2p/" + idA, slugBadMultiaddr, `"203.0.113.777" is not an IPv4 address`, ``},
		{"/ip6/203.0.113.7/tcp/4747/p2p/" + idA, slugBadMultiaddr, `"203.0.113.7" is not an IPv6 address`, ``},
		{"/ip4/203.0.113.7/tcp/70000/p2p/" + idA, slugBadMultiaddr, `"70000" is not a port (1 to 65535)`, ``},
		{"/ip4/203.0.113.7/tcp", slugBadMultiaddr, `ends after /tcp, without its value`, ``},
		{"/" + strings.Repeat("x", maxAddrLen), slugBadMultiaddr, `is 1025 bytes long, the limit is 1024`, ``},

		{"/ip4/203.0.113.7/tcp/4747", slugMissingPeerID, `bootstrap /ip4/203.0.113.7/tcp/4747 has no /p2p/ part`,
			`add /p2p/ and the peer's id`},
		{"/dnsaddr/boot.example.org", slugMissingPeerID, `has no /p2p/ part`, ``},
		{"/ip4/203.0.113.7/tcp/4747/p2p/", slugMissingPeerID, `has nothing after /p2p/`, `add the peer's id`},
		{"/ip4/203.0.113.7/tcp/4747/p2p/" + idB + "/p2p-circuit", slugMissingPeerID, `has no /p2p/ part after /p2p-circuit`, ``},

		{"/ip4/203.0.113.7/tcp/4747/p2p/12D3Koo", slugBadPeerID,
			`"12D3Koo" is not a peer id (too short: was it truncated when copied?)`, `p2pnode id`},
		{"/ip4/203.0.113.7/tcp/4747/p2p/" + idA[:51], slugBadPeerID, `too short: was it truncated when copied?`, ``},
		{"/ip4/203.0.113.7/tcp/4747/p2p/" + idQ[:45], slugBadPeerID, `too short: was it truncated when copied?`, ``},
		{"/ip4/203.0.113.7/tcp/4747/p2p/" + idA + "x", slugBadPeerID, `too long: was something added`, ``},
		{"/ip4/203.0.113.7/tcp/4747/p2p/PEER-ID", slugBadPeerID, `it has '-', which is not valid in a peer id`, ``},
		{"/ip4/203.0.113.7/tcp/4747/p2p/" + strings.Replace(idA, "o", "0", 1), slugBadPeerID, `it has '0', which is not valid in a peer id`, ``},
		{"/ip4/203.0.113.7/tcp/4747/p2p/z" + idA[1:], slugBadPeerID, `it does not decode: was a letter changed?`, ``},

		{"/ip4/203.0.113.7/p2p/" + idA, slugUnusableMultiaddr, `has no transport`, `add /tcp/PORT or /udp/PORT/quic-v1 after /ip4/203.0.113.7`},
		{"/ip4/203.0.113.7/udp/4747/quic/p2p/" + idA, slugUnusableMultiaddr, `/udp/4747/quic is the old QUIC name`, `use /udp/4747/quic-v1`},
		{"/ip4/203.0.113.7/udp/4747/p2p/" + idA, slugUnusableMultiaddr, `/udp/4747 alone is not a transport`, `use /udp/4747/quic-v1`},
		{"/ip4/203.0.113.7/tcp/0/p2p/" + idA, slugUnusableMultiaddr, `port 0 can't be dialled`, `the port that the other node listens on`},
		{"/ip4/203.0.113.7/udp/0/quic-v1/p2p/" + idA, slugUnusableMultiaddr, `port 0 can't be dialled`, ``},
		{"/ip4/203.0.113.7/tcp/443/ws/p2p/" + idA, slugUnusableMultiaddr, `this node can't dial /ws`, `the supported transports are /tcp/PORT and /udp/PORT/quic-v1`},
		{"/dns4/a.example/tcp/443/tls/ws/p2p/" + idA, slugUnusableMultiaddr, `this node can't dial /tls`, `the supported transports are`},
		{"/ip4/203.0.113.7/udp/4747/quic-v1/webtransport/p2p/" + idA, slugUnusableMultiaddr, `this node can't dial /webtransport`, `the supported transports are`},
		{"/ip4/203.0.113.7/udp/4747/webrtc-direct/p2p/" + idA, slugUnusableMultiaddr, `this node can't dial /webrtc-direct`, `the supported transports are`},
		{"/ip4/203.0.113.7/sctp/4747/p2p/" + idA, slugUnusableMultiaddr, `this node can't dial /sctp`, `the supported transports are`},
		{"/unix/run/p2pnode.sock", slugUnusableMultiaddr, `this node can't dial /unix`, `the supported transports are`},
		{"/ip4/0.0.0.0/tcp/4747/p2p/" + idA, slugUnusableMultiaddr, `0.0.0.0 is an address to listen on`, `127.0.0.1`},
		{"/ip6/::/tcp/4747/p2p/" + idA, slugUnusableMultiaddr, `:: is an address to listen on`, ``},
		{"/ip6/fe80::1/tcp/4747/p2p/" + idA, slugUnusableMultiaddr, `fe80::1 is a link-local address`, ``},
		{"/ip4/224.0.0.251/udp/4747/quic-v1/p2p/" + idA, slugUnusableMultiaddr, `224.0.0.251 is a multicast address`, ``},
		{"/p2p/" + idA, slugUnusableMultiaddr, `has no address before /p2p/`, ``},
		{"/tcp/4747/p2p/" + idA, slugUnusableMultiaddr, `starts with /tcp, not with a host`, `start with /ip4`},
		{"/ip4/203.0.113.7/tcp/4747/p2p/" + idA + "/tcp/1", slugUnusableMultiaddr, `has an unexpected /tcp after the peer's id`, ``},
		{"/ip4/203.0.113.7/tcp/4747/p2p-circuit/p2p/" + idA, slugUnusableMultiaddr, `does not name the relay before /p2p-circuit`, ``},
		{"/ip4/203.0.113.7/tcp/4747/p2p/" + idB + "/p2p-circuit/tcp/1/p2p/" + idA, slugUnusableMultiaddr, `more than a peer's id after /p2p-circuit`, ``},
		{"/dnsaddr/boot.example.org/p2p/" + idB + "/p2p-circuit/p2p/" + idA, slugUnusableMultiaddr, `does not look up /dnsaddr for a relay`, ``},
	} {
		_, err := Parse(c.addr)
		var fault *AddrError
		require.ErrorAs(t, err, &fault, c.addr)
		require.Equal(t, c.slug, fault.Slug, c.addr)
		require.Equal(t, c.addr, fault.Addr)
		require.Contains(t, fault.Error(), c.detail)
		require.Contains(t, fault.Hint, c.hint, c.addr)
		require.NotEmpty(t, fault.Hint, c.addr)
		require.NotContains(t, fault.Detail, "\n")
	}
}

func TestParseAllReportsEveryFaultAtOnce(t *testing.T) {
	infos, err := ParseAll([]string{"127.0.0.1:4747", "/ip4/203.0.113.7/tcp/4747/p2p/" + idA, "/ip4/203.0.113.7/tcp/4747"})
	require.Empty(t, infos)
	joined, ok := err.(interface{ Unwrap() []error })
	require.True(t, ok)
	var slugs []string
	for _, e := range joined.Unwrap() {
		var fault *AddrError
		require.ErrorAs(t, e, &fault)
		slugs = append(slugs, fault.Slug)
	}
	require.Equal(t, []string{slugBadMultiaddr, slugMissingPeerID}, slugs)
}

func TestParseAllMergesTheAddressesOfOnePeer(t *testing.T) {
	infos, err := ParseAll([]string{
		"/ip4/203.0.113.7/tcp/4747/p2p/" + idA,
		"/dnsaddr/boot.example.org/p2p/" + idB,
		"/ip4/203.0.113.7/udp/4747/quic-v1/p2p/" + idA,
		"/ip4/203.0.113.7/tcp/4747/p2p/" + idA,
	})
	require.NoError(t, err)
	require.Len(t, infos, 2)
	require.Equal(t, idA, infos[0].ID.String())
	require.Len(t, infos[0].Addrs, 2)
	require.Equal(t, idB, infos[1].ID.String())

	none, err := ParseAll(nil)
	require.NoError(t, err)
	require.Empty(t, none)
}

// FuzzParse checks that Parse never panics, that every error is an AddrError, and that a parsed address can be printed
// and parsed again.
func FuzzParse(f *testing.F) {
	for _, s := range []string{
		"/ip4/203.0.113.7/tcp/4747/p2p/" + idA,
		"/dnsaddr/boot.example.org/p2p/" + idB,
		"/ip4/203.0.113.7/udp/4747/quic-v1/p2p/" + idB + "/p2p-circuit/p2p/" + idA,
		"/ip6zone/eth0/ip6/fe80::1/udp/1/quic-v1/p2p/" + idQ,
		"/ip4/1.2.3.4/udp/1/quic-v1/webtransport/certhash/uEiA/p2p/" + idA,
		"127.0.0.1:4747", "/unix/a/b", "//", "/p2p", "/ip4/1.2.3.4/tcp/1/http-path/%2f",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		info, err := Parse(s)
		if err != nil {
			var fault *AddrError
			if !errors.As(err, &fault) || fault.Slug == "" || fault.Detail == "" || fault.Hint == "" {
				t.Fatalf("not a whole AddrError: %#v", err)
			}
			return
		}
		full, err := peer.AddrInfoToP2pAddrs(&info)
		if err != nil || len(full) != 1 {
			t.Fatalf("%q parses to %v, which has no text: %v", s, info, err)
		}
		again, err := Parse(full[0].String())
		if err != nil || again.ID != info.ID || !again.Addrs[0].Equal(info.Addrs[0]) {
			t.Fatalf("%q parses to %v, that to %v: %v", s, info, again, err)
		}
	})
}
