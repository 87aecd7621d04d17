package main

import (
	"context"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"github.com/p2pnode/p2pnode/testnet/compare/event"
)

// child is the process of a node that reports events on standard output.
type child struct {
	name   string
	log    *sightings
	errors string // path of its stderr log
	cmd    *exec.Cmd
	read   chan struct{} // closed when the process has exited and its output has been read
}

func (c *child) process() *os.Process { return c.cmd.Process }
func (c *child) wait()                { <-c.read }

func (c *child) alive(context.Context) (int, error) { return c.log.alive(c.name), nil }

func (c *child) peers(context.Context) (float64, error) { return math.NaN(), nil }

// ended returns an error if the process has exited.
func (c *child) ended() error {
	select {
	case <-c.read:
		return endedError(c.name, c.cmd, c.errors)
	default:
		return nil
	}
}

// endedError describes how a node's process exited, with the most relevant line of its log.
func endedError(name string, cmd *exec.Cmd, log string) error {
	said, err := os.ReadFile(log)
	if err != nil {
		said = []byte(err.Error())
	}
	return fmt.Errorf("%s ended: %v: %s", name, cmd.ProcessState, lastWords(string(said)))
}

// lastWords returns the panic or fatal error line of a Go program's log, or else its last line.
func lastWords(log string) string {
	lines := strings.Split(strings.TrimSpace(log), "\n")
	for _, line := range lines {
		if strings.HasPrefix(line, "panic: ") || strings.HasPrefix(line, "fatal error: ") {
			return line
		}
	}
	return lines[len(lines)-1]
}

// logFile returns the path of node i's stderr log.
func (cl *cluster) logFile(i int) string { return filepath.Join(cl.dir, nodeName(i)+".log") }

// tellingChild starts cmd as node i. Each event that it reports goes to the cluster's log and then to seen, unless that
// is nil. The process exits when its standard input is closed, at the latest when this program exits.
func tellingChild(cl *cluster, i int, cmd *exec.Cmd, seen func(event.Event)) (*child, func(string) error, error) {
	c := &child{name: nodeName(i), log: cl.log, errors: cl.logFile(i), cmd: cmd, read: make(chan struct{})}
	c.log.forget(c.name)
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, nil, err
	}
	done, err := runLogged(cl, i, cmd)
	if err != nil {
		return nil, nil, err
	}
	go func() {
		defer close(c.read)
		defer done()
		err := event.Read(out, func(e event.Event) {
			if e.OfMember() {
				c.log.add(c.name, e)
			}
			if seen != nil {
				seen(e)
			}
		})
		if err != nil {
			_ = cmd.Process.Kill() // its output is invalid; waiters see that it has exited
		}
		_ = cmd.Wait()
	}()
	write := func(line string) error {
		_, err := in.Write([]byte(line + "\n"))
		return err
	}
	return c, write, nil
}

// runLogged starts cmd on node i's host, and appends its stderr to the node's log. The caller must call done after the
// process has exited.
func runLogged(cl *cluster, i int, cmd *exec.Cmd) (done func(), err error) {
	log, err := os.OpenFile(cl.logFile(i), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	cmd.Stderr = log
	if err := cl.net.run(i, cmd); err != nil {
		log.Close()
		return nil, err
	}
	return func() { log.Close() }, nil
}

// agent returns a starter for a contender that runs in the agent program.
func agent(binary, kind string) starter {
	return func(ctx context.Context, cl *cluster, i, join int) (member, error) {
		args := []string{"-kind", kind, "-name", nodeName(i), "-bind", cl.net.place(i).String()}
		if join >= 0 {
			args = append(args, "-join", cl.net.place(join).String())
		}
		up := make(chan struct{})
		var once sync.Once
		a := &agentNode{}
		c, write, err := tellingChild(cl, i, exec.Command(binary, args...), func(e event.Event) {
			once.Do(func() { close(up) })
			a.received(e)
		})
		if err != nil {
			return nil, err
		}
		a.child, a.write = c, write
		select {
		case <-up: // a node reports itself once it is listening
			return a, nil
		case <-c.read:
			return nil, c.ended()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
