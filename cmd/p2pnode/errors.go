package main

import (
	"fmt"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/display"
	"github.com/p2pnode/p2pnode/node"
)

// exitCodes lists the exit codes for the help text and for docs/reference/errors.md.
var exitCodes = []struct {
	code    int
	meaning string
}{
	{node.ExitOK, "success"},
	{node.ExitInternal, "unexpected error"},
	{node.ExitUsage, "invalid command line, input or configuration"},
	{node.ExitUnreachable, "the node is not running or not ready"},
	{node.ExitNotFound, "not found"},
	{node.ExitCheck, "a check failed"},
	{node.ExitRefused, "not permitted"},
	{node.ExitTimeout, "timed out"},
	{node.ExitConflict, "conflict, such as a version mismatch or a port in use"},
	{node.ExitResource, "local resource error, such as a full disk or an unreadable key file"},
	{signalExit(syscall.SIGHUP), "interrupted by SIGHUP"},
	{signalExit(syscall.SIGINT), "interrupted by SIGINT"},
	{signalExit(syscall.SIGTERM), "interrupted by SIGTERM"},
}

func exitCodeList() string {
	var b strings.Builder
	for _, e := range exitCodes {
		fmt.Fprintf(&b, "\n  %3d  %s", e.code, e.meaning)
	}
	return b.String()
}

type explanation struct {
	Code string `json:"code"`
	Exit int    `json:"exit"`
	Text string `json:"text"`
}

func (a *app) errorsCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "errors [SLUG]",
		Short: "Explain an error code, or list all error codes",
		Long: `Explain an error code (slug), or list all of them. Commands print the code with --verbose or --json, and the API returns it
in error responses. A code listed with exit code 0 is a warning and never ends a command.

Exit codes:` + exitCodeList(),
		Args: argsBetween(0, "SLUG"),
		RunE: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return a.listErrors()
			}
			e, ok := node.Explain(args[0])
			if !ok {
				var codes []string
				for _, e := range node.Explanations() {
					codes = append(codes, e.Code)
				}
				return node.NewError(node.CodeNotFound, nil, "no error code \""+plain(args[0])+"\""+display.DidYouMean(args[0], codes), "'p2pnode errors' lists all codes")
			}
			if a.json {
				return a.writeJSON(explanation{e.Code, e.Exit, e.Text})
			}
			a.printf("%s (exit %d): %s\n", e.Code, e.Exit, e.Text)
			return nil
		},
	}
}

func (a *app) listErrors() error {
	t := a.table("CODE", "EXIT", "MEANING")
	for _, e := range node.Explanations() {
		if a.json {
			if err := a.writeJSON(explanation{e.Code, e.Exit, e.Text}); err != nil {
				return err
			}
			continue
		}
		t.row(e.Code, e.Exit, e.Text)
	}
	if a.json {
		return nil
	}
	return t.write()
}
