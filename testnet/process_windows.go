package testnet

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/windows"

	"github.com/p2pnode/p2pnode/node"
)

// ownSession returns the attributes of a process with a hidden console of its own, so that it outlives its parent's.
func ownSession() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: windows.CREATE_NEW_PROCESS_GROUP | windows.CREATE_NO_WINDOW}
}

// hold does nothing. Processes do not inherit locks here, so a file is held by being open for writing.
func hold(*os.File) error { return nil }

// isHeld reports whether a process has a pid file open for writing.
func isHeld(file string) (bool, error) {
	name, err := windows.UTF16PtrFromString(file)
	if err != nil {
		return false, err
	}
	const noWriters = windows.FILE_SHARE_READ | windows.FILE_SHARE_DELETE
	probe, err := windows.CreateFile(name, windows.GENERIC_READ, noWriters, nil, windows.OPEN_EXISTING, 0, 0)
	if errors.Is(err, windows.ERROR_SHARING_VIOLATION) {
		return true, nil
	}
	if err != nil {
		return false, &os.PathError{Op: "open", Path: file, Err: err}
	}
	return false, windows.CloseHandle(probe)
}

func (Process) setPaused(bool) error {
	return node.NewError(node.CodeBadUsage, errors.ErrUnsupported, "a node cannot be paused on Windows, which has no SIGSTOP",
		"use 'p2pnode testnet partition', or run the testnet in WSL")
}

// become runs a program with this process's standard streams, and exits with its exit code. It returns only an error.
func become(path string, argv, env []string) error {
	cmd := &exec.Cmd{Path: path, Args: argv, Env: env, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}
	if err := cmd.Run(); cmd.ProcessState == nil {
		return fmt.Errorf("run %s: %w", path, err)
	}
	os.Exit(cmd.ProcessState.ExitCode())
	return nil
}
