package main

// This file asks the user before a command does something that is hard to undo.

import (
	"bufio"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node"
)

func yesFlag(c *cobra.Command, yes *bool) {
	c.Flags().BoolVarP(yes, "yes", "y", false, "do not ask for confirmation")
}

func (a *app) canAsk() bool { return isTerminal(a.in) && isTerminal(a.err) }

// confirm asks the user for confirmation. Without a terminal it returns an error that suggests --yes.
func (a *app) confirm(question string) error {
	if !a.canAsk() {
		return usageError("%s cannot ask for confirmation without a terminal: pass --yes", question)
	}
	fmt.Fprintf(a.err, "%s [y/N] ", question)
	answer, _ := bufio.NewReader(a.in).ReadString('\n') // a read error counts as "no"
	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "y", "yes":
		return nil
	}
	return usageError("aborted; nothing was changed")
}

// confirmRisk asks the user to accept a risk, and names the safe way. Without a terminal it returns both as an error.
func (a *app) confirmRisk(risk, safeWay string) error {
	if !a.canAsk() {
		return node.NewError(node.CodeBadUsage, nil, "nothing was changed: "+risk, safeWay+"; to go ahead, pass --yes")
	}
	a.warn(risk, safeWay)
	return a.confirm("continue?")
}

// keyLoss describes the keys that a dry run would remove. It returns "" if there are none.
func keyLoss(counted int, uncounted bool) string {
	switch {
	case counted > 0 && uncounted:
		return "would remove " + count(counted, "key") + ", and possibly more"
	case counted > 0:
		return "would remove " + count(counted, "key")
	case uncounted:
		return "may remove keys that could not be counted or adopted"
	}
	return ""
}
