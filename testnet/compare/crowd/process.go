package main

// This file runs a member in a process of its own, and calls it through pipes.

import (
	"context"
	"io"
	"log"
	"net/rpc"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
)

// valuesFD is the file descriptor to which a member's process writes the values that it observes.
const valuesFD = 3

type pipes struct {
	io.Reader
	io.WriteCloser
}

// process is a member that runs in another process. It is also a detector, if its kind is one.
type process struct {
	*os.Process
	client  *rpc.Client
	values  *os.File
	address string
}

// startProcess runs this program again as one member, which ends with this process.
func startProcess(o options, name string, seeds []string) (*process, error) {
	own := []string{"-member", name, "-seeds", strings.Join(seeds, ","), "-relay", o.relay}
	cmd := exec.Command("/proc/self/exe", slices.Concat(os.Args[1:], own)...)
	requests, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	replies, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	values, childsEnd, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer childsEnd.Close()
	cmd.Stderr, cmd.ExtraFiles = os.Stderr, []*os.File{childsEnd}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &process{Process: cmd.Process, client: rpc.NewClient(pipes{replies, requests}), values: values}
	p.address = ask[string](p, "Addr", true)
	return p, nil
}

// ask calls a method of service. It ends the program if the process has failed, since no figure would be valid.
func ask[T any](p *process, method string, argument any) (reply T) {
	if err := p.client.Call("Member."+method, argument, &reply); err != nil {
		log.Fatalf("crowd: %s in process %d: %v", method, p.Pid, err)
	}
	return reply
}

func (p *process) addr() string                             { return p.address }
func (p *process) joined(_ context.Context, n int) bool     { return ask[bool](p, "Joined", n) }
func (p *process) suspicions() int                          { return ask[int](p, "Suspicions", true) }
func (p *process) dead(_ context.Context, name string) bool { return ask[bool](p, "Dead", name) }
func (p *process) late(context.Context) bool                { return ask[bool](p, "Late", true) }
func (p *process) cpuTime() time.Duration                   { return ask[time.Duration](p, "CPUTime", true) }
func (p *process) freeze() error                            { return p.Signal(syscall.SIGSTOP) }

func (p *process) set(_ context.Context, key string, value []byte) error {
	return p.client.Call("Member.Set", messageOf(key, value), new(bool))
}

func (p *process) observe(_ context.Context, got func([]byte)) {
	ask[bool](p, "Observe", true)
	go func() {
		value := make([]byte, valueBytes)
		for {
			if _, err := io.ReadFull(p.values, value); err != nil {
				return
			}
			got(value)
		}
	}()
}

// serveMember runs the other side of a process.
func serveMember(ctx context.Context, start starter, o options) error {
	seeds := strings.FieldsFunc(o.seeds, func(r rune) bool { return r == ',' })
	m, err := start(ctx, o, o.member, seeds)
	if err != nil {
		return err
	}
	if err := rpc.RegisterName("Member", service{m}); err != nil {
		return err
	}
	if err := syscall.SetNonblock(syscall.Stdin, true); err != nil { // a blocking read would occupy a thread
		return err
	}
	rpc.ServeConn(pipes{os.NewFile(uintptr(syscall.Stdin), "requests"), os.Stdout})
	return nil
}

// service offers the methods of a member in the form that package rpc needs.
type service struct{ m member }

func (s service) Addr(_ bool, addr *string) error {
	*addr = s.m.addr()
	return nil
}

func (s service) Joined(n int, joined *bool) error {
	*joined = s.m.joined(context.Background(), n)
	return nil
}

func (s service) Suspicions(_ bool, n *int) error {
	*n = s.m.suspicions()
	return nil
}

func (s service) Dead(name string, dead *bool) error {
	*dead = s.m.(detector).dead(context.Background(), name)
	return nil
}

func (s service) Late(_ bool, late *bool) error {
	d, detects := s.m.(detector)
	*late = detects && d.late(context.Background())
	return nil
}

func (service) CPUTime(_ bool, used *time.Duration) (err error) {
	*used, err = cpuTime()
	return err
}

func (s service) Set(message []byte, _ *bool) error {
	end := len(message) - valueBytes
	return s.m.set(context.Background(), string(message[:end]), message[end:])
}

func (s service) Observe(bool, *bool) error {
	values := os.NewFile(valuesFD, "values")
	s.m.observe(context.Background(), func(value []byte) {
		_, _ = values.Write(value) // after a failure, the change counts as missing
	})
	return nil
}
