package main

// This file runs the commands of watches, and tells commands which node to talk to.

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/program"
)

// commandEnv returns this process's environment, changed so that p2pnode commands select the same node from any directory.
func (a *app) commandEnv() ([]string, error) {
	env := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, config.EnvAPI+"=") })
	if addr := a.namedAPI(); addr != "" {
		if path, ok := strings.CutPrefix(addr, "unix:"); ok {
			addr = "unix:" + absolutePath(path)
		}
		env = append(env, config.EnvAPI+"="+addr)
	}
	// The default directories are found again without a variable, and are not one home.
	if firstOf(a.node, a.home, os.Getenv(config.EnvHome)) != "" {
		paths, err := a.paths()
		if err != nil {
			return nil, err
		}
		env = append(env, config.EnvHome+"="+absolutePath(paths.Data))
	}
	if file := os.Getenv(config.EnvTokenFile); file != "" {
		env = append(env, config.EnvTokenFile+"="+absolutePath(file))
	}
	return env, nil
}

// absolutePath returns path unchanged if the working directory is unknown.
func absolutePath(path string) string {
	abs, _ := filepath.Abs(path)
	return firstOf(abs, path)
}

// runWatcher runs argv for one change of subject, with env added to the environment, and waits for it. If the program fails, it
// prints a warning and the watch continues. If it never began, the error matches program.ErrNotStarted.
func (a *app) runWatcher(ctx context.Context, argv []string, subject string, input []byte, env ...string) error {
	if slices.ContainsFunc(env, func(v string) bool { return strings.ContainsRune(v, 0) }) {
		a.warn(argv[0]+" was not run for "+plain(subject)+": an environment variable cannot contain a NUL byte", "")
		return nil
	}
	base, err := a.commandEnv()
	if err != nil {
		return err
	}
	_, reason, err := program.Run(ctx, program.Spec{
		Command: argv, Env: append(base, env...), Input: input, Stdout: a.out, Stderr: a.err, ShutdownWait: -1,
		Foreground: isTerminal(a.in) || isTerminal(a.err), // so that sudo or ssh can ask for a password
	})
	switch exit, failed := errors.AsType[*program.ExitError](err); {
	case err == nil || ctx.Err() != nil:
	case failed:
		a.warn(argv[0]+" for "+plain(subject)+": "+exit.Error(), "")
	default:
		return notRun(err, reason)
	}
	return nil
}

// notRun returns the error for a command without an exit status, given the results of program.Run.
func notRun(err error, reason string) error {
	return node.NewError(node.CodeBadUsage, err, firstOf(reason, "the command "+err.Error()), "")
}
