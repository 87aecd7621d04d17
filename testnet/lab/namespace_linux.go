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
		return fmt.Errorf("%w: %w", ErrUnavailable, err) // a container may forbid it even to root
	}
	defer n.close()
	rules, _ := Cone.rules()
	if err := n.run("add table bridge lab\n"+rules, "nft", "-f", "-"); err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return nil
}

// namespace is a network namespace, and the thread that keeps it and does all that is done in it. Its methods may be called
// concurrently, but for close.
type namespace struct {
	path string // in /proc, by which other namespaces name it
	work chan func()
}

// newNamespace makes one with nothing but a loopback interface that is up.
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

// live does the namespace's work on a thread that ends with it.
func (n *namespace) live(made chan<- error) {
	runtime.LockOSThread() // for ever: a thread that is still locked when its goroutine ends, ends too
	if syscall.Gettid() == os.Getpid() {
		// The first thread of a process outlives its goroutines, and would keep the namespace. While it is held, the
		// work goes to another one.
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

// do returns when f has run on the namespace's thread.
func (n *namespace) do(f func()) {
	done := make(chan struct{})
	n.work <- func() {
		defer close(done)
		f()
	}
	<-done
}

// start starts cmd in the namespace, to be killed when the namespace's thread ends.
func (n *namespace) start(cmd *exec.Cmd) error {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	var err error
	n.do(func() { err = cmd.Start() })
	return err
}

// run runs a program in the namespace until its end. The error holds what it said.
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

// close kills every process in the namespace, and ends its thread. With the last of them the namespace goes.
func (n *namespace) close() {
	n.do(func() {
		for killAll() > 0 {
			runtime.Gosched() // a process may have started another one before it was killed
		}
	})
	close(n.work)
}

// killAll kills the processes that are in this thread's namespace, and returns how many it found. One that has ended is in
// none, whether or not its parent has waited for it.
func killAll() (found int) {
	own, err := os.Readlink("/proc/thread-self/ns/net")
	if err != nil {
		return 0
	}
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, p := range processes {
		if ns, _ := os.Readlink(p + "/ns/net"); ns == own {
			pid, _ := strconv.Atoi(filepath.Base(p))
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended by itself
			found++
		}
	}
	return found
}
