package e2e

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/internal/lab"
	"github.com/p2pnode/p2pnode/testnet/testkit/need"
)

// hostileEnv sets the duration of the attack in TestHostilePeersHarmNobody, which is skipped without it:
// P2PNODE_TEST_HOSTILE=5m go test -v -timeout 45m -run HostilePeers/outside ./testnet/e2e
const hostileEnv = "P2PNODE_TEST_HOSTILE"

// assaultsEnv selects assaults by a comma-separated list of names, to study them separately. The default is all.
const assaultsEnv = "P2PNODE_TEST_HOSTILE_ASSAULTS"

const (
	hostileNodes  = 4
	hostileBudget = 16 << 10 // KiB of state.max_memory in an untrusted network
	hostileGrowth = 62 << 10 // KiB by which a node's private memory may grow while it is attacked
	hostileLooks  = 60       // at the nodes during the attack, at most
	// A node has recovered from an attack once it has at most hostileBack KiB more private memory than before, and may have hostileLeft
	// more when its time is over: a tenth and three tenths of an idle node's 55 MiB. What remains is grown maps of libp2p, the quarantine,
	// known peers, and the heap pages that these keep in use.
	hostileBack, hostileLeft = 5 << 10, 16 << 10
	// hostileAfter, plus the attack's duration, is the time limit for the nodes' memory to shrink again. Nodes forget a
	// peer that has been silent for five to ten minutes, and for longer than they had known it.
	hostileAfter = 10 * time.Minute

	// hostileRate is the number of turns per second of each assault. In ten minutes they create two million names, keys
	// and identities, which saturates two cores.
	hostileRate = 10
)

// The attacks of the program testnet/hostile may cost a network some memory and time while they last, but nothing else.
// Every write must arrive; its latency is only logged. TestAFloodOfRumorsDoesNotDelayOtherWrites in package replica
// asserts latency, in virtual time.
func TestHostilePeersHarmNobody(t *testing.T) {
	text := os.Getenv(hostileEnv)
	if text == "" {
		t.Skip("it takes minutes, and both cores: set " + hostileEnv)
	}
	lasts, err := time.ParseDuration(text)
	require.NoError(t, err)
	t.Run("defaults", func(t *testing.T) { fromOutside(t, keepKeys).endure(lasts) })
	t.Run("outside", func(t *testing.T) { fromOutside(t, dropKeys).endure(lasts) })
	t.Run("inside", func(t *testing.T) { fromInside(t).endure(lasts) })
	t.Run("trusted", func(t *testing.T) { inTrustedNetwork(t).endure(lasts) })
	t.Run("readers", func(t *testing.T) { floodWithReaders(t, lasts) })
}

// besieged is a network under attack, and the sites from which it is attacked.
type besieged struct {
	testNet
	addrs []string                // TCP and QUIC addresses of its nodes
	sites []func(*exec.Cmd) error // each starts an attacker at one site

	// A trusted network keeps the attackers' shared keys, and their other state for half an hour, so its memory does not return.
	// TestTrustedNetworkKeepsMembersForABackgroundPeriod in package replica checks in virtual time what it forgets.
	trusted bool
	keys    absentKeys
}

// absentKeys is what an untrusted network does with the shared keys of absent writers: the value of state.keep.
type absentKeys bool

const (
	// keepKeys is the default. The attackers' shared keys stay like any others, within the memory budget, and so do their writers.
	keepKeys absentKeys = true
	// dropKeys selects time limits, with which nothing of an attack may stay.
	dropKeys absentKeys = false
)

// upOpenWAN starts an untrusted network with a node on each host.
func upOpenWAN(t *testing.T, hosts *lab.Lab, keys absentKeys) labNet {
	t.Helper()
	flags := []string{"--profile", node.ProfileWAN}
	if keys == dropKeys {
		config := filepath.Join(t.TempDir(), "config.toml")
		require.NoError(t, writeFile(config, []byte("state.keep = false\n")))
		flags = append(flags, "--config", config)
	}
	return upLab(t, hosts, func(int) []string { return flags })
}

// fromOutside starts nodes on a lab's public network, with an attacker site in each of two other networks.
func fromOutside(t *testing.T, keys absentKeys) besieged {
	t.Helper()
	n := upOpenWAN(t, newLab(t, hostileNodes), keys)
	p, err := n.l.Load()
	require.NoError(t, err)
	b := besieged{testNet: n.testNet, keys: keys}
	for i := range p.Nodes {
		b.addrs = append(b.addrs, n.addrs(p, i)...)
	}
	for _, addr := range []string{"11.0.66.1", "11.0.67.1"} {
		host, err := n.lab.AddHost()
		require.NoError(t, err)
		require.NoError(t, n.lab.SetAddr(host, netip.MustParseAddr(addr)))
		b.sites = append(b.sites, func(cmd *exec.Cmd) error { return n.lab.Start(host, cmd) })
	}
	return b
}

// fromInside is an untrusted network with all nodes but one behind a NAT. The attackers are behind the same NAT, where no limit for an
// address applies.
func fromInside(t *testing.T) besieged {
	t.Helper()
	hosts := newLab(t, 1)
	first, err := hosts.AddNAT(lab.Cone, hostileNodes-1)
	if errors.Is(err, lab.ErrUnavailable) {
		need.Missing(t, "%v", err)
	}
	require.NoError(t, err)
	n := upOpenWAN(t, hosts, dropKeys)
	p, err := n.l.Load()
	require.NoError(t, err)
	b := besieged{testNet: n.testNet, keys: dropKeys}
	b.sites = append(b.sites, func(cmd *exec.Cmd) error { return hosts.Start(first, cmd) })
	for i := range p.Nodes {
		b.addrs = append(b.addrs, labAddrs(hosts.OwnAddr(i), p.Nodes[i].ID)...)
	}
	return b
}

// inTrustedNetwork is nodes and attackers on loopback. No limit for an address applies, and thousands of owners may join at once.
func inTrustedNetwork(t *testing.T) besieged {
	t.Helper()
	o := real(t)
	o.Config = fmt.Sprintf("state.max_memory = %d\n", hostileBudget>>10) // attackers can fill any budget
	b := besieged{testNet: upWith(t, o, hostileNodes), sites: []func(*exec.Cmd) error{(*exec.Cmd).Start}, trusted: true}
	p, err := b.l.Load()
	require.NoError(t, err)
	for _, pn := range p.Nodes {
		b.addrs = append(b.addrs, pn.DialAddress(), pn.TCPAddress()+"/p2p/"+pn.ID)
	}
	return b
}

// floodWithReaders has more readers than a private network has room for try every assault on it.
func floodWithReaders(t *testing.T, lasts time.Duration) {
	const maxReaders = 48
	c := newClosed(t, hostileNodes, overTCP)
	n := besieged{testNet: testNet{t, c.o, c.l}, sites: []func(*exec.Cmd) error{(*exec.Cmd).Start}}
	for i, pn := range c.p.Nodes {
		config := fmt.Appendf(nil, "network.max_readers = %d\n", maxReaders)
		require.NoError(t, writeFile(filepath.Join(c.l.Home(pn.Name), "config.toml"), config))
		c.restart(i, 0)
		n.set(pn.Name, "large/"+pn.Name, strings.Repeat("x", 60_000))
		n.addrs = append(n.addrs, pn.TCPAddress()+"/p2p/"+pn.ID)
	}
	c.change(0, api.AccessChange{Do: "publish", Topic: "main"})
	c.agree(c.clients...)
	program, h := n.buildHostile(), n.honest()
	before := h.write(lasts / 10)
	health, memory := h.watchHealth(), n.watchMemory()
	defer memory.print()

	attack, most := n.attack(program, lasts, "-readers"), 0
	var during []time.Duration
	for attack.goesOn() {
		during = append(during, h.write(2*time.Second)...)
		memory.look("attacked")
		status, err := c.clients[0].Status(n.within(soon))
		require.NoError(t, err)
		for _, metric := range status.Counters {
			if metric.Name == "p2pnode_readers" {
				most = max(most, int(metric.Value))
			}
		}
	}
	attack.show(t)
	t.Logf("until all hold a write: before %v, while attacked %v", spread(before), spread(during))
	assert.Equal(t, maxReaders, most, "the most readers of one node")
	health.good()
	h.hold()
	c.agree(c.clients...) // no reader has become a member
	memory.limited(hostileGrowth, lasts)
}

// endure keeps the nodes writing during an attack of the given duration, and checks its cost.
func (n besieged) endure(lasts time.Duration) {
	t := n.t
	program := n.buildHostile()
	h := n.honest()
	h.write(lasts / 10) // until meshes and memory have settled
	before := h.write(lasts / 10)
	health, memory, drops := h.watchHealth(), n.watchMemory(), n.reasons()
	defer memory.print()
	own := memory.own

	attack := n.attack(program, lasts)
	var during []time.Duration
	for attack.goesOn() {
		during = append(during, h.write(max(lasts/hostileLooks, 2*time.Second))...)
		memory.look("attacked")
	}
	attack.show(t)
	t.Logf("until all hold a write: before %v, while attacked %v", spread(before), spread(during))
	health.good()
	h.hold()
	n.dropped(drops)
	if n.trusted {
		memory.limited(hostileGrowth+hostileBudget, lasts) // a trusted node admits any number of owners at once
		return
	}
	memory.limited(hostileGrowth, lasts)
	if n.keys == dropKeys {
		memory.back(own, lasts+hostileAfter)
	}
}

func median[T cmp.Ordered](all []T) T { return slices.Sorted(slices.Values(all))[len(all)/2] }

func spread(all []time.Duration) string {
	return fmt.Sprintf("median %v, most %v of %d", median(all), slices.Max(all), len(all))
}

// buildHostile compiles the program testnet/hostile.
func (n testNet) buildHostile() string {
	n.t.Helper()
	program := filepath.Join(n.t.TempDir(), "hostile")
	out, err := exec.CommandContext(n.t.Context(), "go", "build", "-o", program, "../hostile").CombinedOutput()
	require.NoError(n.t, err, "%s", out)
	return program
}

// attack is the set of running hostile programs, one per site.
type attack []*attacker

type attacker struct {
	out, errs bytes.Buffer
	ended     chan struct{} // closed when the program has ended
	err       error         // exit status; valid once ended is closed
}

// attack starts attacking all nodes for the duration lasts.
func (n besieged) attack(program string, lasts time.Duration, flags ...string) (all attack) {
	n.t.Helper()
	args := []string{"-n", "19", program, "-network", n.l.Network(), "-for", lasts.String(),
		"-rate", fmt.Sprint(hostileRate / float64(len(n.sites))), "-assaults", os.Getenv(assaultsEnv)}
	for _, start := range n.sites {
		a := &attacker{ended: make(chan struct{})}
		cmd := command(n.t.Context(), "nice", slices.Concat(args, flags, n.addrs)...)
		cmd.Stdout, cmd.Stderr = &a.out, &a.errs
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		require.NoError(n.t, start(cmd))
		go func() {
			defer close(a.ended)
			a.err = cmd.Wait()
		}()
		n.t.Cleanup(func() { <-a.ended }) // the test's context is already cancelled by then
		yieldToOthers(n.t, cmd.Process.Pid)
		all = append(all, a)
	}
	return all
}

// yieldToOthers gives the session of the process leader the lowest CPU priority, because real attackers would use their
// own CPUs. With autogroup scheduling, a process's nice value counts only within its session.
func yieldToOthers(t testing.TB, leader int) {
	t.Helper()
	err := os.WriteFile(fmt.Sprintf("/proc/%d/autogroup", leader), []byte("19"), 0)
	if !errors.Is(err, fs.ErrNotExist) {
		require.NoError(t, err)
	}
}

func (all attack) goesOn() bool {
	for _, a := range all {
		select {
		case <-a.ended:
		default:
			return true
		}
	}
	return false
}

// show logs the reports of the finished attackers. It requires that every assault connected, because it has tested
// nothing otherwise.
func (all attack) show(t testing.TB) {
	t.Helper()
	connected := map[string]int{} // identities, by assault
	for i, a := range all {
		require.NoError(t, a.err, "%s", &a.errs)
		var r struct {
			Assaults map[string]struct {
				Sent, Identities int
				Refused          map[string]int
			}
		}
		require.NoError(t, json.Unmarshal(a.out.Bytes(), &r))
		text := fmt.Sprintf("what attacker %d did:\n", i+1)
		for _, name := range slices.Sorted(maps.Keys(r.Assaults)) {
			did := r.Assaults[name]
			text += fmt.Sprintf("%-14s %8d sent by %5d identities, refused: %v\n", name, did.Sent, did.Identities, did.Refused)
			connected[name] += did.Identities
		}
		t.Log(text)
	}
	require.NotEmpty(t, connected)
	for name, identities := range connected {
		assert.NotZero(t, identities, "no attacker could connect for the assault %s", name)
	}
}

// memoryWatch samples the memory usage of the nodes.
type memoryWatch struct {
	n     testNet
	names []string
	began time.Time
	looks []map[string]int // samples in KiB by node name; the first is from before the attack
	own   map[string]int   // KiB of anonymous memory in the last sample, by node name
	peaks map[string]*privatePeak
	table strings.Builder
}

func (n testNet) watchMemory() *memoryWatch {
	n.t.Helper()
	w := &memoryWatch{n: n, names: n.names(), began: time.Now(), peaks: map[string]*privatePeak{}}
	w.look("before")
	for _, name := range w.names {
		p, err := n.l.Process(name)
		require.NoError(n.t, err)
		w.peaks[name] = watchPrivatePeak(n.t, p.PID)
	}
	return w
}

// look adds the current resident sizes to the table.
func (w *memoryWatch) look(when string) {
	w.n.t.Helper()
	now := map[string]int{}
	w.own = map[string]int{}
	fmt.Fprintf(&w.table, "%-9s %6.0f s", when, time.Since(w.began).Seconds())
	for _, name := range w.names {
		p, err := w.n.l.Process(name)
		require.NoError(w.n.t, err)
		now[name], w.own[name] = residentKiB(w.n.t, p.PID), statusKiB(w.n.t, p.PID, "RssAnon:")
		fmt.Fprintf(&w.table, "%7.1f", float64(now[name])/1024)
	}
	w.table.WriteByte('\n')
	w.looks = append(w.looks, now)
}

func (w *memoryWatch) print() {
	w.n.t.Helper()
	w.n.t.Logf("resident MiB of %v:\n%s", w.names, &w.table)
}

// limited checks the nodes' memory growth against the limits. Memory need not shrink during an attack, but it must
// level off however long the attacker cycles through names, keys and identities.
func (w *memoryWatch) limited(growth int, lasts time.Duration) {
	w.n.t.Helper()
	for name, peak := range w.peaks {
		grown, err := peak.stop()
		require.NoError(w.n.t, err)
		assert.LessOrEqual(w.n.t, grown, growth, "KiB by which %s grew", name)
		w.n.t.Logf("%s grew by %d MiB at its peak", name, grown>>10)
	}
	if lasts < 5*time.Minute { // a shorter flood has not filled the memory budget, so the nodes still grow
		return
	}
	attacked := w.looks[1:]
	for _, name := range w.names {
		var sizes []int
		for _, look := range attacked {
			sizes = append(sizes, look[name])
		}
		// A flood of owners takes five or six minutes to fill the memory budget. Compare the medians of the last two
		// quarters, because a maximum may come from just before memory was freed.
		half, last := len(sizes)/2, len(sizes)*3/4
		assert.LessOrEqual(w.n.t, median(sizes[last:])*20, median(sizes[half:last])*21, "%s grew in the last quarter: KiB, times 20", name)
	}
}

// back waits, for at most the duration most, until every node's anonymous memory is back near its value in before. It
// ignores file-backed pages, mostly the program's own, which the kernel loads and drops as it sees fit.
func (w *memoryWatch) back(before map[string]int, most time.Duration) {
	w.n.t.Helper()
	ended := time.Now()
	for {
		// A node returns its garbage to the system once a minute. Sizes are comparable only at the same point of that cycle.
		<-time.After(time.Minute - time.Since(w.began)%time.Minute)
		w.look("after")
		var left []int // KiB
		for _, name := range w.names {
			left = append(left, w.own[name]-before[name])
		}
		took := time.Since(ended).Round(time.Second)
		fmt.Fprintf(&w.table, "%19s%d KiB\n", "", left)
		if slices.Max(left) <= hostileBack || took+time.Minute > most {
			w.n.t.Logf("%d KiB larger than before after %v", left, took)
			assert.LessOrEqual(w.n.t, slices.Max(left), hostileLeft, "KiB by which a node is larger than before")
			return
		}
	}
}
