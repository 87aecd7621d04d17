package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/testnet/internal/lab"
)

// upBehindNATs starts public nodes with the flags given, and nodes behind NATs, of which those in holders also have the topic app. The
// first nodes are the voters.
func upBehindNATs(t *testing.T, public, voters int, nats []lab.NAT, holders []string, publicFlags ...string) labNet {
	t.Helper()
	hosts := newLab(t, public, nats...)
	planned, p := planLab(t, hosts)
	var ids []string
	for _, pn := range p.Nodes {
		key, err := node.MakeIdentity(filepath.Join(planned.l.Home(pn.Name), node.DefaultConfig(node.ProfileWAN).Node.IdentityFile))
		require.NoError(t, err)
		id, err := peer.IDFromPrivateKey(key)
		require.NoError(t, err)
		ids = append(ids, strconv.Quote(id.String()))
	}
	require.NoError(t, planned.l.Configure(p, 0, fmt.Sprintf(`
consensus = { voters = [%s], clients = [%s] }
work = { enabled = true, submitters = [%[2]s] }`, strings.Join(ids[:voters], ","), strings.Join(ids, ","))))
	n := labNet{planned, hosts, func(host int) []string {
		flags := []string{"--profile", "wan"}
		if host < public {
			flags = append(flags, publicFlags...)
		}
		if slices.Contains(holders, p.Nodes[host].Name) {
			flags = append(flags, "--topic", "main", "--topic", "app")
		}
		return flags
	}}
	t.Cleanup(func() {
		if t.Failed() {
			n.dump()
		}
	})
	n.start(n.within(2*time.Minute), p)
	for _, name := range n.names() {
		n.cli(name, "wait", "members="+strconv.Itoa(len(p.Nodes)), "--timeout", "1m")
	}
	return n
}

func TestLargeNetworkBehindNATsServesAllFeatures(t *testing.T) {
	holders := []string{"n5", "n9", "n14", "n15"}
	n := upBehindNATs(t, 2, 3, slices.Repeat([]lab.NAT{lab.Symmetric, lab.Cone}, 7), holders, "--relay-service")
	n.useTopic("app", holders, false) // an untrusted network has no estimates
	n.useTopic("main", n.names(), false)
	n.useQueriesAndLocks("n15", "app", len(holders))
}

func TestNodesBehindNATsWithoutARelay(t *testing.T) {
	t.Parallel()
	n := upBehindNATs(t, 1, 1, []lab.NAT{lab.Symmetric, lab.Symmetric}, []string{"n2", "n3"})
	n.cli("n2", "state", "set", "color", "red", "--wait", "all")
	require.Contains(t, n.cli("n3", "state", "get", "color"), "red")
	n.useLock("n3")
	health := func(split bool) {
		n.poll(n.within(2*soon), "health to show whether app is split", func() (any, bool) {
			time.Sleep(500 * time.Millisecond) // each check starts two processes
			out, code := n.testNet.run("n2", "", "health")
			return out, strings.Contains(out, "topic app is split") == split && (code != 0) == split
		})
	}
	health(true)
	n.cli("n1", "topics", "join", "app")
	health(false)
	n.confirmedWrite("n3", "app", n.names())
}
