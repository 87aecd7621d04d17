package main

// This file keeps the secrets of a mistyped command line out of error messages, which end up in logs and bug reports.

import (
	"regexp"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node"
)

// secretPattern matches an invite or a token of the API.
var secretPattern = regexp.MustCompile(`(?i)(p2pinv1_|p2papi_)[\w-]{8,}`)

// hideSecrets replaces the secrets that e quotes. If an invite was given in the wrong place, it names the right one.
func hideSecrets(e *node.Error) {
	if !secretPattern.MatchString(e.Detail + " " + e.Hint) {
		return
	}
	if e.Exit == node.ExitUsage && config.IsInvite(e.Detail) {
		e.Hint = config.InviteHint
	}
	e.Detail = secretPattern.ReplaceAllString(e.Detail, "$1…")
	e.Hint = secretPattern.ReplaceAllString(e.Hint, "$1…")
	e.Err = nil // --verbose would print it
}
