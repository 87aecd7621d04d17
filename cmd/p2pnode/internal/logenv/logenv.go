// Package logenv hides the variables that name go-log's output while go-log is initialized. The command does not use
// them, and go-log panics before main if it cannot open that output.
//
// Go initializes packages in the order of their paths, once their imports are ready. This package must import nothing
// but os, so that it precedes go.uber.org/zap, which go-log imports.
package logenv

import (
	"os"
)

var hidden = map[string]string{}

func init() {
	for _, name := range []string{"GOLOG_FILE", "GOLOG_URL", "GOLOG_OUTPUT"} {
		if value, set := os.LookupEnv(name); set {
			hidden[name] = value
			_ = os.Unsetenv(name) // fails only for an invalid name
		}
	}
}

// Restore sets the variables again, for the programs that the command runs.
func Restore() {
	for name, value := range hidden {
		_ = os.Setenv(name, value)
	}
}
