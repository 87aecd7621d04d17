package e2e

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
)

// confirmedWrite writes a key on a topic with --wait all, and checks that all holders have it when the command returns.
func (n testNet) confirmedWrite(writer, topic string, holders []string) {
	n.t.Helper()
	n.cli(writer, "state", "set", "from/"+writer, topic, "--topic", topic, "--wait", "all", "--timeout", "1m")
	for _, name := range holders {
		values, err := n.client(name).WithTopic(topic).List(n.within(soon), api.ListOptions{Prefix: "from/" + writer})
		require.NoError(n.t, err)
		require.True(n.t, slices.ContainsFunc(values, func(v api.Value) bool { return v.Key == "from/"+writer }), "%s lacks the write", name)
	}
	n.cli(writer, "wait", "converged", "--timeout", "1m")
	n.poll(n.within(soon), "the holders of "+topic+" to be counted", func() (any, bool) {
		all, err := n.client(writer).WithTopic(topic).Ask(n.within(soon))
		return all, err == nil && all.Of == len(holders)
	})
}

// useTopic checks confirmations, aggregates, rings and jobs on a topic, from the first and the last of its holders.
func (n testNet) useTopic(topic string, holders []string, estimates bool) {
	n.t.Helper()
	first, last := holders[0], holders[len(holders)-1]
	on := func(name string, args ...string) string {
		return n.cli(name, slices.Concat(args, []string{"--topic", topic})...)
	}
	for _, name := range []string{first, last} {
		on(name, "agg", "set", "load", "2", fmt.Sprint("--estimate=", estimates))
		on(name, "ring", "join", "cache")
	}
	n.confirmedWrite(last, topic, holders)
	require.Contains(n.t, on(last, genesisJob...), genesisHash)
	c := n.client(last).WithTopic(topic)
	n.poll(n.within(3*soon), "the sum of the gauge", func() (any, bool) {
		a, err := c.Aggregate(n.within(soon), "load", api.AggregateOptions{})
		return a, err == nil && a.Count == 2 && a.Sum != nil && *a.Sum > 3.9 && *a.Sum < 4.1
	})
}

// useQueriesAndLocks checks that all nodes answer a query of name, that it gets a lock, and that the holders of topic agree on a ring.
func (n testNet) useQueriesAndLocks(name, topic string, holders int) {
	n.t.Helper()
	pongs := map[string]string{}
	for _, other := range n.names() {
		pongs[other] = "pong"
	}
	n.queryGives(name, 0, pongs, "ping", "--timeout", "30s")
	n.poll(n.within(soon), "the holders to agree on the ring", func() (any, bool) {
		out, _ := n.run(name, "", "ring", "status", "cache", "--all", "--topic", topic)
		return out, strings.Contains(out, fmt.Sprintf("%d of %[1]d", holders))
	})
	n.useLock(name)
}

func (n testNet) useLock(name string) {
	n.t.Helper()
	require.Contains(n.t, n.cli(name, "lock", "run", "deploy", "--", "/bin/echo", "held"), "held")
}

// timeWrite returns how long a write of writer takes to reach the watchers of all nodes or, with wait, to be confirmed by them.
func (n testNet) timeWrite(writer, key, wait string) time.Duration {
	n.t.Helper()
	ctx := n.within(soon)
	var watching, arrived sync.WaitGroup
	if wait == "" {
		for _, name := range n.names() {
			c, ready := n.client(name), sync.OnceFunc(watching.Done)
			watching.Add(1)
			arrived.Go(func() {
				defer ready()
				for e, err := range c.WatchState(ctx, api.WatchOptions{Prefix: key, Initial: true}) {
					if ready(); err != nil || e.Kind == api.EventPut {
						return
					}
				}
			})
		}
	}
	watching.Wait()
	c, began := n.client(writer), time.Now()
	_, err := c.Set(ctx, key, []byte("v"), api.WriteOptions{Wait: wait})
	require.NoError(n.t, err)
	arrived.Wait()
	require.NoError(n.t, ctx.Err())
	return time.Since(began).Round(time.Millisecond)
}

func TestLargeNetworkServesAllFeatures(t *testing.T) {
	o := real(t)
	o.Voters, o.Deadline = 3, 3*time.Minute
	n := upWith(t, o, 64)
	for _, writer := range []string{"n30", "n45", "n60"} {
		t.Logf("%s: spread %v, first --wait all %v, second %v", writer,
			n.timeWrite(writer, writer+"/a", ""), n.timeWrite(writer, writer+"/b", "all"), n.timeWrite(writer, writer+"/c", "all"))
	}
	few := []string{"n11", "n23", "n37", "n52"}
	for _, name := range few {
		n.cli(name, "topics", "join", "app")
	}
	n.useTopic("app", few, true)
	n.useTopic("main", n.names(), false)
	n.useQueriesAndLocks("n52", "app", len(few))
}
