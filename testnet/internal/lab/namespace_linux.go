package lab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
)

// ErrUnavailable means that this machine or user cannot create a lab. The wrapping error gives the reason.
var ErrUnavailable = errors.New("the network lab is not available")

// Available returns nil if a lab can be created, and otherwise an error that wraps ErrUnavailable.
func Available() error {
	if os.Geteuid() != 0 {
		return fmt.Errorf("%w: only root can create network namespaces", ErrUnavailable)
	}
	for _, program := range []string{"ip", "nft"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("%w: %w", ErrUnavailable, err)
		}
	}
	n, err := newNamespace()
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err) // a container may forbid namespaces even to root
	}
	defer n.close()
	rules, _ := Cone.rules()
	if err := n.run("add table bridge lab\n"+rules, "nft", "-f", "-"); err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return nil
}

// namespace is a network namespace, and the thread that keeps it alive and runs all work in it. All methods except
// close are safe for concurrent use.
type namespace struct {
	path string // path in /proc, by which other namespaces refer to it
	work chan func()
}

// newNamespace creates a namespace that has only a loopback interface, which is up.
func newNamespace() (*namespace, error) {
	n := &namespace{work: make(chan func())}
	made := make(chan error)
	go n.live(made)
	if err := <-made; err != nil {
		return nil, fmt.Errorf("make a network namespace: %w", err)
	}
	if err := n.run("", "ip", "link", "set", "lo", "up"); err != nil {
		n.close()
		return nil, err
	}
	return n, nil
}

// live runs the namespace's work on a dedicated thread, which exits when the namespace is closed.
func (n *namespace) live(made chan<- error) {
	runtime.LockOSThread() // never unlocked, so that the thread exits with the goroutine
	if syscall.Gettid() == os.Getpid() {
		// The main thread never exits, and would keep the namespace alive. Keep it locked here, so that a new goroutine
		// gets another thread.
		done := make(chan struct{})
		go func() {
			defer close(done)
			n.live(made)
		}()
		<-done
		runtime.UnlockOSThread()
		return
	}
	if err := syscall.Unshare(syscall.CLONE_NEWNET); err != nil {
		made <- err
		return
	}
	n.path = fmt.Sprintf("/proc/%d/task/%d/ns/net", os.Getpid(), syscall.Gettid())
	made <- nil
	for f := range n.work {
		f()
	}
}

// do runs f on the namespace's thread and waits for it.
func (n *namespace) do(f func()) {
	done := make(chan struct{})
	n.work <- func() {
		defer close(done)
		f()
	}
	<-done
}

// start starts cmd in the namespace. The kernel kills it when the namespace's thread exits.
func (n *namespace) start(cmd *exec.Cmd) error {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	var err error
	n.do(func() { err = cmd.Start() })
	return err
}

// run runs a program in the namespace and waits for it. An error includes the program's output.
func (n *namespace) run(stdin, program string, args ...string) error {
	cmd := exec.Command(program, args...)
	cmd.Stdin = strings.NewReader(stdin)
	var said strings.Builder
	cmd.Stdout, cmd.Stderr = &said, &said
	err := n.start(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		return fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, strings.TrimSpace(said.String()))
	}
	return nil
}

// close kills every process in the namespace and ends its thread, which removes the namespace.
func (n *namespace) close() {
	n.do(func() {
		for killAll() > 0 {
			runtime.Gosched() // a process may have started another one before it was killed
		}
	})
	close(n.work)
}

// killAll kills the processes in this thread's namespace, and returns how many it found. A process that has exited is
// in no namespace, even before it is reaped.
func killAll() (found int) {
	own, err := os.Readlink("/proc/thread-self/ns/net")
	if err != nil {
		return 0
	}
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, p := range processes {
		if ns, _ := os.Readlink(p + "/ns/net"); ns == own {
			pid, _ := strconv.Atoi(filepath.Base(p))
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may already have exited
			found++
		}
	}
	return found
}
