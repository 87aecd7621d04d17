package e2e

// This file covers what releases store since 0.2: a voter's log and snapshot, cursors, tags, rings, adopted keys and the jobs of
// programs. Each release has the fixture group, an open network whose nodes were all stopped:
//
//	n1  a voter with two consumers, two handlers, tags, a ring, and three jobs: one done, one failed and one running
//	n2  a voter that sent the events v1 to v3, the last while n1 was down
//	n3  a voter
//
// A fourth node wrote app/adopted, and was forgotten. The fixture compacted is a sole voter that was killed after it had made a
// snapshot. Release 0.1 has only the fixture job.

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

func groupFixtures(version string) string     { return filepath.Join(fixtureDir(version), "group") }
func compactedFixtures(version string) string { return filepath.Join(fixtureDir(version), "compacted") }

var jobFixtures = filepath.Join(fixtureDir("0.1"), "job")

// snapshotReleases introduced the formats of a voter's snapshot. The second is used while a lock with a limit is held.
var snapshotReleases = []string{"0.2", "0.3"}

// fillerRecords of 16 KiB each make a voter compact its log, which it does at 72 MiB.
const fillerRecords = 4800

// groupConfig is added to the settings of n1.
var groupConfig = oneThread + `
[[handler]]
on = "broadcast:deploy"
timeout = "10m"
command = ["sh", "-c", 'echo "$(cat)" >>deployed']

[[handler]]
on = "state:conf/"
command = ["sh", "-c", 'echo $P2PNODE_NAME >>configured']
` + cellScript("odd", "10m", `[ "$start" != 0 ] && echo "{\"nonce\":$start}"`) + slowProgram

// slowProgram completes two cells, and the others once the file "go" exists.
var slowProgram = cellScript("slow", "10m", `touch ran; [ -e go ] || [ $(wc -l <ran) -lt 2 ] || exec sleep 600
echo "$start" >>ran; echo "{\"nonce\":$start}"`)

// awaitLine waits until a file in the home of n1 has the given line, and returns its lines.
func (n testNet) awaitLine(file, line string) (lines []string) {
	n.t.Helper()
	n.poll(n.within(soon), line+" in "+file, func() (any, bool) {
		text, _ := os.ReadFile(filepath.Join(n.l.Home("n1"), file)) // it may not exist yet
		lines = strings.Fields(string(text))
		return lines, slices.Contains(lines, line)
	})
	return lines
}

// configure adds settings to a node's config.toml, and restarts it.
func (n testNet) configure(name, more string) {
	n.t.Helper()
	config, err := os.ReadFile(filepath.Join(n.l.Home(name), "config.toml"))
	require.NoError(n.t, err)
	n.restartWithConfig(name, string(config)+more)
}

// keepToken saves a fencing token in the home of n1.
func (n voterNet) keepToken() {
	n.t.Helper()
	require.NoError(n.t, writeFile(filepath.Join(n.l.Home("n1"), "fencing-token"), fmt.Append(nil, n.fencingToken("n1"))))
}

// requireHigherToken checks that a lock's token exceeds the one that keepToken saved.
func (n voterNet) requireHigherToken() {
	n.t.Helper()
	text, err := os.ReadFile(filepath.Join(n.l.Home("n1"), "fencing-token"))
	require.NoError(n.t, err)
	var token uint64
	_, err = fmt.Sscan(string(text), &token)
	require.NoError(n.t, err)
	require.Greater(n.t, n.fencingToken("n1"), token)
}

func TestMakeFixturesOfGroup(t *testing.T) {
	version := *updateFixtures
	if version == "" || version == "0.1" {
		t.Skip("run it with -update-fixtures RELEASE")
	}
	n := upRelease(t, version, 4, len(founders))
	ctx := n.within(5 * soon)
	n.configure("n1", groupConfig)
	n.agree(ctx)
	n.cli("n4", "state", "set", "app/adopted", "kept", "--wait", "all")
	n.terminate("n4")
	n.becomes(ctx, "n1", "n4", "left")
	n.cli("n1", "access", "forget", "n4", "--keep-keys")
	n.cli("n1", "tags", "set", "role=db", "zone=eu")
	n.cli("n1", "ring", "join", "cache")

	require.Equal(t, 1, n.commit(ctx, "n1", "first"))
	require.Contains(t, n.consumeRecord("n1"), "first")
	require.Equal(t, 2, n.commit(ctx, "n2", "second"))
	n.keepToken()

	n.cli("n2", "state", "set", "conf/old", "1")
	n.awaitLine("configured", "conf/old")
	n.cli("n2", "broadcast", "send", "deploy", "v1")
	n.cli("n2", "broadcast", "send", "deploy", "v2")
	require.Equal(t, []string{"v1"}, n.consumeEvents("n1", 1))
	n.awaitLine("deployed", "v2")

	n.cli("n1", append(genesisJob, "--name", "genesis")...)
	n.cli("n1", "work", "submit", "--name", "odd", "--program", "odd", "--range", "0:4", "--chunk", "1")
	n.jobWhere("n2", "odd", "the job to fail", func(j api.Job) bool { return j.State == api.JobFailed })
	n.cli("n1", "work", "submit", "--name", "slow", "--program", "slow", "--range", "0:4", "--chunk", "1")
	n.jobWhere("n2", "slow", "two cells to be done", func(j api.Job) bool { return j.Done == 2 })

	n.terminate("n1")
	n.cli("n2", "broadcast", "send", "deploy", "v3")
	n.cli("n2", "state", "set", "conf/missed", "1")
	n.terminate("n2")
	n.terminate("n3")
	n.pack(groupFixtures(version), founders...)
}

// eachGroup runs f with the fixture group of each release. No node runs yet.
func eachGroup(t *testing.T, f func(t *testing.T, version string, n voterNet)) {
	t.Parallel()
	for _, version := range testbin.Releases[1:] {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			f(t, version, openPacked(t, groupFixtures(version), len(founders)))
		})
	}
}

func TestCompatFixtureOfGroupKeepsTheLogAndItsCursor(t *testing.T) {
	eachGroup(t, func(t *testing.T, _ string, n voterNet) {
		ctx := n.within(5 * soon)
		n.startTogether(founders)
		n.healthy(ctx, founders...)
		require.Equal(t, 1, n.commit(ctx, "n3", "first"), "the record's ID is remembered")
		require.Equal(t, 3, n.commit(ctx, "n3", "third"))
		require.Contains(t, n.consumeRecord("n1"), "second")
		require.Contains(t, n.consumeRecord("n1"), "third")
		n.requireHigherToken()
	})
}

// The events v1 to v3 expire, so they may arrive as a gap.
func TestCompatFixtureOfGroupResumesConsumersAndHandlers(t *testing.T) {
	eachGroup(t, func(t *testing.T, version string, n voterNet) {
		n.startTogether([]string{"n2", "n3"})
		n.cli("n2", "broadcast", "send", "deploy", "v4")
		n.each(n.within(soon), testnet.Restart, "n1")

		var accounted []api.Uint64
		for d, err := range n.clients["n1"].WatchBroadcast(n.within(soon), api.SubscribeOptions{Consumer: "test"}) {
			require.NoError(t, err)
			if d.Gap != nil {
				for seq := d.Gap.From; seq <= d.Gap.To; seq++ {
					accounted = append(accounted, seq)
				}
			}
			if d.Event != nil {
				if accounted = append(accounted, d.Event.Seq); string(d.Event.Payload) == "v4" {
					break
				}
			}
		}
		require.Equal(t, []api.Uint64{2, 3, 4}, accounted)
		// The stop may have interrupted the run for v2, which is then repeated.
		deployed := strings.Join(slices.Compact(n.awaitLine("deployed", "v4")), " ")
		require.Contains(t, []string{"v1 v2 v3 v4", "v1 v2 v4"}, deployed)

		n.cli("n2", "state", "set", "conf/new", "1")
		configured := n.awaitLine("configured", "conf/new")
		require.NotContains(t, configured[1:], "conf/old")
		if version != "0.2" { // which stored no position for a state handler
			require.Contains(t, configured, "conf/missed")
		}
	})
}

func TestCompatFixtureOfGroupKeepsTagsRingsAdoptedKeysAndJobs(t *testing.T) {
	eachGroup(t, func(t *testing.T, _ string, n voterNet) {
		require.NoError(t, writeFile(filepath.Join(n.l.Home("n1"), "go"), nil))
		n.startTogether(founders)
		require.Equal(t, "role=db\nwork=true\nzone=eu\n", n.cli("n1", "tags", "-q"))
		require.Contains(t, n.cli("n1", "ring", "get", "cache", "some-key"), "n1")
		require.Equal(t, map[string]string{"app/adopted": "kept"}, n.appValues("n1"))

		slow := n.jobWhere("n2", "slow", "the running job to end", func(j api.Job) bool { return j.State == api.JobDone })
		require.Len(t, slow.Found, 4)
		require.ElementsMatch(t, []string{"0", "1", "2", "3"}, n.awaitLine("ran", "0"), "each cell runs once")
		odd := n.jobWhere("n2", "odd", "the failed job", func(j api.Job) bool { return j.State == api.JobFailed })
		require.Equal(t, []api.Range{{Start: 0, End: 1}}, odd.Failed)
		require.Len(t, odd.Found, 3)
		n.requireGenesisFound("n2")
	})
}

func (n testNet) requireGenesisFound(name string) {
	n.t.Helper()
	j := n.jobWhere(name, "genesis", "the finished search", func(j api.Job) bool { return j.State == api.JobDone })
	require.Len(n.t, j.Found, 1)
	require.EqualValues(n.t, genesisNonce, j.Found[0].Nonce)
}

func TestMakeFixturesOfJob(t *testing.T) {
	if *updateFixtures != "0.1" {
		t.Skip("run it with -update-fixtures 0.1")
	}
	n := upRelease(t, "0.1", 1, 0)
	n.cli("n1", append(genesisJob, "--name", "genesis")...)
	n.terminate("n1")
	n.pack(jobFixtures, "n1")
}

func TestCompatFixtureOfJobKeepsItsResult(t *testing.T) {
	t.Parallel()
	n := openPacked(t, jobFixtures, 1)
	n.restartWithConfig("n1", "work.enabled = false") // so the result is not found again
	n.requireGenesisFound("n1")
}

func TestMakeFixturesOfSnapshot(t *testing.T) {
	version := *updateFixtures
	if !slices.Contains(snapshotReleases, version) {
		t.Skip("run it with -update-fixtures 0.2 or 0.3")
	}
	n := upRelease(t, version, 1, 1)
	ctx := n.within(10 * soon)
	n.commit(ctx, "n1", "in-snapshot")
	n.keepToken()
	args := []string{"--home", n.l.Home("n1"), "lock", "run", "held", "--ttl", "60s"}
	if version != "0.2" {
		args = append(args, "--limit", "2", "--once-per", "1h")
	}
	holder := command(ctx, n.l.Binary, append(args, "--", "sh", "-c", "echo yes >holding; exec cat")...)
	holder.Dir = n.l.Home("n1")
	input, err := holder.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, holder.Start())
	n.awaitLine("holding", "yes")

	var senders errgroup.Group
	senders.SetLimit(16)
	for i := range fillerRecords {
		senders.Go(func() error {
			options := api.BroadcastOptions{Order: api.OrderTotal, ID: fmt.Sprint(i)}
			_, err := n.clients["n1"].Broadcast(ctx, "filler", bytes.Repeat([]byte("x"), 16<<10), options)
			return err
		})
	}
	require.NoError(t, senders.Wait())
	require.Equal(t, fillerRecords+2, n.commit(ctx, "n1", "in-log"))
	require.Regexp(t, `(?m)^p2pnode_consensus_snapshots_total [1-9]`, string(n.httpGet("n1", "/metrics")))
	n.kill("n1")
	n.pack(compactedFixtures(version), "n1")
	require.NoError(t, input.Close())
	_ = holder.Wait() // it cannot release the lock
}

// The group has one voter, so everything must come from its own store.
func TestCompatFixtureOfSnapshotKeepsRecordsAndLocks(t *testing.T) {
	t.Parallel()
	for _, version := range snapshotReleases {
		t.Run(version, func(t *testing.T) {
			n := openPacked(t, compactedFixtures(version), 1)
			ctx := n.within(5 * soon)
			n.startTogether([]string{"n1"})
			n.poll(ctx, "the lock that was held", func() (any, bool) {
				locks := n.cli("n1", "lock", "ls")
				return locks, strings.Contains(locks, "held")
			})
			require.Equal(t, 1, n.commit(ctx, "n1", "in-snapshot"))
			require.Equal(t, fillerRecords+3, n.commit(ctx, "n1", "new"))
			require.Contains(t, n.consumeRecord("n1"), "in-log")
			n.requireHigherToken()
		})
	}
}
