package e2e

// These tests upgrade a network from the latest release one node at a time. That release decides from what a peer sends whether it
// is an older one, so they also check from its side that it treats this checkout as its equal.

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

// Among them are those of polls and pushes, without which the release falls back to syncs and rumors.
func TestCompatNodeServesTheProtocolsOfTheRelease(t *testing.T) {
	t.Parallel()
	n := upMixed(t, latestBinary(t), currentBinary(t))
	h, err := libp2p.New(libp2p.NoListenAddrs)
	require.NoError(t, err)
	defer h.Close()
	nodes, err := testnet.List(n.o)
	require.NoError(t, err)
	served := func(of testnet.Node) []string {
		info, err := peer.AddrInfoFromString(of.TCP)
		require.NoError(t, err)
		require.NoError(t, h.Connect(n.within(soon), *info))
		protocols, err := h.Peerstore().GetProtocols(info.ID)
		require.NoError(t, err)
		return protocol.ConvertToStrings(protocols)
	}
	released := served(nodes[0])
	require.Subset(t, released, []string{"/p2pnode/testnet-default/poll/2.0.0", "/p2pnode/testnet-default/push/4.0.0"})
	requireKept(t, released, served(nodes[1]))
}

func TestCompatPushesGoBothWaysAndHealthDoesNotWarn(t *testing.T) {
	t.Parallel()
	n := mixedNet{upMixed(t, latestBinary(t), currentBinary(t)), map[string]string{}}
	for _, writer := range n.names() {
		n.poll(n.within(soon), "pushes of "+writer, func() (any, bool) {
			n.put(writer, fmt.Sprint("app/", len(n.want)), "value")
			pushed := n.counted(writer, "p2pnode_rumors_published_total", "result", "pushed")
			frames := n.counted(writer, "p2pnode_pushes_total", "event", "sent")
			return []float64{pushed, frames}, min(pushed, frames) >= 5
		})
	}
	n.converges()
	require.NotContains(t, n.using(latestBinary(t)).cli("n1", "status", "--json"), "member-too-old")
}

// Node n1 is the authority, n2 a member, n3 a member that becomes read-only while n1 still runs the release, and n4 a reader.
func TestCompatPrivateNetworkUpgradesOneAtATime(t *testing.T) {
	t.Parallel()
	n, p := planNet(t, 4)
	old := n.using(latestBinary(t))
	flags := map[string][]string{"n1": {"--private"}}
	start := func(by testNet, i int) {
		pn := p.Nodes[i]
		by.startWithFlags(pn, append(flags[pn.Name], "--topic", "prices")...)
	}
	start(old, 0)
	old.cli("n1", "access", "publish", "prices")
	invite := []string{"--invite", strings.TrimSpace(old.cli("n1", "access", "invite", "--uses", "2"))}
	flags["n2"], flags["n3"], flags["n4"] = invite, invite, []string{"--link", strings.TrimSpace(old.cli("n1", "link", "prices"))}
	for i := 1; i < len(p.Nodes); i++ {
		start(old, i)
	}
	old.cli("n3", "state", "set", "app/of-n3", "kept", "--wait", "all")

	want := map[string]string{"app/of-n3": "kept"}
	for _, i := range []int{1, 2, 3, 0} {
		name := p.Nodes[i].Name
		n.terminate(name)
		start(n, i)
		for _, member := range []string{"n1", "n2", "n3"} {
			n.becomes(n.within(soon), "n1", member, "alive")
		}
		if name == "n3" {
			// The release refuses the first unless the members have published their topics with their new agent, and the second
			// unless they also announce reviews.
			old.cli("n1", "wait", "converged")
			old.cli("n1", "broadcast", "send", "deploy", "v1", "--tag", "role=none")
			old.cli("n1", "access", "grant", "n3", "--read-only")
		}
		for _, writer := range []string{"n1", "n2"} {
			key := "app/" + writer + "/after-" + name
			n.set(writer, key, "kept")
			want[key] = "kept"
		}
		for _, holder := range n.names() {
			n.poll(n.within(soon), holder+" to hold all keys after the upgrade of "+name, func() (any, bool) {
				held := n.appValues(holder)
				return held, maps.Equal(held, want)
			})
		}
	}
	_, err := n.client("n3").Set(n.within(soon), "app/refused", nil, api.WriteOptions{})
	require.Error(t, err, "n3 is still read-only")
}

// The release refuses locks with a limit or a period, and a restore, unless each voter's record has its tail, and the voter
// answers the requests for its clock and its summary.
func TestCompatMixedVotersServeConditionalLocksAndRestores(t *testing.T) {
	t.Parallel()
	source := upRelease(t, testbin.Latest, 1, 1)
	require.Equal(t, 1, source.commit(source.within(soon), "n1", "saved"))
	backup := filepath.Join(t.TempDir(), "backup.ndjson")
	source.poll(source.within(soon), "a complete backup", func() (any, bool) { // a node that has just started is not current
		_, err := runIn("", source.l.Binary, "--home", source.l.Home("n1"), "backup", backup)
		return err, err == nil
	})

	old := upRelease(t, testbin.Latest, len(founders), len(founders))
	ctx := old.within(10 * soon)
	released, followers := old.healthy(ctx, founders...)
	n := old
	for _, name := range followers {
		n = n.upgrade(name)
		n.healthy(ctx, founders...)
	}
	// electRelease leaves the release with the longest log among the running voters. Restarts alone can pass it over for ever.
	electRelease := func(leader string) {
		behind := followers[1-slices.Index(followers, leader)]
		n.each(ctx, testnet.Kill, behind)
		n.cli(leader, "lock", "run", "entry", "--ttl", "60s", "--", "true")
		n.each(ctx, testnet.Kill, leader)
		n.each(ctx, testnet.Restart, behind)
		n.poll(ctx, "an election", func() (any, bool) {
			_, err := n.clients[released].Lock(ctx, "entry", true)
			return err, err == nil
		})
		n.each(ctx, testnet.Restart, leader)
	}
	// leadBy changes the leader until the release leads, or until it does not.
	leadBy := func(release bool) {
		for leader, _ := n.healthy(ctx, founders...); (leader == released) != release; leader, _ = n.healthy(ctx, founders...) {
			if leader == released {
				old.each(ctx, testnet.Restart, leader)
			} else {
				electRelease(leader)
			}
		}
	}
	useLocks := func(lock string) {
		old.cli(released, "lock", "run", lock+"-shared", "--ttl", "60s", "--limit", "2", "--", "true")
		var printed string
		for _, name := range founders {
			printed += n.cli(name, "lock", "run", lock, "--ttl", "60s", "--once-per", "1h", "--", "echo", "ran")
		}
		require.Equal(t, "ran\n", printed)
	}
	leadBy(true)
	old.cli(released, "restore", backup)
	require.Equal(t, 2, n.commit(ctx, released, "after the restore"))
	useLocks("led-by-the-release")
	leadBy(false)
	useLocks("led-by-this-checkout")
	leadBy(true) // it has applied the entries of the other leader
	require.Empty(t, old.cli(released, "lock", "run", "led-by-this-checkout", "--once-per", "1h", "--", "echo", "ran"))
}

// Node n2 submits, and n1 is the only worker. The release lets a worker take part in a retry only if it announces a journal.
func TestCompatJobsGoOnDuringAnUpgrade(t *testing.T) {
	t.Parallel()
	old := upRelease(t, testbin.Latest, 2, 0)
	old.restartWithConfig("n1", oneThread+slowProgram+cellScript("odd", "10m", `[ -e go -o "$start" != 0 ] && echo "{\"nonce\":$start}"`))
	ends := func(job, state string) api.Job {
		return old.jobWhere("n2", job, job+" to be "+state, func(j api.Job) bool { return j.State == state })
	}
	old.cli("n2", "work", "submit", "--name", "odd", "--program", "odd", "--range", "0:4", "--chunk", "1")
	ends("odd", api.JobFailed)
	old.cli("n2", "work", "submit", "--name", "slow", "--program", "slow", "--range", "0:4", "--chunk", "1")
	old.jobWhere("n2", "slow", "two cells to be done", func(j api.Job) bool { return j.Done == 2 })

	require.NoError(t, os.WriteFile(filepath.Join(old.l.Home("n1"), "go"), nil, 0o600))
	n := old.upgrade("n1")
	require.Len(t, ends("slow", api.JobDone).Found, 4)
	require.ElementsMatch(t, []string{"0", "1", "2", "3"}, n.awaitLine("ran", "0"), "each cell runs once")
	old.cli("n2", "work", "retry", "odd")
	require.Len(t, ends("odd", api.JobDone).Found, 4)

	// The failures of a new worker reach the release only through its journal.
	require.NoError(t, os.Remove(filepath.Join(n.l.Home("n1"), "go")))
	old.cli("n2", "work", "submit", "--name", "again", "--program", "odd", "--range", "0:2", "--chunk", "1")
	require.Equal(t, []api.Range{{Start: 0, End: 1}}, ends("again", api.JobFailed).Failed)

	n.upgrade("n2")
	require.Len(t, ends("slow", api.JobDone).Found, 4)
	require.Len(t, ends("odd", api.JobDone).Found, 4)
}
