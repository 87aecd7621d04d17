package e2e

import (
	"bytes"
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

// BenchmarkLargeOwner measures the jobs whose cost may grow with the state, and a single write, whose cost may not. One node owns
// all keys, with values of 100 bytes. For each job it reports the elapsed time, the CPU time of the nodes and the command, and the
// peak resident memory of the node that does the job, since its start.
func BenchmarkLargeOwner(b *testing.B) {
	for _, keys := range []int{10_000, 100_000, wire.MaxLargeEntries - 1000} {
		b.Run(fmt.Sprint(keys), func(b *testing.B) {
			for b.Loop() {
				measureLargeOwner(b, keys)
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}

func measureLargeOwner(b *testing.B, keys int) {
	n, p := planNet(b, 2)
	var running []testnet.Node
	var commands time.Duration // CPU time
	start := func(i int) {
		c, err := n.l.Spawn(p.Nodes[i], n.l.Bootstraps(p, i))
		require.NoError(b, err)
		p.Nodes[i].ID, err = c.Ready(n.within(soon))
		require.NoError(b, err)
		require.NoError(b, n.l.Save(p))
		running = append(running, testnet.Node{PID: c.Process.PID})
	}
	cli := func(args ...string) {
		cmd := command(b.Context(), n.l.Binary, append([]string{"--home", n.l.Home("n1"), "--timeout", soon.String()}, args...)...)
		cmd.Env = testnet.Environment()
		require.NoError(b, cmd.Run())
		commands += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	measure := func(job string, f func()) {
		began, used := time.Now(), cpuTime(b, running)+commands
		f()
		b.ReportMetric(time.Since(began).Seconds(), job+"-s")
		b.ReportMetric((cpuTime(b, running) + commands - used).Seconds(), job+"-cpu-s")
		b.ReportMetric(float64(statusKiB(b, running[len(running)-1].PID, "VmHWM:"))/1024, job+"-MiB")
	}
	backup := filepath.Join(b.TempDir(), "backup.ndjson")
	require.NoError(b, writeFile(backup, exportOfKeys(b, n.l.Network(), keys)))
	start(0)
	measure("adopt", func() { cli("state", "import", "--adopt", backup) })
	_, err := testnet.Kill(b.Context(), n.o, "n1")
	require.NoError(b, err)
	running = nil
	measure("restart", func() { start(0) })
	measure("1000puts", func() {
		client := n.client("n1")
		for i := range 1000 {
			_, err := client.Set(b.Context(), fmt.Sprint("more/", i), make([]byte, 100), api.WriteOptions{})
			require.NoError(b, err)
		}
	})
	measure("list", func() { cli("state", "ls") })
	measure("export", func() { cli("state", "export", "-o", backup) })
	measure("join", func() {
		start(1)
		n.agree(n.within(soon))
	})
	_, _, err = testnet.Down(b.Context(), n.o)
	require.NoError(b, err)
}

// exportOfKeys returns an export in which a new identity owns that many keys on the topic main.
func exportOfKeys(t testing.TB, network string, keys int) []byte {
	public, private, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	mutations := make([]gossipstate.Mutation, keys)
	for i := range mutations {
		mutations[i] = gossipstate.Mutation{Key: fmt.Sprintf("key/%06d", i), Value: fmt.Appendf(nil, "%0100d", i)}
	}
	state := gossipstate.New(gossipstate.DefaultConfig(wire.Domain{Network: network, Topic: "main", Large: true}))
	self := gossipstate.Self{ID: wire.ID(public), Generation: 1}
	pending, err := state.Prepare(self, mutations, func(m []byte) []byte { return ed25519.Sign(private, m) }, time.Now(), 0)
	require.NoError(t, err)
	state.Install(pending)
	owner := api.ExportedOwner{
		Schema: "p2pnode.update/v1", Network: network, Topic: "main", Owner: replica.PeerOf(self.ID).String(), Generation: 1, Version: 1,
	}
	for _, u := range state.Updates(wire.Want{Owner: self.ID}, wire.MaxFrame) {
		owner.Updates = append(owner.Updates, wire.MarshalUpdate(&u))
	}
	var out bytes.Buffer
	for _, line := range []any{api.ExportHead{Schema: "p2pnode.export/v1", Network: network}, owner, api.ExportEnd{Schema: "p2pnode.export-end/v1", Owners: 1}} {
		require.NoError(t, json.NewEncoder(&out).Encode(line))
	}
	return out.Bytes()
}
