package e2e

// This file covers what release 0.3 began to store: private networks, invites, API tokens, services, joined topics,
// backups and the miner's file. The miner's own tests read that file.

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/btcsuite/btcd/chaincfg/v2"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

var privateFixtures = filepath.Join(fixtureDir("0.3"), "private")

// privateFiles are the fixtures: an authority's data directory, and what its commands wrote.
var privateFiles = []string{
	"identity.key", "state.db", "network.json", "topics.json", "api-tokens.json", "mining-main.db",
	"shop.token", "invite.txt", "backup.ndjson",
}

func copyFiles(t *testing.T, from, to string, names []string) {
	require.NoError(t, os.MkdirAll(to, 0o755))
	for _, name := range names {
		data, err := os.ReadFile(filepath.Join(from, name))
		require.NoError(t, err)
		require.NoError(t, writeFile(filepath.Join(to, name), data))
	}
}

// startWithFlags starts a planned node without bootstrap peers, and waits until it is ready.
func (n testNet) startWithFlags(pn testnet.PlannedNode, flags ...string) {
	n.t.Helper()
	c, err := n.l.SpawnBy((*exec.Cmd).Start, pn, nil, append(pn.LoopbackFlags(), flags...)...)
	require.NoError(n.t, err)
	_, err = c.Ready(n.within(soon))
	require.NoError(n.t, err)
}

// upSoleVoter starts a private network whose only node is its voter.
func upSoleVoter(t *testing.T, binary string) voterNet {
	planned, p := planNet(t, 1)
	n := voterNet{testNet: planned.using(binary)}
	id := strings.TrimSpace(n.cli("n1", "init", "--quiet", "--profile", "local"))
	config := "[consensus]\nvoters = ['" + id + "']\n"
	require.NoError(t, writeFile(filepath.Join(n.l.Home("n1"), "config.toml"), []byte(config)))
	n.startWithFlags(p.Nodes[0], "--private")
	n.poll(n.within(soon), "a leader", func() (any, bool) {
		_, err := runIn("", binary, "--home", n.l.Home("n1"), "leader")
		return err, err == nil
	})
	return n
}

func TestMakeFixturesOfPrivateNetwork(t *testing.T) {
	if *updateFixtures != "0.3" {
		t.Skip("run it with -update-fixtures 0.3")
	}
	n := upSoleVoter(t, testbin.Release(t, "0.3"))
	for file, line := range map[string]string{
		"shop.token": "token create shop --scope write --prefix shop/",
		"invite.txt": "access invite --uses 5 --expires 365d --ephemeral",
	} {
		require.NoError(t, writeFile(filepath.Join(n.l.Home("n1"), file), []byte(n.cli("n1", strings.Fields(line)...))))
	}
	n.cli("n1", append(genesisJob, "--name", "genesis")...)
	for _, line := range []string{
		"access grant n1 --write app/", "state set app/color teal", "state set app/deleted x", "state del app/deleted",
		"topics join extra", "state set remote 1 --topic extra", "service register web --port 8080 --tag canary",
		"broadcast send test first --order total --id first", "backup backup.ndjson",
	} {
		n.cli("n1", strings.Fields(line)...)
	}
	b := startBtcd(n.testNet, &chaincfg.RegressionNetParams)
	b.refuse.Store(true)
	m := b.mine()
	m.await("a solved block", func(l minerLine) bool { return l.Pending == 1 })
	m.kill()
	n.terminate("n1")
	copyFiles(t, n.l.Home("n1"), privateFixtures, privateFiles)
}

// requirePrivateData checks what both the data directory and the backup contain.
func (n testNet) requirePrivateData() {
	n.t.Helper()
	require.Equal(n.t, map[string]string{"app/color": "teal"}, n.appValues("n1"))
	require.Equal(n.t, "1\n", n.cli("n1", "state", "get", "remote", "--topic", "extra"))
	require.Contains(n.t, n.cli("n1", "access", "ls"), "app/")
	n.poll(n.within(soon), "the finished job", func() (any, bool) {
		out, _ := n.run("n1", "", "work", "show", "genesis")
		return out, strings.Contains(out, "2083236893")
	})
}

func TestCompatFixturePrivateNodeStarts(t *testing.T) {
	t.Parallel()
	n, p := planNet(t, 1)
	home := n.l.Home("n1")
	copyFiles(t, privateFixtures, home, privateFiles)
	n.startWithFlags(p.Nodes[0])
	n.requirePrivateData()
	n.poll(n.within(soon), "the registered instance", func() (any, bool) {
		out, _ := n.run("n1", "", "service", "ls", "--json")
		return out, strings.Contains(out, "canary")
	})
	for key, want := range map[string]int{"shop/a": 0, "other": node.ExitRefused} {
		set := command(n.within(soon), n.l.Binary, "--home", home, "state", "set", key, "1")
		set.Env = testnet.Environment("P2PNODE_TOKEN_FILE=" + filepath.Join(home, "shop.token"))
		require.Equal(t, want, exitCode(t, set.Run()), "writing %s with the token", key)
	}
}

func TestCompatFixtureBackupRestores(t *testing.T) {
	t.Parallel()
	n := upSoleVoter(t, currentBinary(t))
	backup, err := filepath.Abs(filepath.Join(privateFixtures, "backup.ndjson"))
	require.NoError(t, err)
	n.cli("n1", "state", "verify", backup)
	n.cli("n1", "restore", backup)
	n.requirePrivateData()
	require.Contains(t, n.consumeRecord("n1"), "first")
}

func TestCompatFixtureInviteParses(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(privateFixtures, "invite.txt"))
	require.NoError(t, err)
	token, err := invite.Parse(string(text))
	require.NoError(t, err)
	require.Equal(t, readManifest(t, "0.3").Network, token.Network)
	require.Equal(t, token.Authorities[0], token.Peers[0].ID)
	require.NotEmpty(t, token.Peers[0].Addrs)
}

// Invites expire, so this test makes new ones.
func TestCompatInvitesWorkAcrossAnUpgrade(t *testing.T) {
	t.Parallel()
	n, p := planNet(t, 4)
	old := n.using(latestBinary(t))
	old.startWithFlags(p.Nodes[0], "--private")
	token := strings.TrimSpace(old.cli("n1", "access", "invite", "--uses", "2"))
	n.startWithFlags(p.Nodes[1], "--invite", token)
	n.cli("n2", "state", "set", "app/color", "teal", "--wait", "all")

	n.terminate("n1")
	n.startWithFlags(p.Nodes[0])
	n.startWithFlags(p.Nodes[2], "--invite", token)
	require.Regexp(t, `spent +2 of 2`, n.cli("n1", "access", "invite", "ls"))
	old.startWithFlags(p.Nodes[3], "--invite", strings.TrimSpace(n.cli("n1", "access", "invite")))
	for _, name := range n.names() {
		n.sees(n.within(soon), name, "app/color", "teal")
	}
}

func TestCompatRuleOfATopicWaitsForTheUpgradeOfEveryMember(t *testing.T) {
	t.Parallel()
	n, p := planNet(t, 2)
	old := n.using(latestBinary(t))
	n.startWithFlags(p.Nodes[0], "--private")
	old.startWithFlags(p.Nodes[1], "--invite", strings.TrimSpace(n.cli("n1", "access", "invite")))
	n.becomes(n.within(soon), "n1", "n2", "alive")
	grant := []string{"access", "grant", "n1", "--write", "*", "--topic", "main"}
	_, code := n.run("n1", "", grant...)
	require.Equal(t, node.ExitConflict, code)

	n.terminate("n2")
	n.startWithFlags(p.Nodes[1])
	n.poll(n.within(soon), "the rule", func() (any, bool) {
		out, code := n.run("n1", "", grant...)
		return out, code == 0
	})

	n.terminate("n2")
	old.startWithFlags(p.Nodes[1])
	n.poll(n.within(soon), "the warning about the downgrade", func() (any, bool) {
		out, _ := n.run("n1", "", "health")
		return out, strings.Contains(out, "ignores the write rules of topics")
	})
}
