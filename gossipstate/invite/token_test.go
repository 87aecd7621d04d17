package invite

import (
	"fmt"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

func sampleToken() Token {
	t, authority := New(), replica.PeerOf(New().Key())
	t.Network, t.Authorities, t.Expires = "shop", []peer.ID{authority}, time.Unix(1_800_000_000, 0)
	t.Peers = []peer.AddrInfo{{ID: authority, Addrs: []multiaddr.Multiaddr{multiaddr.StringCast("/ip4/127.0.0.1/tcp/4747")}}}
	t.Relays = []peer.AddrInfo{{ID: replica.PeerOf(New().Key()), Addrs: []multiaddr.Multiaddr{multiaddr.StringCast("/ip4/127.0.0.1/tcp/4001")}}}
	return t
}

func TestParseAcceptsPastedTokens(t *testing.T) {
	token := sampleToken()
	text := token.Encode()
	for _, pasted := range []string{text, " " + text + "\r\n", `"` + text + `"`, text[:70] + "\n" + text[70:]} {
		parsed, err := Parse(pasted)
		require.NoError(t, err)
		require.Equal(t, token, parsed)
	}
	require.Equal(t, "invite to network shop, invite to network shop", fmt.Sprintf("%+v, %#v", token, token))
}

func TestParseRejectsEveryTypoAndTruncation(t *testing.T) {
	text := sampleToken().Encode()
	for i := range len(text) {
		for _, bad := range []string{text[:i], text[:i] + string(rune(text[i]^1)) + text[i+1:]} {
			_, err := Parse(bad)
			require.ErrorIs(t, err, ErrMalformed)
		}
	}
}

func TestRequestIsBoundToJoinerAndNetwork(t *testing.T) {
	r := sampleToken().request(New().Key())
	require.True(t, r.Valid("shop"))
	require.False(t, r.Valid("main"))
	r.Joiner = New().Key()
	require.False(t, r.Valid("shop"))
}

func TestTokenIsFoundInTheWholeOutputOfTheCommand(t *testing.T) {
	token := New()
	token.Network, token.Authorities = "shop", []peer.ID{"\x00\x01a"}
	text := token.Encode()
	for _, pasted := range []string{
		"addresses in the token: 10.0.0.1:4747\n" + text + "\ninvite 0123456789ab expires in 1h; on the new machine, run: p2pnode run\n",
		"addresses in the token: 10.0.0.1:4747\r\n" + text[:40] + "\r\n" + text[40:] + "\r\ninvite expires\r\n",
		`{"token":"` + text + `","id":"0123456789ab"}`,
	} {
		found, err := Parse(pasted)
		require.NoError(t, err)
		require.Equal(t, token.Key(), found.Key())
	}
	other := New()
	other.Network, other.Authorities = token.Network, token.Authorities
	_, err := Parse(text + "\n" + other.Encode())
	require.ErrorContains(t, err, "two different invites")
}
