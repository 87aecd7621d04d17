package invite

import (
	"crypto/ed25519"
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// specifiedLink is the example in PROTOCOL.md.
func specifiedLink() Link {
	id := replica.PeerOf(Token{key: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))}.Key())
	member := peer.AddrInfo{ID: id, Addrs: []multiaddr.Multiaddr{multiaddr.StringCast("/ip4/192.0.2.1/tcp/4747")}}
	return Link{Network: "test", Topic: "prices", Authorities: []peer.ID{id}, Peers: []peer.AddrInfo{member}}
}

func TestLinkMatchesTheSpecification(t *testing.T) {
	specification, err := os.ReadFile("../PROTOCOL.md")
	require.NoError(t, err)
	link := specifiedLink()
	require.True(t, strings.Contains(string(specification), link.String()), link.String())
	parsed, err := ParseLink(" '" + link.String() + "'\n")
	require.NoError(t, err)
	require.Equal(t, link, parsed)
}

func TestDamagedLinksAreRefused(t *testing.T) {
	text := specifiedLink().String()
	for i := range text {
		for _, damaged := range []string{text[:i], text[:i] + "." + text[i+1:], text[:i] + text[i+1:]} {
			_, err := ParseLink(damaged)
			require.ErrorIs(t, err, ErrBadLink)
			require.ErrorContains(t, err, "copy the whole line")
		}
	}
	_, err := ParseLink(Link{Network: "test"}.String())
	require.ErrorIs(t, err, ErrBadLink)

	token := sampleToken().Encode()
	_, err = ParseLink(token)
	require.ErrorContains(t, err, "it is an invite")
	require.NotContains(t, err.Error(), token[len(tokenPrefix):])
	_, err = Parse(text)
	require.ErrorIs(t, err, ErrMalformed)
}

// The JavaScript client is tested with the same texts.
func TestLinkIsFoundInPastedText(t *testing.T) {
	file, err := os.ReadFile("testdata/pasted.json")
	require.NoError(t, err)
	var cases []struct{ Name, Text, Error string }
	require.NoError(t, json.Unmarshal(file, &cases))
	for _, c := range cases {
		t.Run(c.Name, func(t *testing.T) {
			link, other := specifiedLink(), specifiedLink()
			other.Topic = "other"
			for range 3 { // base64 ends in three ways
				text := link.String()
				fill := strings.NewReplacer("LINK", text, "OTHER", other.String(),
					"HEAD", text[:70], "TAIL", text[70:], "BODY", text[len(linkPrefix):])
				parsed, err := ParseLink(fill.Replace(c.Text))
				if c.Error == "" {
					require.NoError(t, err)
					require.Equal(t, link, parsed)
				} else {
					require.ErrorIs(t, err, ErrBadLink)
					require.ErrorContains(t, err, c.Error)
				}
				link.Topic += "x"
			}
		})
	}
}

func TestOverlongTextIsNotSearched(t *testing.T) {
	_, err := ParseLink(specifiedLink().String() + strings.Repeat(" ", maxPasted))
	require.ErrorContains(t, err, "longer than 256 KiB")
}
