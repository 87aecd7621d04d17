package testnet

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/node"
)

const (
	pollReady     = 20 * time.Millisecond  // a refused dial of a socket costs about 50 us
	pollSlowNode  = 250 * time.Millisecond // a node that takes long is short of CPU time, which each poll takes away
	pollAgreement = 50 * time.Millisecond
	pollPerNode   = 8 * time.Millisecond // a poll costs each node about 1 ms
	leaveGrace    = 8 * time.Second      // a leaving node waits up to 5 s for its peers to learn of it
	downGrace     = 2 * time.Second      // when all nodes leave together no peer remains to be notified, and their files are deleted anyway
	cleanupGrace  = time.Second          // a testnet that failed to start needs no graceful shutdown
	logTail       = 8                    // lines of a log that an error shows
	tailsShown    = 3                    // logs that an error shows
)

// Up starts a testnet of n nodes, and returns when all of them see n live members and have the same state. If the testnet exists and
// is stopped, Up resumes it with its data and without its faults, and adds nodes if n is higher.
//
// If ctx ends first, Up stops the nodes, and removes the directory if it has created it. If the deadline passes or a node exits, it
// stops the nodes and keeps the files. The error is ctx's, or a *node.Error with the code bad-usage (also for a directory with
// unrelated files, or options that do not fit the stopped testnet), store-unreadable, testnet-runs or testnet-failed.
func Up(ctx context.Context, o Options, n int) (Report, error) {
	began := time.Now()
	l, err := o.Layout()
	if err != nil {
		return Report{}, err
	}
	if n < 1 || n > maxNodes {
		return Report{}, node.NewError(node.CodeBadUsage, nil,
			fmt.Sprintf("a testnet has 1 to %d nodes, not %d", maxNodes, n), "")
	}
	if err := checkVoters(o.Voters, n); err != nil {
		return Report{}, err
	}
	release, err := l.change(ctx)
	if err != nil {
		return Report{}, err
	}
	defer release()
	p, err := l.stopped()
	if err != nil {
		return Report{}, err
	}
	resumes := len(p.Nodes) > 0
	if resumes {
		p, err = l.prepareAgain(ctx, p, o, n)
	} else if p, err = l.Prepare(ctx, n); err == nil {
		err = l.Configure(p, o.Voters, o.Config)
	}
	if err != nil {
		return Report{}, err
	}
	for i := range p.Nodes {
		p.Nodes[i].Coordinates = p.Nodes[i].Coordinates || o.Coordinates
	}
	p.Voters, p.resumed = o.Voters, p.Nodes[0].ID != ""

	runCtx, progress, cancel := o.withDeadline(ctx, len(p.Nodes))
	defer cancel()
	p.progress = progress
	nodes, err := l.BringUp(runCtx, p)
	if err != nil {
		return Report{}, errors.Join(err, l.abandon(ctx.Err() != nil && !resumes))
	}
	return Report{Name: l.Name, Nodes: nodes, Took: time.Since(began), Resumed: p.resumed}, nil
}

// Prepare creates the directory of a new testnet, with homes and ports for n nodes.
func (l Layout) Prepare(ctx context.Context, n int) (Plan, error) {
	if err := os.MkdirAll(l.Dir, 0o700); err != nil {
		return Plan{}, placeError(err)
	}
	return l.extend(ctx, Plan{}, n)
}

// BringUp starts all nodes, waits until they agree, and returns them.
func (l Layout) BringUp(ctx context.Context, p Plan) ([]Node, error) {
	start := l.start
	if p.resumed {
		start = l.startTogether
	}
	children, err := start(ctx, p)
	if err != nil {
		return nil, err
	}
	if err := l.Save(p); err != nil {
		return nil, err
	}
	return l.Converge(ctx, p, children)
}

// startsAtOnce is the number of nodes that start concurrently. On a few cores, more would only take CPU time from the nodes that they
// join.
const startsAtOnce = 16

// start starts all nodes, waits until they are ready, and fills in their IDs. It starts the first node and then the
// others in rounds. Each bootstraps from a node of an earlier round, chosen to spread the load.
func (l Layout) start(ctx context.Context, p Plan) ([]*Child, error) {
	children := make([]*Child, len(p.Nodes))
	run := func(i int, bootstrap ...string) error {
		c, err := l.spawnNode(p, i, bootstrap)
		if err != nil {
			return err
		}
		children[i] = c
		if p.Nodes[i].ID, err = c.Ready(ctx); err == nil {
			p.progress.nodeReady()
		}
		return err
	}
	if err := run(0); err != nil {
		return nil, err
	}
	for ready := 1; ready < len(p.Nodes); {
		next := min(ready+startsAtOnce, len(p.Nodes))
		var g errgroup.Group
		for i := ready; i < next; i++ {
			g.Go(func() error { return run(i, p.Nodes[i%ready].DialAddress()) })
		}
		if err := g.Wait(); err != nil {
			return nil, err
		}
		ready = next
	}
	return children, nil
}

// Converge waits until all nodes agree.
func (l Layout) Converge(ctx context.Context, p Plan, children []*Child) ([]Node, error) {
	for pause := max(pollAgreement, time.Duration(len(children))*pollPerNode); ; {
		if nodes, err := l.survey(ctx, p); err == nil {
			odd := len(p.odd(nodes))
			if p.progress.surveyed(nodes, odd); odd == 0 && l.founded(ctx, p) {
				return nodes, nil
			}
		}
		if i := slices.IndexFunc(children, (*Child).Ended); i >= 0 {
			return nil, children[i].failed()
		}
		select {
		case <-ctx.Done():
			if !errors.Is(context.Cause(ctx), errDeadline) {
				return nil, ctx.Err()
			}
			return l.disagreement(context.WithoutCancel(ctx), p)
		case <-time.After(pause):
		}
	}
}

// disagreement queries the nodes once more after the deadline, to report which ones differ.
func (l Layout) disagreement(ctx context.Context, p Plan) ([]Node, error) {
	nodes, err := l.survey(ctx, p)
	if err != nil {
		return nil, err
	}
	blame := p.odd(nodes)
	if len(blame) == 0 && !l.founded(ctx, p) {
		return nil, startError(errDeadline, fmt.Sprintf("the voters of testnet %q did not elect a leader in time", l.Name), l.logHint("n1"))
	}
	if len(blame) == 0 {
		return nodes, nil
	}
	var b strings.Builder
	fmt.Fprintf(&b, "testnet %q did not converge in time", l.Name)
	shown := 0
	for _, n := range nodes {
		if why, ok := blame[n.Name]; !ok {
			continue
		} else if shown++; shown <= tailsShown {
			fmt.Fprintf(&b, "\n%s %s; its log ends:\n%s", n.Name, why, Tail(l.Log(n.Name)))
		} else {
			fmt.Fprintf(&b, "\n%s %s", n.Name, why)
		}
	}
	return nil, startError(errDeadline, b.String(), l.logHint("nX"))
}

// startError returns the error for nodes that did not start or agree.
func startError(cause error, detail, hint string) error {
	if runtime.GOOS == "windows" {
		detail += "\nOn Windows, a testnet needs UDP and Unix sockets. If they are not available, run it in WSL."
	}
	return node.NewError(node.CodeTestnetFailed, cause, detail, hint)
}

func (l Layout) logHint(name string) string {
	return fmt.Sprintf("see the full log: p2pnode testnet logs%s %s", l.nameFlag(), name)
}

// abandon stops the nodes that a failed Up started. Unless remove is set, it keeps the files so that the logs can be
// read.
func (l Layout) abandon(remove bool) error {
	ps, err := l.processes()
	if err != nil {
		return err
	}
	// The caller's context may be done already, and stop has its own time limit.
	if _, err := stop(context.Background(), cleanupGrace, ps); err != nil || !remove {
		return err
	}
	return l.remove()
}

// Child is a node's process that this program started.
type Child struct {
	l       Layout
	Name    string
	Process Process
	exited  chan struct{} // closed when the process has ended
	exit    error         // exit status; valid once exited is closed
}

// Spawn starts a node's process in a new session. The process is reaped if it exits while this program runs.
func (l Layout) Spawn(n PlannedNode, bootstrap []string) (*Child, error) {
	return l.SpawnBy((*exec.Cmd).Start, n, bootstrap, n.LoopbackFlags()...)
}

// LoopbackFlags returns the flags that keep the node on the loopback interface.
func (n PlannedNode) LoopbackFlags() []string {
	return []string{"--profile", "local", "--listen", n.TCPAddress(), "--listen", n.Address()}
}

// settingFlags returns flags together with the other flags of `p2pnode run` that configure n.
func (l Layout) settingFlags(n PlannedNode, bootstrap, flags []string) []string {
	args := append([]string{"--network", l.Network(), "--name", n.Name}, flags...)
	args = append(args, n.browserFlags()...)
	if n.Coordinates {
		args = append(args, "--coordinates")
	}
	for _, addr := range bootstrap {
		args = append(args, "--bootstrap", addr)
	}
	return args
}

// SpawnBy is like spawn, with a custom start function and flags.
func (l Layout) SpawnBy(start func(*exec.Cmd) error, n PlannedNode, bootstrap []string, flags ...string) (*Child, error) {
	log, err := os.OpenFile(l.Log(n.Name), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	pid, err := createPIDFile(l.Home(n.Name))
	if err != nil {
		return nil, err
	}
	defer pid.Close()
	args := append([]string{"run", "--home", l.Home(n.Name)}, l.settingFlags(n, bootstrap, flags)...)
	cmd := exec.Command(l.Binary, args...)
	cmd.Env = Environment()
	cmd.Dir = l.Home(n.Name)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = pid, log, log
	cmd.SysProcAttr = ownSession()
	if err := start(cmd); err != nil {
		return nil, startError(err, fmt.Sprintf("start %s: %v", n.Name, err), "")
	}
	c := &Child{l: l, Name: n.Name, exited: make(chan struct{})}
	c.Process = Process{PID: cmd.Process.Pid, home: l.Home(n.Name), local: true}
	err = writePID(pid, c.Process.PID)
	go func() {
		c.exit = cmd.Wait()
		close(c.exited)
	}()
	if err != nil {
		_ = cmd.Process.Kill()
		<-c.exited
		return nil, err
	}
	return c, nil
}

// Ready waits until the node is ready, and returns its peer ID.
func (c *Child) Ready(ctx context.Context) (id string, err error) {
	why := errors.New("it was never queried")
	for began := time.Now(); ; {
		n := Node{API: c.l.Socket(c.Name)}
		err := c.l.ready(ctx, n)
		if err == nil {
			err = c.l.look(ctx, &n)
		}
		if err == nil {
			return n.ID, nil
		}
		if ctx.Err() == nil {
			why = err
		}
		select {
		case <-c.exited:
			return "", c.failed()
		case <-ctx.Done():
			return "", c.late(ctx, why)
		case <-time.After(min(pollReady+time.Since(began)/8, pollSlowNode)):
		}
	}
}

// late returns the error for a node that was not ready when ctx ended. why is the result of the last query.
func (c *Child) late(ctx context.Context, why error) error {
	if !errors.Is(context.Cause(ctx), errDeadline) {
		return ctx.Err()
	}
	return startError(why, fmt.Sprintf("%s was not ready in time: %v; its log ends:\n%s",
		c.Name, why, Tail(c.l.Log(c.Name))), c.l.logHint(c.Name))
}

func (c *Child) Ended() bool {
	select {
	case <-c.exited:
		return true
	default:
		return false
	}
}

// failed returns the error for a process that exited unexpectedly.
func (c *Child) failed() error {
	how := "exit status 0"
	if c.exit != nil {
		how = c.exit.Error()
	}
	return startError(c.exit, fmt.Sprintf("%s ended (%s); its log ends:\n%s",
		c.Name, how, Tail(c.l.Log(c.Name))), c.l.logHint(c.Name))
}

// Tail returns the last lines of a log, indented.
func Tail(file string) string {
	b, err := os.ReadFile(file)
	if err != nil {
		return "  (" + err.Error() + ")"
	}
	lines := strings.Split(strings.TrimRight(string(b), "\n"), "\n")
	lines = lines[max(0, len(lines)-logTail):]
	return "  " + strings.Join(lines, "\n  ")
}
