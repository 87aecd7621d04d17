package e2e

import (
	"fmt"
	"maps"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

// genesisJob is a command that searches a small range for genesisNonce.
var genesisJob = []string{"work", "submit", "--payload", genesis, "--range", "2083230000:2083240000", "--wait"}

// mixedNet is a testnet of released and current nodes, and the values that they should hold.
type mixedNet struct {
	testNet
	want map[string]string
}

func (n mixedNet) put(name, key, value string) {
	n.t.Helper()
	n.cli(name, "state", "set", key, value)
	n.want[key] = value
}

func (n mixedNet) del(name, key string) {
	n.t.Helper()
	n.cli(name, "state", "del", key)
	delete(n.want, key)
}

// converges waits until every node holds exactly the wanted values, and all have the same fingerprints.
func (n mixedNet) converges() {
	n.t.Helper()
	for _, name := range n.names() {
		n.poll(n.within(soon), name+" to hold the written values", func() (any, bool) {
			held := n.appValues(name)
			return map[string]any{"held": held, "wanted": n.want}, maps.Equal(held, n.want)
		})
	}
	n.agree(n.within(soon))
}

// appValues returns the live keys under app/ that the node holds.
func (n testNet) appValues(name string) map[string]string {
	n.t.Helper()
	values, err := n.client(name).List(n.within(soon), api.ListOptions{Prefix: "app/"})
	require.NoError(n.t, err)
	held := map[string]string{}
	for _, v := range values {
		held[v.Key] = string(v.Value)
	}
	return held
}

// The network has only two nodes, so that no update can take a way around the link between the versions. Each version is the
// bootstrap node once, and the commands of each version are used against both nodes.
func TestCompatMixedNetworkConverges(t *testing.T) {
	t.Parallel()
	released, current := latestBinary(t), currentBinary(t)
	for name, binary := range map[string]map[string]string{
		"current joins released": {"n1": released, "n2": current},
		"released joins current": {"n1": current, "n2": released},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := mixedNet{upMixed(t, binary["n1"], binary["n2"]).using(binary["n1"]), map[string]string{}}
			for _, pair := range [][2]string{{"n1", "n2"}, {"n2", "n1"}} {
				a, b := pair[0], pair[1]
				key := func(name string) string { return "app/" + a + "/" + name }
				restart := func() {
					_, err := testnet.Restart(t.Context(), n.using(binary[a]).o, a)
					require.NoError(t, err)
				}
				for _, name := range []string{"kept", "overwritten", "deleted", "overwritten-by-peer", "deleted-by-peer", "changed-later", "deleted-later"} {
					n.put(a, key(name), "first")
				}
				n.converges()

				n.put(a, key("overwritten"), "second")
				n.del(a, key("deleted"))
				n.put(b, key("overwritten-by-peer"), "second")
				n.del(b, key("deleted-by-peer"))
				n.converges()

				restart() // by SIGTERM
				n.converges()
				n.put(a, key("after-restart"), "first")
				n.converges()

				// What is written while a node is down can reach it only by anti-entropy.
				_, err := testnet.Kill(t.Context(), n.o, a)
				require.NoError(t, err)
				n.put(b, key("while-down"), "first")
				n.put(b, key("changed-later"), "second")
				n.del(b, key("deleted-later"))
				restart()
				n.converges()
				n.put(a, key("after-crash"), "first")
				n.converges()
			}
		})
	}
}

func TestCompatRollingUpgrade(t *testing.T) {
	t.Parallel()
	released := latestBinary(t)
	n := mixedNet{upMixed(t, released, released, released), map[string]string{}}
	require.Contains(t, n.using(released).cli("n1", genesisJob...), fmt.Sprint(genesisNonce))
	for _, name := range n.names() {
		n.put(name, "app/before/"+name, "released")
	}
	n.converges()
	for _, name := range n.names() {
		_, err := testnet.Restart(t.Context(), n.o, name)
		require.NoError(t, err)
		n.converges()
		for _, writer := range n.names() {
			n.put(writer, "app/during/"+writer, "after the upgrade of "+name)
		}
		n.del(name, "app/before/"+name)
		n.converges()
		jobs, err := n.client(name).Jobs(n.within(soon))
		require.NoError(t, err)
		require.Len(t, jobs, 1)
		require.Equal(t, "done", jobs[0].State)
	}
}

// What an import accepts depends on the age of the export, so this test makes a new one.
func TestCompatImportCommand(t *testing.T) {
	t.Parallel()
	released := latestBinary(t)
	old := mixedNet{upMixed(t, released, released).using(released), map[string]string{}}
	old.put("n1", "app/a", "1")
	old.put("n1", "app/deleted", "2")
	old.put("n2", "app/b", "3")
	old.converges()
	old.del("n2", "app/deleted")
	old.converges()
	export := filepath.Join(t.TempDir(), "export.ndjson")
	old.cli("n1", "state", "export", "-o", export)
	_, _, err := testnet.Down(t.Context(), old.o)
	require.NoError(t, err)

	n := up(t, 1)
	n.cli("n1", "state", "import", "--adopt", export)
	require.Equal(t, old.want, n.appValues("n1"))
}
