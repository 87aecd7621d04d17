package main

// This file keeps the secrets of a command line out of the process list, and out of error messages, which end up in logs and bug reports.

import (
	"os"
	"strings"
	"unsafe"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node"
)

// hideSecretArguments overwrites each argument from its first secret on, and leaves a copy of the original in os.Args. On Unix,
// the strings of os.Args are the memory that ps shows to all users.
func hideSecretArguments() {
	for i, arg := range os.Args {
		if match := config.SecretPattern.FindStringSubmatchIndex(arg); match != nil {
			os.Args[i] = strings.Clone(arg)
			secret := unsafe.Slice(unsafe.StringData(arg), len(arg))[match[3]:]
			copy(secret, strings.Repeat("x", len(secret)))
		}
	}
}

// hideSecrets replaces the secrets that e quotes. If an invite was given in the wrong place, it names the right one.
func hideSecrets(e *node.Error) {
	if !config.SecretPattern.MatchString(e.Detail + " " + e.Hint) {
		return
	}
	if e.Exit == node.ExitUsage && config.IsInvite(e.Detail) {
		e.Hint = config.InviteHint
	}
	e.Detail = config.SecretPattern.ReplaceAllString(e.Detail, "$1…")
	e.Hint = config.SecretPattern.ReplaceAllString(e.Hint, "$1…")
	e.Err = nil // --verbose would print it
}
