package addrrank

import (
	"fmt"
	"strings"
	"testing"

	ma "github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"
)

func fields(text string) (all []ma.Multiaddr) {
	for field := range strings.FieldsSeq(text) {
		all = append(all, ma.StringCast(field))
	}
	return all
}

func TestChosenIsThePublishedAddressOrAGuess(t *testing.T) {
	const untidy = "/ip6/fd00::7 /ip4/10.8.0.1 /ip4/203.0.113.7 /ip4/192.168.1.7"
	for _, c := range []struct{ advertised, published, want string }{
		{untidy, "10.8.0.1", "[10.8.0.1]"},
		{untidy, "fd00::7 10.8.0.1 192.168.1.7 fd00::7", "[fd00::7 10.8.0.1]"},
		{untidy, NoAddress, "[]"},
		{untidy, "", "[192.168.1.7 fd00::7]"},
		{untidy, "10.9.9.9 nonsense", "[192.168.1.7 fd00::7]"},
		{untidy, strings.Repeat("10.8.0.1 ", 8), "[192.168.1.7 fd00::7]"},
		{"/ip4/127.0.0.1/tcp/1 /ip4/127.0.0.1/udp/1", "", "[127.0.0.1]"},
		{"/ip4/172.17.0.1 /ip4/192.168.1.1 /ip4/127.0.0.1", "", "[192.168.1.1]"},
		{"/ip4/203.0.113.7/tcp/1/p2p-circuit /dns4/a.example /ip6/fe80::1", "203.0.113.7", "[]"},
	} {
		require.Equal(t, c.want, fmt.Sprint(Chosen(fields(c.advertised), c.published)), c)
	}
}

func TestChosenAddressSurvivesEveryLimit(t *testing.T) {
	all := fields("/ip4/127.0.0.1 /ip4/172.17.0.1 /ip4/10.0.2.15 /ip4/10.8.0.1")
	for n := 1; n <= len(all); n++ {
		kept := ChosenFirst(all, Chosen(all, "10.8.0.1"), n)
		require.Len(t, kept, n)
		require.Equal(t, all[3], kept[0])
	}
}
