// Command p2pnode runs a node of a network whose members replicate signed state. It is also the client that inspects and
// controls a running node.
//
// Each command has its own file. A command turns flags into a configuration or an API request, and turns the response into a
// table or JSON and an exit code. Package node implements the node, and package node/api its HTTP API.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	hideSecretArguments()
	postponeHeapProfile()
	os.Exit(execute(os.Args[1:]))
}

// execute runs one command line and returns its exit code. The first SIGINT, SIGTERM or SIGHUP cancels the command's
// context with a *signalError as the cause. A second SIGINT or SIGTERM exits immediately.
func execute(args []string) int {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // keep ignoring it under nohup
		signal.Notify(signals, syscall.SIGHUP)
	}
	go func() {
		first := (<-signals).(syscall.Signal)
		cancel(&signalError{first})
		second := <-signals
		for second == syscall.SIGHUP { // closing a terminal sends SIGHUP twice: the shell forwards it too
			second = <-signals
		}
		os.Exit(signalExit(second.(syscall.Signal)))
	}()

	a := &app{in: os.Stdin, out: os.Stdout, err: os.Stderr, signals: signals}
	defer a.flush()
	root := a.rootCommand()
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(ctx)
	// Fail if writing to stdout failed, except for run, whose output is optional. A closed pipe, as with head, has
	// already ended the other commands with SIGPIPE.
	if lost := a.lost.Load(); err == nil && lost != nil && cmd.Name() != "run" {
		err = *lost
	}
	if err == nil {
		return 0
	}
	return a.fail(ctx, cmd, args, err)
}

// signalError is the cause of a context that was cancelled by a signal.
type signalError struct{ signal syscall.Signal }

func (e *signalError) Error() string { return fmt.Sprintf("interrupted by signal: %v", e.signal) }

// signalExit returns the exit code that shells use for a signal: 130 for SIGINT, 143 for SIGTERM, 129 for SIGHUP.
func signalExit(s syscall.Signal) int { return 128 + int(s) }
