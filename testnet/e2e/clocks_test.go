package e2e

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

// clocksEnv enables TestWrongClocks, which recompiles all of p2pnode with a modified package time.
const clocksEnv = "P2PNODE_TEST_CLOCKS"

const year = 365 * 24 * time.Hour

// wrongClocks builds from checkout a p2pnode whose wall clock is offset by the seconds in the file "clock" in its working
// directory. Timers and durations use the monotonic clock, which is unaffected, as when a machine's clock is set.
func wrongClocks(t *testing.T, checkout string) (binary string) {
	t.Helper()
	dir := t.TempDir()
	root, err := exec.Command("go", "env", "GOROOT").Output()
	require.NoError(t, err)
	source := filepath.Join(strings.TrimSpace(string(root)), "src", "time")
	text, err := os.ReadFile(filepath.Join(source, "time.go"))
	require.NoError(t, err)
	const now = "func Now() Time {\n\tsec, nsec, mono := runtimeNow()\n"
	require.Equal(t, 1, strings.Count(string(text), now), "this Go reads the clock in another way")
	write := func(name string, data []byte) string {
		file := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(file, data, 0o600))
		return file
	}
	wrong, err := os.ReadFile(filepath.Join("testdata", "wallclock.go"))
	require.NoError(t, err)
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {
		filepath.Join(source, "time.go"):      write("time.go", []byte(strings.Replace(string(text), now, now+"\tsec += wallAhead.Load()\n", 1))),
		filepath.Join(source, "wallclock.go"): write("wallclock.go", wrong),
	}})
	require.NoError(t, err)
	binary = filepath.Join(dir, "p2pnode")
	out, err := exec.Command("go", "-C", checkout, "build", "-overlay", write("overlay.json", overlay), "-o", binary, "./cmd/p2pnode").CombinedOutput()
	require.NoError(t, err, "%s", out)
	return binary
}

// clockNet is a testnet of nodes with clocks that can be set.
type clockNet struct{ testNet }

// upClocks starts one node of binary for each clock offset in ahead, and waits until all agree.
func upClocks(t *testing.T, binary string, ahead ...time.Duration) clockNet {
	t.Helper()
	o := real(t)
	o.Binary = binary
	l, err := o.Layout()
	require.NoError(t, err)
	p, err := l.Prepare(t.Context(), len(ahead))
	require.NoError(t, err)
	n := clockNet{testNet{t, o, l}}
	t.Cleanup(func() {
		if t.Failed() {
			n.dump()
		}
	})
	for i, d := range ahead {
		n.setClock(p.Nodes[i].Name, d)
	}
	_, err = l.BringUp(n.within(soon), p)
	require.NoError(t, err)
	return n
}

// setClock sets a node's clock offset. The node picks it up within milliseconds.
func (n clockNet) setClock(name string, ahead time.Duration) {
	n.t.Helper()
	seconds := strconv.Itoa(int(ahead.Seconds()))
	require.NoError(n.t, writeFile(filepath.Join(n.l.Home(name), "clock"), []byte(seconds)))
}

// write makes each node in turn write its own key and a common key, after it has seen the previous node's value. It
// returns once all nodes have all values.
func (n clockNet) write(round string) {
	n.t.Helper()
	for _, name := range n.names() {
		value := round + " of " + name
		n.set(name, "app/of-"+name, value)
		n.set(name, "app/of-all", value)
		for _, other := range n.names() {
			n.sees(n.within(soon), other, "app/of-"+name, value)
			n.sees(n.within(soon), other, "app/of-all", value)
		}
	}
	n.agree(n.within(soon))
}

// ahead returns a node's estimate of its clock offset from the others, in seconds, and the status of its clock check.
func (n clockNet) ahead(name string) (seconds float64, status string) {
	n.t.Helper()
	c := n.client(name)
	s, err := c.Status(n.within(soon))
	require.NoError(n.t, err)
	seconds = math.NaN()
	for _, m := range s.Counters {
		if m.Name == "p2pnode_clock_offset_seconds" {
			seconds = m.Value
		}
	}
	h, err := c.Health(n.within(soon))
	require.NoError(n.t, err)
	for _, check := range h.Checks {
		if check.Name == "clock" {
			status = check.Status
		}
	}
	return seconds, status
}

// becomes waits until a node reports the clock offset want and the given check status.
func (n clockNet) becomes(name string, want time.Duration, status string) {
	n.t.Helper()
	n.poll(n.within(soon), fmt.Sprintf("%s to say that its clock is %v ahead", name, want), func() (any, bool) {
		seconds, is := n.ahead(name)
		return []any{seconds, is}, math.Abs(seconds-want.Seconds()) < 5 && is == status
	})
}

// refused lists the acceptable reasons for dropping an update in this test. None depends on a clock.
var refused = []string{"stale", "gap", "over_rate", "queue_full"}

// Clocks that are off by hours or years do not affect the state: the last write wins on all nodes, whichever node made
// it. The skew is reported.
func TestWrongClocks(t *testing.T) {
	if os.Getenv(clocksEnv) == "" {
		t.Skipf("compiles all of p2pnode with another package time, which takes minutes: %s=1 go test -v -run '^%s$' ./testnet/e2e", clocksEnv, t.Name())
	}
	binary := wrongClocks(t, checkoutRoot)

	t.Run("two nodes that are two hours apart", func(t *testing.T) {
		for _, ahead := range [][]time.Duration{{-time.Hour, time.Hour}, {time.Hour, -time.Hour}} {
			n := upClocks(t, binary, ahead...)
			n.write("apart")
			n.becomes("n1", ahead[0]-ahead[1], node.CheckWarn)
			n.becomes("n2", ahead[1]-ahead[0], node.CheckWarn)
		}
	})

	t.Run("hours apart, and one that is set while it runs", func(t *testing.T) {
		n := upClocks(t, binary, 0, -time.Hour, time.Hour, 0, 0) // with five nodes, all are neighbours and know each other's clocks
		n.write("spread")
		n.becomes("n1", 0, node.CheckOK)
		n.becomes("n2", -time.Hour, node.CheckWarn)
		n.becomes("n3", time.Hour, node.CheckWarn)
		n.seen("n1", "n2", -time.Hour)
		n.seen("n1", "n3", time.Hour)

		n.setClock("n2", 0) // otherwise most clocks that n1 sees would be wrong, and it would suspect its own
		n.setClock("n3", 0)
		n.setClock("n4", year)
		n.becomes("n4", year, node.CheckWarn)
		n.seen("n1", "n4", year) // noticed before n4's beat chain runs out
		n.write("a year ahead")
		n.setClock("n4", 0)
		n.restart("n5", year) // its signatures and its certificate are now a year ahead
		n.becomes("n5", year, node.CheckWarn)
		n.seen("n1", "n5", year)
		n.write("a year ahead, and started so")

		n.setClock("n5", 0)
		n.becomes("n4", 0, node.CheckOK)
		n.becomes("n5", 0, node.CheckOK)
		n.write("back")
		n.restart("n5", 0) // its generation must not go back
		n.write("back, and started again")
		n.requireNoneRefused()
	})
}

// restart stops a node, sets its clock offset, and starts it again.
func (n clockNet) restart(name string, ahead time.Duration) {
	n.t.Helper()
	n.terminate(name)
	n.setClock(name, ahead)
	_, err := testnet.Restart(n.t.Context(), n.o, name)
	require.NoError(n.t, err)
	n.agree(n.within(soon))
}

// seen waits until a node shows member's clock offset as want, in its member list and its metrics, and warns about it.
func (n clockNet) seen(name, member string, want time.Duration) {
	n.t.Helper()
	c := n.client(name)
	near := func(seconds float64) bool { return math.Abs(seconds-want.Seconds()) < 5 }
	n.poll(n.within(soon), fmt.Sprintf("%s to see the clock of %s %v ahead", name, member, want), func() (any, bool) {
		m, err := c.Member(n.t.Context(), member)
		if err != nil || m.ClockOffset == nil || !near(*m.ClockOffset) || !m.ClockSkewed {
			return m, false
		}
		s, err := c.Status(n.t.Context())
		return s, err == nil && slices.ContainsFunc(s.Counters, func(c api.Metric) bool {
			return c.Name == "p2pnode_member_clock_offset_seconds" && c.Labels["member"] == m.ID && near(c.Value)
		}) && slices.ContainsFunc(s.Problems, func(p api.Problem) bool {
			return p.Code == "clock-skew" && strings.Contains(p.Detail, member)
		})
	})
}

func (n clockNet) requireNoneRefused() {
	n.t.Helper()
	for _, name := range n.names() {
		s, err := n.client(name).Status(n.within(soon))
		require.NoError(n.t, err)
		for _, m := range s.Counters {
			if m.Name == "p2pnode_state_dropped_total" && m.Value > 0 {
				require.Contains(n.t, refused, m.Labels["reason"], name)
			}
		}
	}
}
