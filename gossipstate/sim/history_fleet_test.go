package sim

// This file holds what clients, an operator and faults can do to a simulated network.

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
)

const (
	day                 = 3 * time.Minute // stands for a day, the default of ForgetAfter
	historyKeepAfter    = day / 8
	historyTombstoneTTL = 7 * day
	spread              = 3 * time.Second // enough for a write to reach every disk

	ruledPrefix = "app/" // of the keys that write rules cover
)

// fleet is a simulated network with its operator and clients. Node 0 is the authority, if there is one.
// An action that does not apply in the present state changes nothing, and returns false.
type fleet struct {
	*checker
	machines  []*node             // the nodes that have not been replaced
	list      *gossipstate.Access // the authority's; nil in an open network
	values    int                 // how many have been written
	snapshots map[*node]diskSnapshot
	saved     map[*node]savedMachine
	lostRules map[string]gossipstate.Mutation // by key: the access rules that the authority had when it was last reverted
	loaded    bool                            // whether bulk keys were ever written
	repairs   int                             // how often all machines were repaired
}

// diskSnapshot is a copy of a disk. The zero value is a new disk.
type diskSnapshot struct {
	backup   Backup
	readings readings
	at       time.Duration
}

func newFleet(seed uint64, nodes int, authority bool) *fleet {
	return fleetOf(historySetup{seed: seed, nodes: nodes, authority: authority})
}

func fleetOf(setup historySetup) *fleet {
	s := newHistorySim(setup)
	return &fleet{
		checker: newChecker(s, setup.strict), machines: slices.Clone(s.nodes),
		snapshots: map[*node]diskSnapshot{}, saved: map[*node]savedMachine{},
	}
}

func (f *fleet) wait(d time.Duration) {
	_ = f.s.RunFor(d) // the caller reads s.violation
}

// form starts the network.
func (f *fleet) form() {
	f.wait(7 * time.Second)
	if a := f.editableList(); a != nil {
		f.editList(a.Agree(membersStateOf(f.s.authority.proc), f.s.authority.id))
	}
	for _, n := range f.machines {
		f.grant(n)
	}
	if f.machines[len(f.machines)-1].readsFeed {
		publish, _ := f.editableList().Publish(mainTopicName) // the name is valid
		f.editList(publish)
	}
	f.wait(10 * time.Second)
}

// settle ends all faults, and checks the result.
func (f *fleet) settle() {
	f.heal()
	f.repairMachines()
	f.wait(policy.LeaveTimeout)
	for _, n := range f.machines {
		f.start(n)
	}
	f.wait(10 * time.Second)
	for _, n := range f.machines {
		f.grant(n)
	}
	f.unloadAll()
	f.wait(day + day/4)
	f.awaitFollowerReview()
	f.awaitFollowerExpiry()
	if f.s.violation != nil {
		return
	}
	f.checkBudgets()
	f.checkLostRules()
	for _, key := range slices.Sorted(maps.Keys(f.writes)) {
		if !f.isStranded(key) {
			f.checkSettled(key, f.readers())
			f.noteSurvivor(key)
		}
	}
	for _, n := range f.holders() {
		f.checkWriteSpreads(n)
	}
	f.checkFeed()
	f.round, f.forks = f.round+1, nil
}

// awaitFollowerReview gives followers the documented time to give up a lost value after they have dropped its writer. They
// wait two settling periods for a holder to adopt it, and ask for a review at least twice per period.
func (f *fleet) awaitFollowerReview() {
	const settlingPeriod = day / 4
	until := f.s.Now()
	for _, n := range f.readers() {
		if n.follows && f.showsLostValue(n) {
			until = max(until, f.lastDrop[n]+2*settlingPeriod+settlingPeriod/2)
		}
	}
	if until > f.s.Now() {
		f.wait(until - f.s.Now())
	}
}

// showsLostValue reports whether n shows a value that an exception covers and that no holder shows.
func (f *fleet) showsLostValue(n *node) bool {
	for key, r := range f.memory[n] {
		if r.value == nil || !r.value.mayBeLost {
			continue
		}
		if !slices.ContainsFunc(f.holders(), func(holder *node) bool { return f.memory[holder][key].value == r.value }) {
			return true
		}
	}
	return false
}

// awaitFollowerExpiry gives followers the documented time to hide the values that have just expired.
func (f *fleet) awaitFollowerExpiry() {
	until := f.s.Now()
	for _, n := range f.readers() {
		for _, r := range f.memory[n] {
			if n.follows && r.value != nil && r.value.expires <= f.s.Now() {
				until = max(until, r.value.expires+policy.FollowerLag+policy.MaintainEvery)
			}
		}
	}
	f.wait(until - f.s.Now())
}

// noteSurvivor corrects the snapshots from a time when an exception hid the value on which all nodes now agree. That value
// was never replaced, so a node that starts from one of them must show it again.
func (f *fleet) noteSurvivor(key string) {
	final := f.memory[f.readers()[0]][key].value
	for n, s := range f.snapshots {
		if r := s.readings[key]; r.past[final] && final.firstExcuse != "" {
			r.past, s.readings = maps.Clone(r.past), maps.Clone(s.readings)
			delete(r.past, final)
			s.readings[key], f.snapshots[n] = r, s
		}
	}
}

func (f *fleet) isMember(n *node) bool { return f.list == nil || f.list.Member(n.id) }

// holders returns the members that hold Main, without the given nodes.
func (f *fleet) holders(without ...*node) []*node {
	return slices.DeleteFunc(f.readers(), func(n *node) bool { return n.follows || slices.Contains(without, n) })
}

// readers returns the holders and the followers.
func (f *fleet) readers() []*node {
	return slices.DeleteFunc(slices.Clone(f.machines), func(n *node) bool { return !holdsMain(n) || !f.isMember(n) })
}

func acceptsKeys(n *node) bool { return writable(n) && holdsMain(n) }

func permitsWrite(list *gossipstate.Access, n *node, key string) bool {
	return list == nil || list.Writers().Allow(n.id, key)
}

// change writes one batch on n. It leaves out deletes of keys that n does not show. A ttl of 0 means no expiry.
func (f *fleet) change(n *node, ttl time.Duration, changes ...keyChange) bool {
	if !acceptsKeys(n) {
		return false
	}
	if slices.ContainsFunc(changes, func(c keyChange) bool { return !permitsWrite(accessListOf(n.proc), n, c.key) }) {
		return false
	}
	var mutations []gossipstate.Mutation
	for _, c := range changes {
		if !c.delete {
			mutations = append(mutations, f.newValue(n, c.key, ttl))
		} else if f.hasKey(n, c.key) {
			mutations = append(mutations, gossipstate.Mutation{Key: c.key, Delete: true})
		}
	}
	if len(mutations) == 0 {
		return false
	}
	f.excuseWithoutAccess(f.write(n.proc, mutations...))
	return true
}

// newValue returns a mutation that gives key a value that no other write has.
func (f *fleet) newValue(n *node, key string, ttl time.Duration) gossipstate.Mutation {
	f.values++
	m := gossipstate.Mutation{Key: key, Value: fmt.Appendf(nil, "v%d", f.values)}
	if ttl > 0 {
		m.Expires = uint64(n.wall(f.s.now()).Add(ttl).UnixMilli())
	}
	return m
}

func (f *fleet) set(n *node, keys ...string) { f.change(n, 0, changesOf(keys, false)...) }

func (f *fleet) delete(n *node, keys ...string) { f.change(n, 0, changesOf(keys, true)...) }

func changesOf(keys []string, deletes bool) (changes []keyChange) {
	for _, key := range keys {
		changes = append(changes, keyChange{key: key, delete: deletes})
	}
	return changes
}

// churn creates and deletes keys that the checker does not follow, so that older tombstones are dropped.
func (f *fleet) churn(n *node, count int) bool {
	if !acceptsKeys(n) {
		return false
	}
	var sets, deletes []gossipstate.Mutation
	for range count {
		f.values++
		key := fmt.Sprint("session/", f.values)
		sets = append(sets, gossipstate.Mutation{Key: key})
		deletes = append(deletes, gossipstate.Mutation{Key: key, Delete: true})
	}
	if f.s.Write(n.index, sets...) != nil {
		return true // the quota may refuse new keys
	}
	if f.s.Write(n.index, deletes...) != nil && !n.proc.diskFails() {
		f.s.fail("n%d cannot delete its own keys", n.index)
	}
	return true
}

// report writes an owned key many times, and deletes it.
func (f *fleet) report(n *node, count int) bool {
	if !acceptsKeys(n) {
		return false
	}
	for i := range count + 1 {
		_ = f.s.Write(n.index, gossipstate.Mutation{Key: "~/load", Delete: i == count}) // the quota or the disk may refuse it
	}
	return true
}

func (f *fleet) start(n *node) bool {
	if n.proc != nil {
		return false
	}
	f.note("", "start n%d", n.index)
	f.s.Restart(n.index, false)
	return true
}

func (f *fleet) powerCut(n *node) bool {
	if n.proc == nil {
		return false
	}
	f.note("", "power cut n%d", n.index)
	f.s.Vanish(n.index)
	return true
}

func (f *fleet) stop(n *node) bool {
	if n.proc == nil {
		return false
	}
	f.note("", "stop n%d", n.index)
	f.s.leaveNetwork(n.index)
	return true
}

// partition separates side from the other nodes, in place of any earlier partition.
func (f *fleet) partition(side []int) bool {
	if slices.Max(side) >= len(f.s.nodes) {
		return false
	}
	f.note("", "partition %v", side)
	f.s.Partition(side)
	return true
}

func (f *fleet) heal() bool {
	if !isPartitioned(f.s) {
		return false
	}
	f.note("", "heal")
	f.s.Heal()
	return true
}

func (f *fleet) snapshot(n *node) bool {
	f.snapshots[n] = diskSnapshot{
		backup: f.s.backupDisk(n.index), readings: f.disk[n], at: f.s.Now(),
	}
	return true
}

// replaceDisk starts n from a snapshot.
func (f *fleet) replaceDisk(n *node, from diskSnapshot) bool {
	if n == f.s.authority { // it would wait for its access list, which is not modelled
		return false
	}
	f.s.Kill(n.index)
	f.note("", "n%d gets its disk of %.3f", n.index, from.at.Seconds())
	f.disk[n] = from.readings
	f.excuseLostDisk(f.holders())
	f.restored[n] = true
	f.s.Restore(n.index, from.backup)
	return true
}

// replaceMachine destroys n, and starts a node with a new identity in its place.
func (f *fleet) replaceMachine(n *node) bool {
	if n == f.s.authority || !holdsMain(n) {
		return false
	}
	f.excuseLostDisk(f.holders(n))
	index := f.s.Replace(n.index)
	next := f.s.nodes[index]
	f.note("", "n%d replaces n%d", next.index, n.index)
	f.machines[slices.Index(f.machines, n)] = next
	f.grant(next)
	return true
}

// editableList returns the access list, or nil if no authority can change it now.
func (f *fleet) editableList() *gossipstate.Access {
	if f.s.authority == nil || !writable(f.s.authority) || diskMayFail(f.s.authority.proc) {
		return nil
	}
	return accessListOf(f.s.authority.proc)
}

func (f *fleet) editList(edit []gossipstate.Mutation) {
	if len(edit) > 0 {
		mustCommit(f.s.authority.proc, members, edit...)
	}
	f.dropOverriddenRules()
	f.list = f.withLostRules(accessListOf(f.s.authority.proc))
	f.signedLists = append(f.signedLists, accessListOf(f.s.authority.proc))
	f.excuseUnadoptable(f.holders())
}

func (f *fleet) grant(n *node) bool {
	a := f.editableList()
	if a == nil || a.Member(n.id) || n.readsFeed {
		return false
	}
	f.note("", "grant n%d", n.index)
	if a.Distrusted(n.id) {
		f.excuseReadmitted(n)
	}
	f.editList(a.Grant(n.id, gossipstate.RoleMember))
	return true
}

func (f *fleet) canRemove(n *node) bool {
	return f.editableList() != nil && n != f.s.authority && f.isMember(n) && len(f.holders(n)) > 0
}

// retire removes n at once, without first having its keys adopted.
func (f *fleet) retire(n *node) bool {
	if !f.canRemove(n) {
		return false
	}
	f.note("", "retire n%d", n.index)
	f.excuseLostDisk(f.holders(n))
	edit, _ := f.editableList().Retire(f.s.authority.id, n.id, "")
	f.editList(edit)
	return true
}

func (f *fleet) revoke(n *node) bool {
	if !f.canRemove(n) {
		return false
	}
	f.note("", "revoke n%d", n.index)
	f.excuseLostDisk(f.holders(n))
	f.excuseRevoked(n)
	edit, _ := f.editableList().Revoke(f.s.authority.id, n.id)
	f.editList(edit)
	return true
}

// toggleWriter makes n a writer of ruledPrefix, or takes that right away. The rule goes with its last writer.
func (f *fleet) toggleWriter(n *node) bool {
	a := f.editableList()
	if a == nil || !slices.Contains(f.holders(), n) {
		return false
	}
	var edit []gossipstate.Mutation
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
	f.editList(append(edit, a.KeepValues(ruledPrefix, true)...))
	return true
}
