package fleet

// This file holds what the operator does. Each operation follows the manual.

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

var operations = map[string]func(*fleet){
	"join":              func(f *fleet) { f.join(f.pick(f.isOrdinary).role) },
	"restart":           (*fleet).restart,
	"new-disk":          (*fleet).newDisk,
	"restore-snapshot":  (*fleet).restoreSnapshot,
	"fail":              (*fleet).fail,
	"repair":            (*fleet).repair,
	"retire":            (*fleet).retireOne,
	"replace-voter":     func(f *fleet) { f.replaceVoter(f.pick(isVoter)) },
	"replace-authority": (*fleet).replaceAuthority,
	"upgrade":           (*fleet).upgradeAll,
	"move-topic":        (*fleet).moveTopic,
	"all-off":           (*fleet).allOff,
	"forget":            (*fleet).awaitForgetting,
	"rebuild":           (*fleet).rebuild,
	"ephemeral":         func(f *fleet) { f.visit() },
	"readmit":           (*fleet).readmit,
	"write-rule":        (*fleet).changeWriteRule,
	"revoke":            (*fleet).revoke,
	"revoke-keep-keys":  (*fleet).revokeKeepingKeys,
	"restore-live":      (*fleet).restoreLive,
	"delete-heavily":    (*fleet).deleteHeavily,
}

// shortPlan holds the operations of a run that names no seed.
var shortPlan = []string{"restore-snapshot", "new-disk", "replace-voter", "upgrade", "all-off"}

// plan returns the names of the operations to run.
func (f *fleet) plan() []string {
	all := slices.Sorted(maps.Keys(operations))
	plan := slices.Clone(all)
	if *seedsFlag == "" && *freshFlag == 0 {
		plan = slices.Clone(shortPlan)
	}
	for range *extraFlag {
		plan = append(plan, all[f.rng.IntN(len(all))])
	}
	f.rng.Shuffle(len(plan), func(i, j int) { plan[i], plan[j] = plan[j], plan[i] })
	if *limitFlag > 0 {
		plan = plan[:min(*limitFlag, len(plan))]
	}
	if *opsFlag != "" {
		plan = strings.Split(*opsFlag, ",")
		require.Subset(f.t, all, plan, "-ops")
	}
	return plan
}

// initialRoles returns the roles of the first machines. The first one is the authority's.
func (f *fleet) initialRoles(plan []string) []role {
	roles := make([]role, *nodesFlag)
	some := func(count int, give func(*role)) {
		for _, i := range f.rng.Perm(len(roles))[:max(count, 3)] {
			give(&roles[i])
		}
	}
	for i := range roles {
		roles[i] = role{topics: []string{"main"}, voter: 1 <= i && i <= 3}
	}
	some(len(roles)/3, func(r *role) { r.topics = append(r.topics, "some") })
	some(3, func(r *role) { r.topics = append(r.topics, "few") })
	if slices.Contains(plan, "upgrade") {
		some(max(len(roles)/3, 2), func(r *role) { r.old = true })
	}
	some(len(roles)/4, func(r *role) { r.worker = true })
	some(len(roles)/2, func(r *role) { r.inRing = true })
	some(len(roles)/4, func(r *role) { r.handlers = true })
	some(len(roles)/3, func(r *role) { r.lagging = true })
	return roles
}

// pick returns a random machine that meets the conditions, if possible one without a fault.
func (f *fleet) pick(conditions ...func(*machine) bool) *machine {
	machines := f.matching(conditions...)
	i := f.rng.IntN(len(machines))
	if hasFault(machines[i]) {
		i = (i + 1) % len(machines)
	}
	return machines[i]
}

func (f *fleet) isOrdinary(m *machine) bool { return !m.voter && !m.ephemeral && m != f.authority }

// victim returns a running machine. Half of the time that is a voter or the authority.
func (f *fleet) victim() *machine {
	ordinary := f.coin()
	return f.pick(isRunning, func(m *machine) bool { return f.isOrdinary(m) == ordinary })
}

func (f *fleet) coin() bool { return f.rng.IntN(2) == 0 }

// anySignal chooses between a shutdown and a crash.
func (f *fleet) anySignal() syscall.Signal {
	if f.coin() {
		return syscall.SIGTERM
	}
	return syscall.SIGKILL
}

// found starts a network on new machines. The first one is its authority.
func (f *fleet) found(roles []role) {
	machines := f.provision(roles...)
	f.authority = machines[0]
	f.launch(f.authority)
	for _, m := range machines[1:] {
		f.run(f.authority, "access", "grant", m.id)
	}
	f.grantFollower()
	f.start(machines[1:]...)
	f.awaitReady(f.authority)
	f.awaitVoters()
	for _, m := range machines {
		f.commission(m)
	}
}

// commission puts a new machine to use.
func (f *fleet) commission(m *machine) {
	if m.inRing {
		f.run(m, "ring", "join", ringName)
		f.history.Ring = append(f.history.Ring, m.name)
	}
	f.subscribe(m)
}

// load gives every machine something to lose.
func (f *fleet) load() {
	var clients sync.WaitGroup
	for _, m := range f.matching(isRunning) {
		clients.Go(func() { f.exercise(m) })
	}
	clients.Wait()
}

func (f *fleet) join(r role) *machine {
	r.old = false
	f.overlap(f.authority)
	m := f.provision(r)[0]
	invited := len(f.machines)%3 != 2 // two of three
	if invited || r.ephemeral {
		f.logf("  %s: joins by invite", m.name)
		args := []string{"access", "invite", "--quiet", fmt.Sprint("--ephemeral=", r.ephemeral)}
		m.invite, m.invitedBy = f.runOnAll([]*machine{f.authority}, args...)[0], f.authority
	} else {
		f.logf("  %s: joins by a grant", m.name)
		f.run(f.authority, "access", "grant", m.id)
	}
	f.launch(m)
	f.exerciseAtStart(m)
	if m.voter {
		f.repeat(f.pick(isVoter, except(m)), "consensus", "add", m.id)
	}
	f.awaitReady(m)
	f.commission(m)
	f.exercise(m)
	return m
}

// cycle stops a machine just after it was written to, calls meanwhile, and writes to it again before it is ready.
func (f *fleet) cycle(m *machine, meanwhile func()) {
	f.overlap(m)
	f.exercise(m)
	f.stop(f.anySignal(), m)
	meanwhile()
	f.launch(m)
	f.exerciseAtStart(m)
	f.awaitReady(m)
}

func (f *fleet) restart() {
	for range 2 {
		f.cycle(f.victim(), func() {})
	}
}

func (f *fleet) newDisk() {
	m := f.victim()
	f.cycle(m, func() {
		removed := f.removeDisk(m)
		f.must(os.Mkdir(m.home, 0o700))
		f.must(os.Link(filepath.Join(removed, "identity.key"), filepath.Join(m.home, "identity.key")))
		f.must(os.RemoveAll(m.home + ".snapshot")) // it has the positions of the former subscribers
	})
	f.subscribe(m)
}

// restoreSnapshot rolls a machine back to the end of the first step that it took part in. That includes a voter's log.
func (f *fleet) restoreSnapshot() {
	m := f.victim()
	f.cycle(m, func() {
		f.removeDisk(m)
		f.must(os.Rename(m.home+".snapshot", m.home))
		for _, s := range m.consumers {
			s.Deliveries = append(s.Deliveries, Delivery{Step: f.step, Rewind: true})
		}
	})
}

// fail takes a machine down until it is repaired or retired. Another one takes its role.
func (f *fleet) fail() {
	m := f.pick(isRunning, f.isOrdinary)
	f.overlap(f.authority, m)
	f.exercise(m)
	f.record(m, Failed)
	f.stop(f.anySignal(), m)
	f.join(m.role)
}

// needFailed makes a machine fail in a step of its own, unless one is down.
func (f *fleet) needFailed() {
	if len(f.matching(isDown)) == 0 {
		f.fail()
		f.nextStep()
	}
}

func (f *fleet) repair() {
	f.needFailed()
	m := f.pick(isDown)
	f.overlap()
	f.record(m, Returned)
	f.launch(m)
	f.exerciseAtStart(m)
	f.awaitReady(m)
}

// awaitForgetting lets membership.forget_after pass for a machine that is down.
func (f *fleet) awaitForgetting() {
	f.needFailed()
	const margin = forgetAfter / 10
	due := f.pick(isDown).stopped.Add(forgetAfter)
	sleep(f.t.Context(), time.Until(due)-margin)
	f.overlap()
	sleep(f.t.Context(), time.Until(due)+margin)
}

func (f *fleet) retireOne() {
	if len(f.matching(isDown)) > 0 && f.coin() {
		f.replace(f.pick(isDown))
	}
	f.replace(f.pick(isRunning, f.isOrdinary))
}

// replace retires an ordinary machine. One that is down has a replacement already.
func (f *fleet) replace(m *machine) {
	if isRunning(m) {
		f.overlap(f.authority, m)
		f.join(m.role)
	}
	f.retire(m)
}

// retire takes a machine out of service, either while it runs or after it has stopped.
func (f *fleet) retire(m *machine) {
	f.overlap(f.authority, m)
	if isRunning(m) {
		f.exercise(m)
		if f.coin() {
			f.stop(f.anySignal(), m)
		}
	}
	f.repeat(f.authority, "access", "retire", m.id)
	if isRunning(m) {
		f.stop(syscall.SIGTERM, m)
	}
	f.record(m, Retired)
}

func (f *fleet) replaceVoter(m *machine) {
	if f.coin() {
		f.join(m.role)
		f.retire(m)
	} else {
		f.retire(m)
		f.join(m.role)
	}
}

// replaceAuthority follows docs/retiring.md.
func (f *fleet) replaceAuthority() {
	former := f.authority
	successor := f.join(former.role)
	f.run(former, "access", "grant", successor.id, "--authority")
	f.quiesce() // the state does not converge while they write
	f.awaitAll("the members", f.checkMembers)
	f.run(successor, "wait", "converged")
	f.startClients()
	f.authority = successor
	for _, m := range slices.Backward(f.matching(isRunning)) { // the successor first
		f.overlap(m)
		f.stop(syscall.SIGTERM, m)
		f.start(m)
	}
	f.retire(former)
}

// upgradeAll moves the machines that run the latest release to this version, one at a time.
func (f *fleet) upgradeAll() {
	for _, m := range f.matching(isOld) {
		f.overlap(m)
		f.logf("  %s: upgraded", m.name)
		f.stop(syscall.SIGTERM, m)
		m.binary = testbin.Current(f.t)
		f.locked(func() { m.old = false })
		f.start(m)
	}
}

// moveTopic lets one machine join a topic, and another one leave it.
func (f *fleet) moveTopic() {
	const topic = "few"
	from, to := f.pick(isRunning, holds(topic)), f.pick(isRunning, func(m *machine) bool { return !holds(topic)(m) })
	f.logf("  %s joins topic %s, and %s leaves it", to.name, topic, from.name)
	f.overlap(from, to)
	f.run(to, "topics", "join", topic)
	f.startWatcher(to, topic)
	f.addConsumer(to, topic)
	f.must(os.RemoveAll(to.home + ".snapshot")) // it lacks that consumer
	f.exercise(from)
	f.locked(func() { from.unsettle(); to.unsettle() })
	from.process.watchers[topic].stop()
	f.repeat(from, "topics", "leave", topic)
	from.consumers = slices.DeleteFunc(from.consumers, func(s *Subscriber) bool { return s.Topic == topic })
	f.locked(func() {
		from.topics = slices.DeleteFunc(slices.Clone(from.topics), func(name string) bool { return name == topic })
		to.topics = append(slices.Clone(to.topics), topic)
	})
	f.exercise(to)
}

// allOff stops all machines at once, except for the one with the fault, and starts them in a random order.
func (f *fleet) allOff() {
	m := f.victim()
	f.overlap(m)
	machines := f.matching(isWell)
	f.exercise(m)
	f.stop(f.anySignal(), machines...)
	f.rng.Shuffle(len(machines), func(i, j int) { machines[i], machines[j] = machines[j], machines[i] })
	f.start(machines...)
}

// turnover replaces up to four of the original machines.
func (f *fleet) turnover() {
	for range min(4, len(f.matching(isOriginal))) {
		m := f.pick(isOriginal)
		switch f.endFault(m); {
		case m == f.authority:
			f.replaceAuthority()
		case m.voter:
			f.replaceVoter(m)
		default:
			f.replace(m)
		}
	}
}

// rebuild takes a backup, loses every machine, and restores the backup on new ones, as in docs/recovery.md.
func (f *fleet) rebuild() {
	f.upgradeAll()
	f.awaitEphemeralRetirements()
	f.settle()
	file := filepath.Join(f.dir, fmt.Sprint("backup-", f.step))
	f.run(f.victim(), "backup", file)
	f.step++
	f.logf("step %d: continued", f.step)
	roles := []role{f.authority.role}
	for _, m := range f.matching(isRunning, func(m *machine) bool { return m != f.authority }) {
		roles = append(roles, m.role)
	}
	f.stop(syscall.SIGKILL, f.matching(isRunning)...)
	for _, m := range f.matching() {
		f.record(m, Retired)
	}
	roles[0].topics = []string{"main", "some", "few"} // a restore joins them
	f.found(roles)
	f.overlap(f.authority)
	f.repeat(f.authority, "restore", file)
}
