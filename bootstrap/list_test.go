package bootstrap

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParseSeedsReadsPastedLists(t *testing.T) {
	const at = "/ip4/203.0.113.7/tcp/4747"
	good, browser := at+"/p2p/"+idA, at+"/ws/p2p/"+idA
	want, err := ParseAll([]string{good})
	require.NoError(t, err)
	for text, skips := range map[string]int{
		"# seeds, as of May\r\n\r\n" + good + " # office\r\n": 0,
		at + "/ipfs/" + idA: 0,
		"[\n  \"" + browser + "\",\n  \"" + good + "\"\n]": 1,
		"/ip6/fe80::1/tcp/1," + browser + "," + good:       2,
	} {
		got, err := ParseSeeds([]string{text})
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
		_, skipped := Dialable([]string{text})
		require.Len(t, skipped, skips, text)
	}
	for text, slug := range map[string]string{
		browser: slugUnusableMultiaddr, "# nothing": slugBadMultiaddr, "": slugBadMultiaddr, good + "\n" + good[:50]: slugBadPeerID,
	} {
		_, err := ParseSeeds([]string{text})
		var fault *AddrError
		require.ErrorAs(t, err, &fault, text)
		require.Equal(t, slug, fault.Slug, text)
	}
}
