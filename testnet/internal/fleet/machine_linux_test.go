package fleet

// This file holds a machine: its configuration, its disk and its process.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pelletier/go-toml/v2"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
	"github.com/p2pnode/p2pnode/testnet/testkit/porttest"
)

// role is what a machine is used for. Its replacement inherits that.
type role struct {
	topics   []string
	old      bool // it runs the latest release instead of this version
	voter    bool
	worker   bool
	inRing   bool
	handlers bool
	lagging  bool // its consumers read only at the end of the run

	ephemeral bool // it joins by an ephemeral invite
	guest     bool // only the operator writes on it
}

type machine struct {
	role
	name, id string
	home     string // the data directory; the files of the test are beside it, named home.SUFFIX
	port     int
	address  string
	binary   string
	client   *api.Client
	original bool
	retired  bool

	invite    string // stays in its configuration
	invitedBy *machine

	consumers []*Subscriber    // one for each topic
	handler   *Subscriber      // nil without handlers
	offsets   map[string]int64 // how much of each output file is in the history

	process     *process     // nil while it is down
	settled     time.Time    // it has had all earlier writes, and cannot have lost them since
	settlements []settlement // with its present disk and topics
	fault       fault
	stopped     time.Time
}

// settlement records that a machine had all writes before began when a step's checks ended.
type settlement struct{ began, ended time.Time }

// storeDelay is four times the longest interval at which a node stores the writes of others.
const storeDelay = 20 * time.Second

// stored returns the time before which all writes must be on the disk of m.
func (m *machine) stored() time.Time {
	for _, s := range slices.Backward(m.settlements) {
		if time.Since(s.ended) > storeDelay {
			return s.began
		}
	}
	return time.Time{}
}

// unsettle records that m may lack any write.
func (m *machine) unsettle() { m.settled, m.settlements = time.Time{}, nil }

type process struct {
	cmd      *exec.Cmd
	step     int // in which it started
	exited   chan struct{}
	watchers map[string]*watcher // by topic
}

func isRunning(m *machine) bool  { return m.process != nil }
func isDown(m *machine) bool     { return m.process == nil && !hasFault(m) && !m.ephemeral }
func isVoter(m *machine) bool    { return m.voter }
func isOld(m *machine) bool      { return m.old }
func isOriginal(m *machine) bool { return m.original }

func isResponsive(m *machine) bool { return isRunning(m) && m.fault != paused }
func hasClients(m *machine) bool   { return isResponsive(m) && !m.guest }

func holds(topic string) func(*machine) bool {
	return func(m *machine) bool { return slices.Contains(m.topics, topic) }
}

// matching returns the machines that are not retired and meet all conditions.
func (f *fleet) matching(conditions ...func(*machine) bool) []*machine {
	return slices.DeleteFunc(slices.Clone(f.machines), func(m *machine) bool {
		return m.retired || slices.ContainsFunc(conditions, func(met func(*machine) bool) bool { return !met(m) })
	})
}

// nameOf returns the name of the machine with a peer ID.
func (f *fleet) nameOf(id string) string {
	for _, m := range f.machines {
		if m.id == id {
			return m.name
		}
	}
	return id
}

// provision creates a machine with a new identity for each role.
func (f *fleet) provision(roles ...role) (machines []*machine) {
	for i, r := range roles {
		machines = append(machines, f.newMachine(len(f.machines)+i+1, r))
	}
	for i, id := range f.runOnAll(machines, "init", "--quiet", "--profile", "local") {
		machines[i].id = id
		f.notef("%s is %s, with the role %+v", machines[i].name, id, roles[i])
	}
	f.locked(func() { f.machines = append(f.machines, machines...) })
	return machines
}

func (f *fleet) newMachine(number int, r role) *machine {
	m := &machine{role: r, name: fmt.Sprintf("n%02d", number), original: f.step == 0, offsets: map[string]int64{}}
	m.home = filepath.Join(f.dir, m.name)
	m.port = porttest.Reserve(f.t)
	m.address = fmt.Sprint("/ip4/127.0.0.1/tcp/", m.port)
	if m.binary = testbin.Current(f.t); isOld(m) {
		m.binary = testbin.Release(f.t, testbin.Latest)
	}
	var err error
	m.client, err = api.NewClient("unix:" + filepath.Join(m.home, "api.sock"))
	f.must(err)
	f.t.Cleanup(m.client.Close)
	return m
}

// The programs of a machine append a line for each run to the file $0.
const (
	eventProgram = `read -r payload; echo "event $P2PNODE_ID $payload" >>"$0"`
	deathProgram = `case $P2PNODE_NAME in dead|left) echo "death $P2PNODE_ID" >>"$0"; esac`
	// jobProgram reports the start of its cell. With the payload "fail", cell 0 fails.
	jobProgram = `read -r cell; job=${cell#*'"job":"'}; start=${cell#*'"start":"'}; start=${start%%'"'*}
echo "job ${job%%'"'*}" >>"$0"
case $start$cell in 0*'"fail"'*) exit 1; esac
sleep 0.2; echo "{\"nonce\":$start}"`
)

// configure writes the configuration of m for the present fleet. Machines are adopted from and forgotten within a run.
func (f *fleet) configure(m *machine) {
	type table = map[string]any
	var voters, bootstrap []string
	for _, v := range f.matching(isVoter) {
		voters = append(voters, v.id)
	}
	for _, b := range f.matching(func(b *machine) bool { return b.voter || b == f.authority }) {
		bootstrap = append(bootstrap, b.address+"/p2p/"+b.id)
	}
	shell := func(script string) []string { // the record of runs is not on the machine's disk
		return []string{"sh", "-c", "ulimit -S -f unlimited; " + script, m.home + ".runs"}
	}
	config := table{
		"profile":    "local",
		"node":       table{"name": m.name},
		"network":    table{"listen": []string{m.address}, "bootstrap": bootstrap, "authorities": []string{f.authority.id}, "topics": m.topics},
		"membership": table{"forget_after": forgetAfter.String()},
		"state":      table{"keep_after": "3s", "max_memory": 16},
		"broadcast":  table{"retention": "24h"},
		"consensus":  table{"voters": voters},
		"work":       table{"enabled": m.worker, "threads": 1, "program": []table{{"name": "cell", "command": shell(jobProgram)}}},
		"log":        table{"format": "json"},
	}
	network := config["network"].(table)
	network["name"] = networkName
	if m.invite != "" {
		network["invite"] = m.invite
		if m.invitedBy == f.authority {
			delete(network, "authorities")
		}
	}
	config["service"] = []table{f.configuredService(m)}
	if m.handlers {
		config["handler"] = []table{
			{"name": "events", "on": "broadcast:*", "command": shell(eventProgram)},
			{"name": "deaths", "on": "member:*", "command": shell(deathProgram)},
		}
	}
	text, err := toml.Marshal(config)
	f.must(err)
	f.must(os.WriteFile(filepath.Join(m.home, "config.toml"), text, 0o600))
}

const networkName = "testnet-fleet" // only the nodes of a testnet emulate partitions

// forgetAfter is the shortest membership.forget_after that a node accepts.
const forgetAfter = time.Minute

func (m *machine) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, m.binary, append([]string{"--home", m.home}, args...)...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "P2PNODE_") })
	cmd.Env = append(cmd.Env, "GOGC=400") // 20 nodes on one computer are short of CPU time, not of memory
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// try runs a command on m, and returns its output.
func (f *fleet) try(ctx context.Context, m *machine, args ...string) (string, error) {
	line := fmt.Sprintf("%s$ p2pnode %s", m.name, strings.Join(args, " "))
	f.notef("%s", line)
	raw, err := m.command(ctx, args...).CombinedOutput()
	out := strings.TrimSpace(string(raw))
	if out != "" {
		f.notef("  %s: %s", m.name, strings.ReplaceAll(out, "\n", "\n\t\t"))
	}
	if err != nil {
		return out, fmt.Errorf("%s: %w: %s", line, err, out)
	}
	return out, nil
}

// run runs a command that must succeed at the first attempt.
func (f *fleet) run(m *machine, args ...string) {
	f.t.Helper()
	f.runOnAll([]*machine{m}, args...)
}

// runOnAll is like run, on several machines at once. It returns their outputs.
func (f *fleet) runOnAll(machines []*machine, args ...string) []string {
	f.t.Helper()
	f.endFault(machines...)
	args = append(args, "--timeout", deadlineFlag.String())
	outputs, errs := make([]string, len(machines)), make([]error, len(machines))
	var commands sync.WaitGroup
	for i, m := range machines {
		commands.Go(func() { outputs[i], errs[i] = f.try(f.t.Context(), m, args...) })
	}
	f.block(strings.Join(args, " "), commands.Wait)
	f.must(errors.Join(errs...))
	return outputs
}

// repeat runs a command until it succeeds. It is for commands that may refuse for a while, such as during an election.
func (f *fleet) repeat(m *machine, args ...string) {
	f.t.Helper()
	f.endFault(m)
	what := strings.Join(args, " ")
	args = append(args, "--timeout", deadlineFlag.String()) // a command that times out may still take effect
	f.await(what, func(ctx context.Context) (err error) {
		f.block(what, func() { _, err = f.try(ctx, m, args...) })
		return err
	})
}

// launch starts the machines, and returns when their APIs answer.
func (f *fleet) launch(machines ...*machine) {
	f.writePartition()
	for _, m := range machines {
		f.configure(m)
		log, err := os.OpenFile(m.home+".log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
		f.must(err)
		p := &process{cmd: m.command(context.Background(), "run"), step: f.step, exited: make(chan struct{})}
		p.watchers = map[string]*watcher{}
		pipe := struct{ io.Writer }{log} // a machine that is out of disk still logs
		p.cmd.Stdout, p.cmd.Stderr, p.cmd.WaitDelay = pipe, pipe, time.Second
		f.must(p.cmd.Start())
		go func() {
			_ = p.cmd.Wait() // the result is in ProcessState
			log.Close()
			close(p.exited)
		}()
		f.notef("%s starts as process %d", m.name, p.cmd.Process.Pid)
		f.locked(func() { m.process = p })
	}
	for _, m := range machines {
		f.await("the API of "+m.name, func(ctx context.Context) error {
			_, err := m.client.Livez(ctx)
			return err
		})
		for _, topic := range m.topics {
			f.startWatcher(m, topic)
		}
	}
}

func (f *fleet) awaitReady(machines ...*machine) { f.runOnAll(machines, "wait", "ready") }

func (f *fleet) start(machines ...*machine) {
	f.launch(machines...)
	f.awaitReady(machines...)
}

// stop sends a signal to all of the machines, and waits until they have exited.
func (f *fleet) stop(signal syscall.Signal, machines ...*machine) {
	f.endFault(machines...)
	for _, m := range machines {
		f.must(m.unexpectedExit())
		f.notef("%s is %s", m.name, signal)
		f.must(m.process.cmd.Process.Signal(signal))
	}
	for _, m := range machines {
		select {
		case <-m.process.exited:
		case <-time.After(*deadlineFlag):
			f.must(fmt.Errorf("%s does not stop", m.name))
		}
		f.collectRuns(m)
		if m.handler != nil { // an interrupted run is repeated
			m.handler.Deliveries = append(m.handler.Deliveries, Delivery{Step: f.step, Rewind: true})
		}
		for _, w := range m.process.watchers {
			w.stop()
		}
		m.stopped = time.Now()
		f.locked(func() {
			if m.process = nil; signal == syscall.SIGKILL { // other nodes' writes are stored with a delay
				m.settled = m.stored()
				m.settlements = []settlement{{began: m.settled}}
			}
		})
	}
}

func (m *machine) unexpectedExit() error {
	select {
	case <-m.process.exited:
		return fmt.Errorf("%s ended by itself with %s; see %s.log", m.name, m.process.cmd.ProcessState, m.home)
	default:
		return nil
	}
}

// snapshot copies the disk of a running machine to home.snapshot. The process is frozen meanwhile, as by a hypervisor.
func (f *fleet) snapshot(m *machine) {
	f.notef("%s gets a snapshot", m.name)
	f.must(m.process.cmd.Process.Signal(syscall.SIGSTOP))
	f.await(m.name+" to freeze", func(context.Context) error {
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", m.process.cmd.Process.Pid))
		for _, thread := range threads {
			if stat, err := os.ReadFile(thread); err == nil && !strings.Contains(string(stat), ") T ") {
				return fmt.Errorf("a thread still runs: %s", stat)
			}
		}
		return err
	})
	if out, err := exec.Command("cp", "-a", m.home, m.home+".snapshot").CombinedOutput(); err != nil {
		f.must(fmt.Errorf("cp: %w: %s", err, out))
	}
	f.must(m.process.cmd.Process.Signal(syscall.SIGCONT))
}

// removeDisk moves the data directory of a stopped machine away, and returns its new path.
func (f *fleet) removeDisk(m *machine) string {
	f.record(m, DiskLost)
	f.locked(m.unsettle)
	removed := fmt.Sprint(m.home, ".before-step-", f.step)
	f.must(os.Rename(m.home, removed))
	return removed
}

func (f *fleet) record(m *machine, kind IncidentKind) {
	f.logf("  %s: %s", m.name, kind)
	f.locked(func() {
		f.history.Incidents = append(f.history.Incidents, Incident{f.step, m.name, kind})
		m.retired = kind == Retired
	})
}
