package e2e

// This file covers the relays that release 0.5 began to store: in an invite, and in the network.json of a node that used one.
// The profile local has no relays, so the nodes run in a lab.

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

var (
	relayFixtures = filepath.Join(fixtureDir("0.5"), "invited")
	relayFiles    = []string{"identity.key", "network.json", "state.db", "invite.txt"}
)

// The relay of the fixture does not run.
const (
	fixtureRelayID = "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN"
	fixtureRelay   = "/ip4/11.0.99.1/tcp/4001/p2p/" + fixtureRelayID
)

func TestMakeFixturesOfRelays(t *testing.T) {
	if *updateFixtures != "0.5" {
		t.Skip("run it with -update-fixtures 0.5")
	}
	n := newFaultNet(t, newLab(t, 2))
	n.testNet = n.using(testbin.Release(t, "0.5"))
	token := n.cli(n.start(t, 0, nil, "--private", "--static-relay", fixtureRelay), "access", "invite")
	invited := n.start(t, 1, nil, "--invite", strings.TrimSpace(token))
	n.terminate(invited)
	require.NoError(t, writeFile(filepath.Join(n.l.Home(invited), "invite.txt"), []byte(token)))
	copyFiles(t, n.l.Home(invited), relayFixtures, relayFiles)
}

func TestCompatFixtureInviteHasItsRelay(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(relayFixtures, "invite.txt"))
	require.NoError(t, err)
	token, err := invite.Parse(string(text))
	require.NoError(t, err)
	relay, err := peer.AddrInfoFromString(fixtureRelay)
	require.NoError(t, err)
	require.Equal(t, []peer.AddrInfo{*relay}, token.Relays)
}

func TestCompatFixtureNodeUsesTheRelayOfItsInvite(t *testing.T) {
	t.Parallel()
	n := newFaultNet(t, newLab(t, 1))
	copyFiles(t, relayFixtures, n.l.Home("n1"), relayFiles)
	n.start(t, 0, nil)
	n.poll(n.within(soon), "a report about the relay", func() (any, bool) {
		out, _ := n.run("n1", "", "health", "--json")
		return out, regexp.MustCompile(`no reservation at \S*` + fixtureRelayID[len(fixtureRelayID)-4:]).MatchString(out)
	})
}
