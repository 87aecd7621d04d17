package fleet

// This file holds the fleet test, its flags and its reports.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

var (
	seedsFlag    = flag.String("seeds", "", "comma-separated seeds of the fleet test; default: seed 1 with a short plan")
	freshFlag    = flag.Int("fresh", 0, "run this many random seeds instead")
	nodesFlag    = flag.Int("nodes", 20, "number of running machines, at least 6")
	extraFlag    = flag.Int("extra", 0, "number of random operations in addition to one of each kind")
	limitFlag    = flag.Int("limit", 0, "run only this many of the operations; 0 runs all")
	opsFlag      = flag.String("ops", "", "comma-separated operations to run instead of those that the seed chooses")
	faultsFlag   = flag.String("faults", "down,paused,cut-off,out-of-disk", "the faults that overlap the operations")
	turnoverFlag = flag.Bool("turnover", false, "go on until no original machine remains")
	keepFlag     = flag.Bool("keep", false, "keep the files of a run that passes")
	deadlineFlag = flag.Duration("deadline", 2*time.Minute, "how long to wait for each outcome")
)

func TestMain(m *testing.M) { os.Exit(testbin.Main(m)) }

func TestFleet(t *testing.T) {
	if testing.Short() {
		t.Skip("runs 20 nodes")
	}
	require.GreaterOrEqual(t, *nodesFlag, 6, "-nodes")
	for _, seed := range seeds(t) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, seed)
			plan := f.plan()
			f.logf("plan: -ops %s", strings.Join(plan, ","))
			f.found(f.initialRoles(plan))
			f.runStep("load", (*fleet).load)
			for _, name := range plan {
				f.runStep(name, operations[name])
			}
			for *turnoverFlag && len(f.matching(isOriginal)) > 0 {
				f.runStep("turnover", (*fleet).turnover)
			}
			f.finish()
		})
	}
}

func seeds(t *testing.T) (seeds []uint64) {
	for range *freshFlag {
		seeds = append(seeds, rand.Uint64N(1e9))
	}
	if seeds != nil {
		return seeds
	}
	for text := range strings.SplitSeq(cmp.Or(*seedsFlag, "1"), ",") {
		seed, err := strconv.ParseUint(text, 10, 64)
		require.NoError(t, err, "-seeds")
		seeds = append(seeds, seed)
	}
	return seeds
}

// fleet is a network under test. The test's goroutine is its operator.
type fleet struct {
	t           *testing.T
	dir         string
	backend     string // the URL of the server that checks ask
	journal     *os.File
	rng         *rand.Rand // for the operator only, so that the timing of the clients does not change its choices
	authority   *machine
	step        int // changes only while the clients are stopped
	stopClients func()
	requests    sync.WaitGroup // that the operator has started besides those of the clients
	faultRNG    *rand.Rand     // separate, because the number of faults depends on timing
	faults      []string       // the kinds that are left in this round
	settled     time.Time      // all earlier writes have reached all machines that ran then

	followerKey  crypto.PrivKey
	stopFollower func()

	mu         sync.Mutex // guards the fields below, and each machine's process, old, fault, settled and topics
	machines   []*machine // including retired ones; only the operator changes the list
	history    History
	serial     int   // makes values unique
	badReading error // the first wrong read of a client
}

func newFleet(t *testing.T, seed uint64) *fleet {
	dir, err := os.MkdirTemp("", fmt.Sprintf("fleet-%d-", seed)) // t.TempDir would remove the evidence
	require.NoError(t, err)
	f := &fleet{t: t, dir: dir, rng: rand.New(rand.NewPCG(seed, 0)), stopClients: func() {}, stopFollower: func() {}}
	f.faultRNG = rand.New(rand.NewPCG(seed, 1))
	f.journal, err = os.Create(filepath.Join(dir, "journal.txt"))
	require.NoError(t, err)
	f.startBackend()
	t.Cleanup(f.close)
	return f
}

// runStep performs an operation while the clients work, and then checks every node.
func (f *fleet) runStep(name string, operation func(*fleet)) {
	f.beginStep(name)
	f.submitJob()
	operation(f)
	f.settle()
}

func (f *fleet) beginStep(name string) {
	f.step++
	f.logf("step %d: %s", f.step, name)
	f.startClients()
}

// nextStep checks every node in the middle of an operation.
func (f *fleet) nextStep() {
	f.settle()
	f.beginStep("continued")
}

// notef adds a line to the journal.
func (f *fleet) notef(format string, args ...any) {
	fmt.Fprintln(f.journal, clock(time.Now()), fmt.Sprintf(format, args...))
}

// logf adds a line to the journal and to the test's output.
func (f *fleet) logf(format string, args ...any) {
	f.notef(format, args...)
	fmt.Fprintln(f.t.Output(), clock(time.Now()), fmt.Sprintf(format, args...))
}

// must ends the run if err is not nil. The journal gets all lines of the error, and the test's output the first ones.
func (f *fleet) must(err error) {
	f.t.Helper()
	if err == nil {
		return
	}
	f.notef("FAILED: %v", err)
	const shown = 8
	lines := strings.Split(err.Error(), "\n")
	if len(lines) > shown {
		lines = append(lines[:shown], fmt.Sprintf("and %d more lines", len(lines)-shown))
	}
	f.t.Fatalf("step %d: %s", f.step, strings.Join(lines, "\n"))
}

// await polls until check succeeds, and ends the run with its error at the deadline.
func (f *fleet) await(what string, check func(context.Context) error) {
	f.t.Helper()
	var previous error
	for began := time.Now(); ; time.Sleep(min(20*time.Millisecond+time.Since(began)/10, time.Second)) {
		for _, m := range f.matching(isRunning) {
			f.must(m.unexpectedExit())
		}
		ctx, cancel := context.WithTimeout(f.t.Context(), *deadlineFlag)
		err := check(ctx)
		cancel()
		switch waited := time.Since(began).Round(time.Millisecond); {
		case err == nil && waited > 2*time.Second:
			f.notef("waited %s for %s: %.300s", waited, what, fmt.Sprint(previous))
			return
		case err == nil:
			return
		case waited > *deadlineFlag:
			f.must(fmt.Errorf("waited %s for %s:\n%w", waited, what, err))
		case waited > repairAfter:
			f.unblock(what)
		}
		previous = err
	}
}

// locked runs do under the fleet's mutex.
func (f *fleet) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func (f *fleet) close() {
	f.stopFollower()
	f.stopClients()
	f.requests.Wait()
	keep := f.t.Failed() || *keepFlag
	if keep {
		f.t.Logf("the journal, the history and each node's log and state are in %s", f.dir)
		if err := f.saveEvidence(); err != nil {
			f.t.Log("some evidence is missing:", err)
		}
	}
	for _, m := range f.matching(isRunning) {
		_ = m.process.cmd.Process.Kill() // it may have exited
		<-m.process.exited
	}
	f.journal.Close()
	if !keep {
		require.NoError(f.t, os.RemoveAll(f.dir))
	}
}

// saveEvidence writes the history, and what each running node says about itself.
func (f *fleet) saveEvidence() error {
	f.mu.Lock()
	history, err := json.MarshalIndent(f.history, "", " ")
	f.mu.Unlock()
	errs := []error{err, os.WriteFile(filepath.Join(f.dir, "history.json"), history, 0o600)}
	for _, m := range f.matching(isResponsive) {
		commands := []string{"status", "health", "members", "peers ls", "consensus status", "access ls", "work ls", "service ls"}
		for _, topic := range m.topics {
			commands = append(commands, "state ls --tombstones --topic "+topic)
		}
		var report []byte
		for _, command := range commands {
			out, _ := m.command(context.Background(), strings.Fields(command+" --timeout 3s")...).CombinedOutput() // errors are evidence too
			report = fmt.Appendf(report, "$ p2pnode %s\n%s\n", command, out)
		}
		errs = append(errs, os.WriteFile(m.home+".txt", report, 0o600))
	}
	return errors.Join(errs...)
}
