package main

import "os"

func passedSignals() []os.Signal { return []os.Signal{os.Interrupt} }

// inheritable fails, because a guard must be able to kill a command together with its children when the lease ends.
func inheritable(*os.File) (*os.File, error) {
	return nil, usageError("this command needs Unix process groups, which Windows does not have")
}

func openInherited(fd int) *os.File { return os.NewFile(uintptr(fd), "inherited") }
