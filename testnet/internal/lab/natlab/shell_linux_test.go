package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/internal/lab"
	"github.com/p2pnode/p2pnode/testnet/testkit/need"
)

func testShell(t *testing.T, kinds ...string) (*shell, *strings.Builder) {
	t.Helper()
	if err := lab.Available(); err != nil {
		need.Missing(t, "%v", err)
	}
	out := &strings.Builder{}
	s, err := newShell(kinds, nil, out)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.lab.Close()) })
	return s, out
}

func TestHostsAreNamedAfterTheirKind(t *testing.T) {
	s, out := testShell(t, "cone:2", "public", "blocked", "cone")
	require.NoError(t, s.do("hosts"))
	require.Equal(t, `HOST      SEEN AT   ITS OWN ADDRESS
public1   11.0.0.1  11.0.0.1
cone1     11.0.0.2  192.168.1.2
cone2     11.0.0.2  192.168.1.3
blocked1  11.0.0.3  192.168.1.2
cone3     11.0.0.4  192.168.1.2
`, out.String())
}

// Package lab tests the faults themselves. This test checks that the commands apply them.
func TestCommandsChangeTheLab(t *testing.T) {
	s, out := testShell(t, "public:2", "cone")
	for _, line := range []string{
		"", "# a comment", "partition public1, cone1 / public2", "cut public2", "loss public1 10%", "delay public1 5ms", "heal",
		"rebind cone1 11.0.9.9", "exec cone1 ip -o -4 addr show dev eth0", "exec cone1 sleep 1h &",
	} {
		require.NoError(t, s.do(line), line)
	}
	require.Contains(t, out.String(), "192.168.1.2/24")
	require.Equal(t, "11.0.9.9", s.lab.Addr(2).String())
	require.ErrorIs(t, s.do("down"), errDown)
}

func TestInvalidCommandsShowTheCorrectUsage(t *testing.T) {
	s, _ := testShell(t, "public:2")
	for line, want := range map[string]string{
		"explode":                     "partition A,B / C",
		"explode public1":             "partition A,B / C",
		"cut cone1":                   "public1, public2",
		"partition public1 / public3": "public1, public2",
		"loss public1 much":           "much",
		"loss public1 200%":           "0 to 1",
		"delay public1 5":             "missing unit",
		"rebind public1 10.0.0.1":     "11.0.0.0/16",
		"exec public1 exit 3":         "exit status 3",
	} {
		require.ErrorContains(t, s.do(line), want, line)
	}
}
