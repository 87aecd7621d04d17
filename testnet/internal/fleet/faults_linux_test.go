package fleet

// This file holds the fault that another machine has during each operation. The checker is not told of it, so it
// excuses nothing.

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/p2pnode/p2pnode/node/faultnet"
)

type fault string

const (
	down      fault = "down"
	paused    fault = "paused"
	cutOff    fault = "cut-off"
	outOfDisk fault = "out-of-disk"
)

const (
	// detectionTime lets the other nodes declare a silent machine dead.
	detectionTime = 6 * time.Second
	// repairAfter is how long the operator waits for one outcome before repairing the fault. An operation may need the
	// faulty machine, for example for a majority of the voters.
	repairAfter = 10 * time.Second
)

func hasFault(m *machine) bool { return m.fault != "" }
func isWell(m *machine) bool   { return isRunning(m) && !hasFault(m) }

func except(machines ...*machine) func(*machine) bool {
	return func(m *machine) bool { return !slices.Contains(machines, m) }
}

// nextFault returns each kind of fault in turn, in a new order for each round.
func (f *fleet) nextFault() fault {
	if len(f.faults) == 0 {
		f.faults = strings.Split(*faultsFlag, ",")
		f.faultRNG.Shuffle(len(f.faults), func(i, j int) { f.faults[i], f.faults[j] = f.faults[j], f.faults[i] })
	}
	next := f.faults[0]
	f.faults = f.faults[1:]
	return fault(next)
}

// overlap makes sure that a machine other than the involved ones has a fault. It lasts until the step is settled, the
// operator needs that machine, or repairAfter has passed in one wait.
func (f *fleet) overlap(involved ...*machine) {
	f.endFault(involved...)
	if *faultsFlag == "" || len(f.matching(hasFault)) > 0 {
		return
	}
	others := f.matching(isRunning, except(involved...))
	m, kind := others[f.faultRNG.IntN(len(others))], f.nextFault()
	f.logf("  meanwhile %s is %s", m.name, kind)
	if kind == down {
		f.stop([]syscall.Signal{syscall.SIGTERM, syscall.SIGKILL}[f.faultRNG.IntN(2)], m)
	}
	if kind == cutOff {
		f.attachFollower(m)
	}
	f.locked(func() { m.fault = kind })
	switch kind {
	case down:
		return
	case paused:
		f.must(m.process.cmd.Process.Signal(syscall.SIGSTOP))
	case cutOff:
		f.writePartition()
		sleep(f.t.Context(), faultnet.Refresh)
	case outOfDisk:
		f.limitFileSize(m, 0)
	default:
		f.t.Fatalf("-faults: there is no fault %q", kind)
	}
	if kind != paused {
		for _, topic := range m.topics {
			f.requests.Go(func() { f.changeKey(m, topic) })
		}
	}
	if kind != outOfDisk && f.faultRNG.IntN(3) == 0 {
		sleep(f.t.Context(), detectionTime)
	}
}

// endFault repairs those of the machines that have a fault.
func (f *fleet) endFault(machines ...*machine) {
	for _, m := range machines {
		kind := m.fault
		if kind == "" {
			continue
		}
		f.notef("%s is no longer %s", m.name, kind)
		f.locked(func() { m.fault = "" })
		switch kind {
		case down:
			f.launch(m)
		case paused:
			f.must(m.process.cmd.Process.Signal(syscall.SIGCONT))
		case cutOff:
			f.stopFollower()
			f.writePartition()
		case outOfDisk:
			f.limitFileSize(m, unix.RLIM_INFINITY)
			if m.voter { // it has stopped voting until it restarts; see docs/voters.md
				f.stop(syscall.SIGTERM, m)
				f.launch(m)
			}
		}
	}
}

// unblock repairs the fault, because it may be what the operator is waiting for.
func (f *fleet) unblock(what string) {
	for _, m := range f.matching(hasFault) {
		f.logf("  %s is repaired while waiting for %s", m.name, what)
		f.endFault(m)
	}
}

// block returns when wait has returned, and repairs the fault if that takes long.
func (f *fleet) block(what string, wait func()) {
	done := make(chan struct{})
	go func() { wait(); close(done) }()
	select {
	case <-done:
	case <-time.After(repairAfter):
		f.unblock(what)
		<-done
	}
}

// limitFileSize makes all writes to files fail with the limit 0. Unlike a small file system, that needs no root.
func (f *fleet) limitFileSize(m *machine, limit uint64) {
	soft := unix.Rlimit{Cur: limit, Max: unix.RLIM_INFINITY}
	f.must(unix.Prlimit(m.process.cmd.Process.Pid, unix.RLIMIT_FSIZE, &soft, nil))
}

// writePartition tells each machine which others it cannot reach.
func (f *fleet) writePartition() {
	for _, m := range f.matching() {
		var cut []int
		for _, other := range f.matching(except(m)) {
			if m.fault == cutOff || other.fault == cutOff {
				cut = append(cut, other.port)
			}
		}
		text, err := json.Marshal(faultnet.Rules{Ports: cut, Cut: cut})
		f.must(err)
		file := filepath.Join(m.home, faultnet.File)
		f.must(os.WriteFile(file+".new", text, 0o600))
		f.must(os.Rename(file+".new", file))
	}
}
