package sim

// This file holds the histories in which running nodes are saved with their memory, and reverted.

import (
	"bytes"
	"cmp"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

const ruleUndone violationKind = "access-rule-undone"

func TestRevertedNodes(t *testing.T) { runHistories(t, cmp.Or(*historyCount, 60), runRevertSeed) }

// savedMachine is a snapshot with memory, and what the checker knew of the node then.
type savedMachine struct {
	image        *machineImage
	memory, disk readings
	at           time.Duration
	writes       writeSet // all that had been made
	since        *branch  // what the node has done since
}

func (f *fleet) save(n *node) bool {
	if !writable(n) || diskMayFail(n.proc) {
		return false
	}
	f.note("", "n%d is saved with its memory", n.index)
	f.saved[n] = savedMachine{f.s.saveMachine(n), maps.Clone(f.memory[n]), f.disk[n], f.s.Now(), f.writesSoFar(), f.newBranch(n)}
	return true
}

func (f *fleet) revert(n *node) bool {
	from, isSaved := f.saved[n]
	if !isSaved || n == f.s.authority && !f.listIsStored() {
		return false
	}
	f.note("", "n%d is reverted to %.3f", n.index, from.at.Seconds())
	if n == f.s.authority {
		f.noteLostRules()
	}
	f.memory[n], f.disk[n] = maps.Clone(from.memory), from.disk
	f.checked[from.image.proc], f.dirty[n] = 0, true
	f.excuseLostDisk(f.holders())
	f.noteFork(n, from)
	f.s.revertMachine(n, from.image)
	return true
}

// listIsStored reports whether a member other than the authority has the whole access list on its disk. The loss of its only
// copy is not modelled.
func (f *fleet) listIsStored() bool {
	authority := f.s.authority
	return slices.ContainsFunc(f.holders(authority), func(n *node) bool {
		return reflect.DeepEqual(storedRulesOn(n, authority), storedRulesOn(authority, authority))
	})
}

// noteLostRules records the access list before the authority is reverted.
func (f *fleet) noteLostRules() {
	if f.lostRules == nil {
		f.lostRules = map[string]gossipstate.Mutation{}
	}
	for _, e := range storedRulesOn(f.s.authority, f.s.authority) {
		if e.Clock > f.lostRules[e.Key].Clock {
			f.lostRules[e.Key] = gossipstate.Mutation{Key: e.Key, Value: e.Value, Delete: e.Tombstone, Clock: e.Clock}
		}
	}
}

// removesDisk holds the operations after which the network lacks a disk.
var removesDisk = []string{"restore", "replace", "revert", "retire", "revoke"}

// excuseLostRules gives up the lost rules whose only copy has gone too, before the authority could get it back.
func (f *fleet) excuseLostRules() {
	before := len(f.lostRules)
	maps.DeleteFunc(f.lostRules, func(key string, lost gossipstate.Mutation) bool {
		isRule := func(e gossipstate.Entry) bool { return e.Key == key && e.Clock >= lost.Clock }
		return !slices.ContainsFunc(f.holders(), func(n *node) bool {
			return slices.ContainsFunc(storedRulesOn(n, f.s.authority), isRule)
		})
	})
	if len(f.lostRules) < before && f.s.authority.proc != nil {
		f.list = f.withLostRules(accessListOf(f.s.authority.proc))
	}
}

// dropOverriddenRules forgets the lost rules that the authority has changed with a higher clock. The tombstone of such a change
// may be gone in the end.
func (f *fleet) dropOverriddenRules() {
	maps.DeleteFunc(f.lostRules, func(key string, lost gossipstate.Mutation) bool {
		own := ruleOn(f.s.authority.proc, key)
		return own != nil && own.Clock > lost.Clock
	})
}

// withLostRules returns what the authority's list will be after its recovery: a lost rule yields only to a higher clock.
func (f *fleet) withLostRules(list *gossipstate.Access) *gossipstate.Access {
	var winners []gossipstate.Mutation
	for key, lost := range f.lostRules {
		if own := ruleOn(f.s.authority.proc, key); own == nil || own.Clock <= lost.Clock {
			winners = append(winners, lost)
		}
	}
	if len(winners) == 0 {
		return list
	}
	return list.With(winners)
}

// checkLostRules checks that no revert has undone a change of access.
func (f *fleet) checkLostRules() {
	for _, key := range slices.Sorted(maps.Keys(f.lostRules)) {
		lost := f.lostRules[key]
		for _, n := range f.holders() {
			switch e := ruleOn(n.proc, key); {
			case e == nil && lost.Delete:
			case e != nil && e.Clock > lost.Clock:
			case e == nil, e.Clock < lost.Clock, e.Tombstone != lost.Delete, !bytes.Equal(e.Value, lost.Value):
				f.fail(ruleUndone, "", "in the end n%d has lost the access rule %s", n.index, key)
			}
		}
	}
	f.lostRules = nil
}

// runRevertSeed generates and runs a history in which one node is saved and reverted in each round, some of them twice.
func runRevertSeed(seed uint64) historyResult {
	rng := rand.New(rand.NewPCG(seed, 3))
	setup := historySetup{seed: seed, nodes: 3 + rng.IntN(2), authority: rng.IntN(4) > 0}
	if rng.IntN(3) == 0 {
		setup.quota = 32 << rng.IntN(2)
	}
	if rng.IntN(4) == 0 {
		setup.nodes, setup.followers = setup.nodes+1, 1
	}
	g := generator{startRun(setup, nil), rng, familiesOf(seed) & (pauses | packetLoss | clockSkew)}
	for range 2 {
		n := g.holders()[rng.IntN(len(g.holders()))]
		g.doAround(n, 2+rng.IntN(6))
		g.do(operation{name: "start", nodes: []int{n.index}})
		g.do(operation{name: "wait", duration: time.Millisecond << rng.IntN(14)})
		g.do(operation{name: "save", nodes: []int{n.index}})
		for range 1 + rng.IntN(3)/2 {
			g.doAround(n, 1+rng.IntN(10))
			if rng.IntN(2) == 0 {
				g.do(g.drawArgumentsFor(n, "partition"))
			}
			g.do(operation{name: "revert", nodes: []int{n.index}})
			for range rng.IntN(6) { // before it can meet a peer
				g.do(g.drawArgumentsFor(n, revertFavoured[rng.IntN(len(revertFavoured))]))
			}
			g.doAround(n, rng.IntN(8))
		}
		g.bringAllBack()
	}
	g.do(operation{name: "settle"})
	return g.result()
}

// revertFavoured holds the operations that the node which is reverted does most often.
var revertFavoured = []string{"write", "write", "write", "write", "write", "churn", "toggle-writer"}

// doAround runs count operations, of which about half are those of n.
func (g *generator) doAround(n *node, count int) {
	for range count {
		if g.rng.IntN(2) == 0 {
			g.do(g.drawArgumentsFor(n, revertFavoured[g.rng.IntN(len(revertFavoured))]))
		} else {
			g.do(g.drawOperation())
		}
		g.do(operation{name: "wait", duration: drawWait(g.rng)})
	}
}

func (g *generator) drawArgumentsFor(n *node, name string) operation {
	o := operation{name: name, nodes: []int{n.index}}
	if kind := kindOfOperation(name); kind.draw != nil {
		kind.draw(g, n, &o)
	}
	return o
}
