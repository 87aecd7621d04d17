//go:build unix

package main

import (
	"os"
	"os/signal"
	"syscall"
)

// passedSignals returns the signals that lock run passes on to its command.
func passedSignals() []os.Signal {
	all := []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGALRM, syscall.SIGWINCH}
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores it
		all = append(all, syscall.SIGHUP)
	}
	return all
}

// inheritable returns a copy of f that children inherit under the same number. Descriptor 3 may be one that the user gave the command.
func inheritable(f *os.File) (*os.File, error) {
	fd, err := syscall.Dup(int(f.Fd()))
	return os.NewFile(uintptr(fd), f.Name()), err
}

// openInherited opens an inherited descriptor, and hides it from children.
func openInherited(fd int) *os.File {
	syscall.CloseOnExec(fd)
	return os.NewFile(uintptr(fd), "inherited")
}
