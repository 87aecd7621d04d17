package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

const (
	growthBatch   = 1000 // keys in one write
	growthWrites  = 500
	growthIdle    = 10 * time.Second
	growthTimeout = 10 * time.Minute
)

// BenchmarkGrowth gives two nodes a history at two sizes, and reports their CPU time for each phase. Making the history, a
// restart and a join may cost ten times as much at ten times the size. Later writes and idling should cost the same.
func BenchmarkGrowth(b *testing.B) {
	for _, c := range []struct {
		name string
		size int
		make func(n growthNet, size int)
	}{
		{"keys", 20_000, growthNet.createKeys},
		{"deletes", 20_000, growthNet.createAndDeleteKeys},
		{"writers", 30, growthNet.passWriters},
		{"items", 3000, growthNet.runList},
	} {
		for _, size := range []int{c.size, 10 * c.size} {
			b.Run(fmt.Sprintf("%s/%d", c.name, size), func(b *testing.B) {
				for b.Loop() {
					n := upForGrowth(b)
					n.measure("make", func() { c.make(n, size) })
					n.measureLaterCosts()
				}
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}

type growthNet struct {
	testNet
	b *testing.B
}

func upForGrowth(b *testing.B) growthNet {
	n := growthNet{up(b, 2), b}
	for _, name := range n.names() {
		n.restartWithConfig(name, "[state]\nkeep_after = '1s'\n"+itemProgram(1, `echo "$1"`))
	}
	n.agree(n.within(soon))
	return n
}

func (n growthNet) processes() []testnet.Node {
	r, err := testnet.Status(n.b.Context(), n.o)
	require.NoError(n.b, err)
	return r.Nodes
}

// measure reports the CPU time that all nodes use from the start of phase until they agree.
func (n growthNet) measure(name string, phase func()) {
	before := map[int]time.Duration{}
	for _, p := range n.processes() {
		before[p.PID] = cpuTime(n.b, []testnet.Node{p})
	}
	phase()
	n.agree(n.within(growthTimeout))
	var used time.Duration
	for _, p := range n.processes() {
		used += cpuTime(n.b, []testnet.Node{p}) - before[p.PID]
	}
	n.b.ReportMetric(used.Seconds(), name+"-s")
}

func (n growthNet) measureLaterCosts() {
	time.Sleep(growthIdle) // the nodes store each other's writes late
	n.measure("idle", func() { time.Sleep(growthIdle) })
	n.measure("writes", func() {
		clients := []*api.Client{n.client("n1"), n.client("n2")}
		for i := range growthWrites {
			_, err := clients[i%2].Set(n.b.Context(), "later", fmt.Append(nil, i), api.WriteOptions{})
			require.NoError(n.b, err)
			time.Sleep(10 * time.Millisecond) // or a few messages would carry all of them
		}
	})
	n.b.ReportMetric(float64(statusKiB(n.b, n.processes()[0].PID, "RssAnon:"))/1024, "MiB")
	n.measure("restart", func() { n.restart("n1") })
	n.measure("join", func() {
		_, err := testnet.Add(n.within(growthTimeout), n.o)
		require.NoError(n.b, err)
		n.awaitStored()
	})
	_, _, err := testnet.Down(n.b.Context(), n.o)
	require.NoError(n.b, err)
}

// awaitStored returns when all nodes have the history on disk. Nodes agree before that, because they store each other's
// writes late. A node confirms a write only once it has stored the writer's whole state, so n1 and n2 each make one.
func (n growthNet) awaitStored() {
	n.agree(n.within(growthTimeout))
	for _, name := range []string{"n1", "n2"} {
		n.cli(name, "state", "set", "stored", name, "--wait", "all", "--timeout", growthTimeout.String())
	}
}

// applyBatch gives growthBatch keys, beginning with the number first, a JSON value. null deletes them.
func (n growthNet) applyBatch(first int, value string) {
	var fields []string
	for i := range growthBatch {
		fields = append(fields, fmt.Sprintf(`"key%07d":%s`, first+i, value))
	}
	out, code := n.run("n1", "{"+strings.Join(fields, ",")+"}", "state", "apply", "-", "--quiet")
	require.Zero(n.b, code, out)
}

func (n growthNet) createKeys(size int) {
	for first := 0; first < size; first += growthBatch {
		n.applyBatch(first, fmt.Sprintf(`"%0100d"`, first))
	}
}

func (n growthNet) createAndDeleteKeys(size int) {
	for first := 0; first < size; first += growthBatch {
		n.applyBatch(first, `"value"`)
		n.applyBatch(first, "null")
	}
}

// passWriters has one node after the other join, write a key and leave for good.
func (n growthNet) passWriters(size int) {
	ctx := n.within(growthTimeout)
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.Network.Name, cfg.Network.Bootstrap = n.l.Network(), strings.Fields(n.cli("n1", "id", "--addrs"))
	for i := range size {
		cfg.Node.Name = fmt.Sprint("writer", i)
		cfg.DataDir = filepath.Join(n.b.TempDir(), cfg.Node.Name)
		writer, err := node.Start(ctx, cfg, node.Options{})
		require.NoError(n.b, err)
		topic, err := writer.Topic("")
		require.NoError(n.b, err)
		_, err = topic.Set(ctx, cfg.Node.Name, []byte("value"), replica.WriteOptions{})
		require.NoError(n.b, err)
		n.sees(ctx, "n1", cfg.Node.Name, "value")
		require.NoError(n.b, writer.Close())
		require.NoError(n.b, os.RemoveAll(cfg.DataDir))
	}
}

func (n growthNet) runList(size int) {
	items := numberLines(size, 1)
	cmd := command(n.within(growthTimeout), n.l.Binary,
		"--home", n.l.Home("n1"), "work", "submit", "--program", "p", "--input", "-", "--wait", "--quiet")
	cmd.Env, cmd.Stdin = testnet.Environment(), strings.NewReader(items)
	outputs, err := cmd.Output()
	require.NoError(n.b, err)
	require.True(n.b, items == string(outputs), "the outputs differ")
}
