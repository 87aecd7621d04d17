package main

import "syscall"

// dieWithParent covers the case that lock run and its guard are killed together. It does not reach the command's children.
func dieWithParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }
