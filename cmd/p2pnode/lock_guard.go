package main

// This file holds the guard of lock run: a second process, which is the command's parent. Both are subreapers and both keep the
// lease's deadline, so the command ends in time if either is paused or killed.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/program"
)

// guardOrder is a message from lock run to its guard. The first one starts the command.
type guardOrder struct {
	Command  [][]byte       // of the first order; as bytes, because arguments need not be UTF-8
	Env      []string       // likewise of the first order
	Grace    time.Duration  // likewise
	Deadline time.Time      // when to kill the command, unless a later order moves it
	Signal   syscall.Signal // to pass on, or 0
}

// guard is the handle that lock run has on its guard.
type guard struct {
	orders  *os.File
	signals chan syscall.Signal
	exited  chan struct{} // closed when the guard and all its descendants have ended, and result is set
	result  error
}

func (a *app) startGuard(grace time.Duration) (*guard, error) {
	env, err := a.commandEnv()
	if err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("starting the guard: %w", err)
	}
	r, w, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("starting the guard: %w", err)
	}
	defer r.Close()
	inherited, err := inheritable(r)
	if err != nil {
		w.Close()
		return nil, err
	}
	command := []string{self, "lock", "guard", fmt.Sprint(inherited.Fd())}
	g := &guard{orders: w, signals: make(chan syscall.Signal), exited: make(chan struct{})}
	go func() {
		defer close(g.exited)
		defer inherited.Close()
		g.result = a.runAsSubreaper(program.Spec{Command: command, Env: env, Grace: grace, Outlive: true, Signals: g.signals})
	}()
	return g, nil
}

// runAsSubreaper runs a program on this process's streams, and returns the error that makes this process exit as the program did.
func (a *app) runAsSubreaper(s program.Spec) error {
	s.Stdout, s.Stderr, s.Subreaper, s.ShutdownWait = a.out, a.err, true, -1
	if !isTerminal(a.in) {
		s.Stdin, _ = a.in.(*os.File)
	}
	_, reason, err := program.Run(context.Background(), s)
	if exit, ok := errors.AsType[*program.ExitError](err); ok {
		return saidError{exit.Code}
	} else if err != nil {
		return notRun(err, reason)
	}
	return nil
}

// send gives up at the order's deadline. A guard that has ended shows in g.exited.
func (g *guard) send(o guardOrder) {
	_ = g.orders.SetWriteDeadline(o.Deadline)
	_ = json.NewEncoder(g.orders).Encode(o)
}

// kill kills the command and its descendants, and waits for the guard to end.
func (g *guard) kill() {
	g.orders.Close()
	if runtime.GOOS == "linux" { // elsewhere only the guard can find the command
		select {
		case g.signals <- syscall.SIGKILL:
		case <-g.exited:
		}
	}
	<-g.exited
}

// takeSignals returns the signals that are meant for a command. They no longer end this process or its context.
func (a *app) takeSignals() <-chan os.Signal {
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, passedSignals()...)
	signal.Stop(a.signals)
	return signals
}

func (a *app) lockGuardCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "guard FD",
		Short:  "Run a command for 'lock run', and kill it at a deadline or when 'lock run' ends",
		Hidden: true,
		Args:   exactArgs("FD"),
		RunE: func(_ *cobra.Command, args []string) error {
			fd, err := strconv.Atoi(args[0])
			if err != nil {
				return usageError("FD: %v", err)
			}
			a.takeSignals() // and drop them: a service manager signals lock run too, which passes them on
			orders := json.NewDecoder(openInherited(fd))
			var first guardOrder
			if orders.Decode(&first) != nil || !time.Now().Before(first.Deadline) {
				return saidError{signalExit(syscall.SIGKILL)} // lock run did not get the lock, or has lost it
			}
			signals := make(chan syscall.Signal)
			go followOrders(orders, first.Deadline, signals)
			spec := program.Spec{Env: append(os.Environ(), first.Env...), Grace: first.Grace, Signals: signals}
			for _, arg := range first.Command {
				spec.Command = append(spec.Command, string(arg))
			}
			return a.runAsSubreaper(spec)
		},
	}
}

// followOrders sends the ordered signals, and SIGKILL at the deadline or when the orders end.
func followOrders(orders *json.Decoder, deadline time.Time, signals chan<- syscall.Signal) {
	kill := time.AfterFunc(time.Until(deadline), func() { signals <- syscall.SIGKILL })
	for {
		var o guardOrder
		if orders.Decode(&o) != nil {
			kill.Reset(0)
			return
		}
		if kill.Reset(time.Until(o.Deadline)); o.Signal != 0 {
			signals <- o.Signal
		}
	}
}
