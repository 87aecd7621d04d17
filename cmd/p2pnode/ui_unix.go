//go:build unix

package main

import (
	"os/signal"
	"syscall"
)

// keepRunningInBackground makes a background job's read of its terminal fail, instead of stopping the process.
func keepRunningInBackground() { signal.Ignore(syscall.SIGTTIN) }
