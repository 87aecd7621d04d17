package sim

// This file generates histories in which writes, faults and changes of access overlap.

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
)

var (
	historyCount = flag.Int("histories", 100, "number of seeds that TestHistories runs")
	historyFirst = flag.Uint64("history", 1, "first seed of TestHistories")
	historyLines = flag.Int("history-lines", 40, "length of the history that a failure prints")
)

// day stands for a day: histories run with ForgetAfter set to it, and TombstoneTTL to seven times as much.
const day = 3 * time.Minute

// ruledPrefix is the prefix of the keys that write rules cover.
const ruledPrefix = "app/"

var historyKeys = []string{"a", "b", "c", "d", "e", "f", "app/a", "app/b", "app/c"}

// fleet is a simulated network with its operator and clients. Node 0 is the authority, if there is one.
type fleet struct {
	*checker
	rng       *rand.Rand
	machines  []*node
	list      *gossipstate.Access // the authority's; nil in an open network
	values    int
	snapshots map[*node]diskSnapshot
}

type diskSnapshot struct {
	backup   Backup
	readings readings
	at       time.Duration
}

func newFleet(seed uint64, nodes int, private bool) *fleet {
	cfg := DefaultConfig(seed, nodes)
	cfg.Degree, cfg.Tick, cfg.BeatLength, cfg.KeepAfter, cfg.TombstoneTTL = 64, 250*time.Millisecond, 256, day/8, 7*day
	cfg.Liveness.ForgetAfter, cfg.Liveness.BeatInterval, cfg.Liveness.Trusting = day, 2*time.Second, true
	s, err := New(cfg)
	if err != nil {
		panic(err)
	}
	if private {
		s.authority = s.nodes[0]
	}
	return &fleet{checker: newChecker(s), rng: rand.New(rand.NewPCG(seed, 1)), machines: slices.Clone(s.nodes), snapshots: map[*node]diskSnapshot{}}
}

func (f *fleet) wait(d time.Duration) { _ = f.s.RunFor(d) } // the caller reads s.violation

// form starts the network.
func (f *fleet) form() {
	f.wait(7 * time.Second)
	f.edit(func(a *gossipstate.Access) []gossipstate.Mutation {
		return a.Agree(f.s.authority.proc.topic[members].state, f.s.authority.id)
	})
	for _, n := range f.machines {
		f.grant(n)
	}
	f.wait(10 * time.Second)
}

// edit changes the access list, and reports whether the authority was able to.
func (f *fleet) edit(change func(*gossipstate.Access) []gossipstate.Mutation) bool {
	if f.s.authority == nil || !writable(f.s.authority) {
		return false
	}
	p := f.s.authority.proc
	if mutations := change(p.access); len(mutations) > 0 {
		p.commitOwn(p.topic[members], mutations, f.s.now())
	}
	f.list = p.access
	f.exceptUnadoptable(nil)
	return true
}

func writable(n *node) bool {
	return n.proc != nil && n.proc.me.Writable() && n.proc.leaving == nil && !n.isFrozen()
}

func (f *fleet) isMember(n *node) bool { return f.list == nil || f.list.Member(n.id) }

// holders returns the members that hold Main, without the given nodes.
func (f *fleet) holders(without ...*node) []*node {
	return slices.DeleteFunc(slices.Clone(f.machines), func(n *node) bool {
		return n.lacksMain || !f.isMember(n) || slices.Contains(without, n)
	})
}

func (f *fleet) grant(n *node) {
	f.edit(func(a *gossipstate.Access) []gossipstate.Mutation {
		if a.Member(n.id) {
			return nil
		}
		f.note("", "grant n%d", n.index)
		for _, writes := range f.writes {
			for _, w := range writes {
				if w.node == n && a.Distrusted(n.id) {
					f.forgotten[w] = true
				}
			}
		}
		return a.Grant(n.id, gossipstate.RoleMember)
	})
}

// change writes keys on n in one batch. An empty value deletes a key.
func (f *fleet) change(n *node, ttl time.Duration, deletes func() bool, keys ...string) {
	if !writable(n) || n.lacksMain {
		return
	}
	var mutations []gossipstate.Mutation
	for _, key := range keys {
		m := gossipstate.Mutation{Key: key, Delete: deletes() && f.memory[n][key].value != nil}
		if a := n.proc.access; a != nil && !a.Writers().Allow(n.id, key) {
			return
		}
		if !m.Delete {
			f.values++
			m.Value = fmt.Appendf(nil, "v%d", f.values)
		}
		if !m.Delete && ttl > 0 {
			m.Expires = uint64(f.s.now().Add(ttl).UnixMilli())
		}
		mutations = append(mutations, m)
	}
	for _, w := range f.write(n.proc, mutations...) {
		if !f.isMember(n) || (f.list != nil && !f.list.Writers().Allow(n.id, w.key)) {
			f.except("no access", func(other *write) bool { return other == w })
		}
	}
}

func (f *fleet) set(n *node, keys ...string) { f.change(n, 0, func() bool { return false }, keys...) }

func (f *fleet) writeSome(n *node) {
	var keys []string
	for _, i := range f.rng.Perm(len(historyKeys))[:1+f.rng.IntN(2)*f.rng.IntN(5)] {
		keys = append(keys, historyKeys[i])
	}
	var ttl time.Duration
	if f.rng.IntN(10) == 0 {
		ttl = time.Duration(1+f.rng.IntN(200)) * time.Second
	}
	f.change(n, ttl, func() bool { return f.rng.IntN(4) == 0 }, keys...)
}

// churn creates and deletes keys that the checker does not follow, so that older tombstones are dropped.
func (f *fleet) churn(n *node, count int) {
	if !writable(n) || n.lacksMain {
		return
	}
	var sets, deletes []gossipstate.Mutation
	for range count {
		f.values++
		key := fmt.Sprint("session/", f.values)
		sets, deletes = append(sets, gossipstate.Mutation{Key: key}), append(deletes, gossipstate.Mutation{Key: key, Delete: true})
	}
	if f.s.Write(n.index, sets...) == nil && f.s.Write(n.index, deletes...) != nil {
		f.s.fail("n%d cannot delete its own keys", n.index)
	}
}

func (f *fleet) start(n *node) {
	if n.proc == nil {
		f.note("", "start n%d", n.index)
		f.s.Restart(n.index, false)
	}
}

func (f *fleet) powerCut(n *node) {
	if n.proc != nil {
		f.note("", "power cut n%d", n.index)
		f.s.Vanish(n.index)
	}
}

func (f *fleet) stop(n *node) {
	f.note("", "stop n%d", n.index)
	f.s.Leave(n.index)
}

func (f *fleet) partition(n *node) {
	side := []int{n.index}
	for _, other := range f.machines {
		if other != n && f.rng.IntN(3) == 0 {
			side = append(side, other.index)
		}
	}
	f.note("", "partition %v", side)
	f.s.Partition(side)
}

func (f *fleet) heal(*node) {
	if f.s.sides != nil {
		f.note("", "heal")
		f.s.Heal()
	}
}

// loseDisk records that the network no longer has the disk of n.
func (f *fleet) loseDisk(n *node) {
	others := f.holders(n)
	f.except("only copy lost", func(w *write) bool { return !f.isStored(w, others) })
	f.exceptUnadoptable(n)
}

// exceptUnadoptable marks the writes under a rule that none of its writers has. The commands refuse such a change.
func (f *fleet) exceptUnadoptable(without *node) {
	if f.list == nil || f.list.Writers() == nil {
		return
	}
	writers := slices.DeleteFunc(f.holders(without), func(n *node) bool { return !f.list.Writers().Allow(n.id, ruledPrefix) })
	f.except("no permitted writer", func(w *write) bool { return strings.HasPrefix(w.key, ruledPrefix) && !f.isStored(w, writers) })
}

func (f *fleet) snapshot(n *node) {
	f.snapshots[n] = diskSnapshot{f.s.Backup(n.index), f.disk[n], f.s.clock}
}

// replaceDisk starts n from a snapshot, which is empty for a new disk.
func (f *fleet) replaceDisk(n *node, from diskSnapshot) {
	if n == f.s.authority { // it would wait for its access list, which is not modelled
		return
	}
	f.s.Kill(n.index)
	f.note("", "n%d gets its disk of %.3f", n.index, from.at.Seconds())
	f.loseDisk(n)
	f.disk[n] = from.readings
	f.s.Restore(n.index, from.backup)
}

// replaceMachine destroys n, and starts a node with a new identity in its place.
func (f *fleet) replaceMachine(n *node) *node {
	if n == f.s.authority || n.lacksMain {
		return nil
	}
	f.loseDisk(n)
	index := f.s.Replace(n.index)
	next := f.s.nodes[index]
	f.note("", "n%d replaces n%d", next.index, n.index)
	f.machines[slices.Index(f.machines, n)] = next
	f.grant(next)
	return next
}

// remove retires or revokes n at once, without first having its keys adopted.
func (f *fleet) remove(n *node, revoke bool) {
	if n == f.s.authority || !f.isMember(n) || len(f.holders(n)) == 0 {
		return
	}
	f.edit(func(a *gossipstate.Access) (edit []gossipstate.Mutation) {
		f.note("", "remove n%d, revoked: %t", n.index, revoke)
		f.loseDisk(n)
		if revoke {
			f.except("revoked", func(w *write) bool { return w.node == n && w.value != "" })
			edit, _ = a.Revoke(f.s.authority.id, n.id)
		} else {
			edit, _ = a.Retire(f.s.authority.id, n.id, "")
		}
		return edit
	})
}

// changeRule makes n a writer of ruledPrefix, or takes that right away, or removes the rule.
func (f *fleet) changeRule(n *node) {
	if n.lacksMain || !f.isMember(n) {
		return
	}
	f.edit(func(a *gossipstate.Access) (edit []gossipstate.Mutation) {
		switch _, writers, _ := a.Writers().Rule(ruledPrefix); {
		case !slices.Contains(writers, n.id):
			f.note("", "n%d may write", n.index)
			edit = a.AllowWrite(n.id, ruledPrefix)
		case len(writers) > 1:
			f.note("", "n%d may no longer write", n.index)
			edit, _ = a.DenyWrite(n.id, ruledPrefix)
		default:
			f.note("", "all may write")
			edit, _ = a.OpenWrite(ruledPrefix)
		}
		return append(edit, a.KeepValues(ruledPrefix, true)...)
	})
}

// step makes one random operation.
func (f *fleet) step() {
	operations := []struct {
		weight int
		do     func(*node)
	}{
		{40, f.writeSome},
		{8, func(n *node) { f.churn(n, 1+f.rng.IntN(20)) }},
		{6, f.powerCut}, {3, f.stop}, {20, f.start},
		{5, f.partition}, {5, f.heal},
		{5, f.snapshot},
		{2, func(n *node) { f.replaceDisk(n, f.snapshots[n]) }},
		{1, func(n *node) { f.replaceMachine(n) }},
		{4, func(*node) { f.remove(f.s.nodes[f.rng.IntN(len(f.s.nodes))], false) }},
		{1, func(n *node) { f.remove(n, true) }},
		{8, f.grant},
		{3, f.changeRule},
	}
	total := 0
	for _, o := range operations {
		total += o.weight
	}
	pick := f.rng.IntN(total)
	for _, o := range operations {
		if pick -= o.weight; pick < 0 {
			o.do(f.machines[f.rng.IntN(len(f.machines))])
			return
		}
	}
}

// settle ends all faults, and checks the result.
func (f *fleet) settle() {
	f.heal(nil)
	f.wait(policy.LeaveTimeout)
	for _, n := range f.machines {
		f.start(n)
	}
	f.wait(10 * time.Second)
	for _, n := range f.machines {
		f.grant(n)
	}
	f.wait(day + day/4)
	if f.s.violation == nil {
		f.checkSettled(f.holders())
	}
}

// runHistory runs the history of a seed, and returns its first violation.
func runHistory(seed uint64, prepare func(*fleet)) *Violation {
	rng := rand.New(rand.NewPCG(seed, 0))
	nodes := 3 + rng.IntN(4)
	if seed%50 == 0 {
		nodes = 20
	}
	f := newFleet(seed, nodes, rng.IntN(4) > 0)
	for _, n := range f.machines[:nodes-2] {
		n.lacksMain = rng.IntN(4) == 0
	}
	if rng.IntN(3) == 0 {
		f.s.quota.Entries = 32 << rng.IntN(2)
	}
	prepare(f)
	f.form()
	for range 3 {
		for range 40 {
			f.step()
			switch n := rng.IntN(60); {
			case n == 0:
				f.wait(day + time.Duration(rng.Int64N(int64(day))))
			case n < 6:
				f.wait(time.Duration(rng.Int64N(int64(day / 2))))
			default:
				f.wait(time.Millisecond << (2 + rng.IntN(12)))
			}
		}
		f.settle()
	}
	if v := f.s.violation; v != nil && !strings.Contains(v.What, "\n") {
		v.What += "\n" + strings.Join(f.history(""), "\n")
	}
	return f.s.violation
}

func TestHistories(t *testing.T) {
	count := *historyCount
	if testing.Short() {
		count = 10
	}
	for seed := *historyFirst; seed < *historyFirst+uint64(count); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			if v := runHistory(seed, func(*fleet) {}); v != nil {
				t.Errorf("%v\nreplay: go test ./gossipstate/sim -run TestHistories -history %d -histories 1", v, seed)
			}
		})
	}
}
