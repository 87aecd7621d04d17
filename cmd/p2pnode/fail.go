package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/bootstrap/errno"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

// fail writes err to stderr and returns the corresponding exit code.
func (a *app) fail(ctx context.Context, cmd *cobra.Command, args []string, err error) int {
	if sig := (*signalError)(nil); errors.As(context.Cause(ctx), &sig) && errors.Is(err, context.Canceled) {
		return signalExit(sig.signal)
	}
	if said := (saidError{}); errors.As(err, &said) {
		return said.exit
	}
	e := *explain(err, a)
	e.Hint = a.forSameNode(e.Hint)
	hideSecrets(&e)
	if a.json || wantsJSON(args) {
		text, err := json.Marshal(errorLine{errorFields{e.Code, e.Detail, e.Lines, e.Hint, e.Exit}, "p2pnode.error/v1"})
		if err != nil {
			panic(fmt.Sprintf("encode error: %v", err))
		}
		fmt.Fprintf(a.err, "%s\n", text)
		return e.Exit
	}
	fmt.Fprintf(a.err, "p2pnode: error: %s\n", e.Detail)
	for _, line := range e.Lines {
		fmt.Fprintf(a.err, "  %s\n", plain(line))
	}
	if a.verbose {
		if e.Err != nil && e.Err.Error() != e.Detail {
			fmt.Fprintf(a.err, "p2pnode: cause: %v\n", e.Err)
		}
		fmt.Fprintf(a.err, "p2pnode: code: %s\n", e.Code)
	}
	switch {
	case e.Hint != "":
		fmt.Fprintf(a.err, "p2pnode: hint: %s\n", e.Hint)
	case e.Code == node.CodeBadUsage && cmd != nil:
		fmt.Fprintf(a.err, "p2pnode: hint: see '%s --help'\n", cmd.CommandPath())
	}
	return e.Exit
}

// saidError is a failure that has already been reported on stdout. It carries only the exit code.
type saidError struct{ exit int }

func (e saidError) Error() string { return fmt.Sprintf("exit code %d", e.exit) }

// errorLine is the --json form of an error.
type errorLine struct {
	Error  errorFields `json:"error"`
	Schema string      `json:"schema"`
}

type errorFields struct {
	Code   string   `json:"code"`
	Detail string   `json:"detail"`
	Lines  []string `json:"lines,omitempty"`
	Hint   string   `json:"hint"`
	Exit   int      `json:"exit"`
}

// wantsJSON reports whether args contain --json. It is used when flag parsing has failed.
func wantsJSON(args []string) bool {
	if end := slices.Index(args, "--"); end >= 0 {
		args = args[:end]
	}
	return slices.Contains(args, "--json") || slices.Contains(args, "--json=true")
}

// explain converts any error to the one that is shown to the user.
func explain(err error, a *app) *node.Error {
	var (
		own         *node.Error
		answer      *api.Error
		unreachable *api.UnreachableError
		address     *api.ListenError
	)
	switch {
	case errors.As(err, &own):
		return own
	case errors.As(err, &answer):
		return answerError(answer)
	case errors.As(err, &unreachable):
		return unreachableError(unreachable, a)
	case errors.As(err, &address):
		return addressError(address)
	case errors.Is(err, context.DeadlineExceeded):
		if n, ok := a.testnetNode(); ok && n.Paused {
			return node.NewError(node.CodeTimeout, err, "testnet node "+a.node+" is paused", "resume it with '"+a.testnetCommandLine("resume")+"'")
		}
		return node.NewError(node.CodeTimeout, err, "no answer in time", "raise the limit with --timeout")
	case errno.Is(err, syscall.ENOSPC):
		return node.NewError(node.CodeDiskFull, err, err.Error(), "")
	default:
		return node.NewError(node.CodeInternal, err, err.Error(), "this is a bug in p2pnode: please report it with the command line and this message")
	}
}

// answerWithCode returns the node's answer in err if it has that code, and otherwise nil.
func answerWithCode(err error, code string) *api.Error {
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == code {
		return e
	}
	return nil
}

// answerError converts an error response of the API. An unknown code is assumed to come from a newer node.
func answerError(e *api.Error) *node.Error {
	detail := e.Error()
	if lacksRoute(e) {
		return node.NewError(e.Code, e, "the node does not support this command: "+detail,
			"the node probably runs an older version of p2pnode: restart it with this one")
	}
	if _, known := node.Explain(e.Code); known {
		known := node.NewError(e.Code, e, detail, e.Hint)
		known.Lines = e.Lines
		return known
	}
	exit := node.ExitInternal
	if e.Status >= 400 && e.Status < 500 {
		exit = node.ExitUsage
	}
	return &node.Error{Code: e.Code, Detail: detail, Hint: e.Hint, Exit: exit, Err: e}
}

func unreachableError(e *api.UnreachableError, a *app) *node.Error {
	if n, ok := a.testnetNode(); ok && n.State == testnet.StateKilled {
		return node.NewError(node.CodeAPINotRunning, e, "testnet node "+a.node+" is not running", "start it with '"+a.testnetCommandLine("restart")+"'")
	}
	where := e.Addr
	if a.namedAPI() == "" {
		if p, err := a.paths(); err == nil {
			where = p.Data
		}
	}
	hint := firstOf(a.runningTestnetHint(), a.serviceHint(where),
		"start it with 'p2pnode run', or select another node with --home, --node, --api or P2PNODE_API")
	detail := "no node is running for " + where
	lock, noLock := node.ReadLock(where)
	switch isEmbedded := noLock == nil && lock.API == "" && a.namedAPI() == ""; {
	case e.Stale():
		detail = fmt.Sprintf("no node answers at %s: the socket was left behind by a node that is no longer running", e.Addr)
	case isEmbedded && errors.Is(e.Err, fs.ErrNotExist):
		detail = fmt.Sprintf("%s was last opened by pid %d, which serves no API there", where, lock.PID)
		hint = "if that is a Go program with an embedded node, let it call api.Start"
	case errors.As(e.Err, new(*net.DNSError)):
		detail, hint = fmt.Sprintf("the host in %s cannot be found: %v", e.Addr, e.Err), "check the host name and this machine's DNS configuration"
	case errno.Is(e.Err, syscall.EACCES):
		detail = fmt.Sprintf("the API at %s belongs to another user", e.Addr)
	case errors.As(e.Err, new(*tls.CertificateVerificationError)):
		detail = fmt.Sprintf("the certificate of the API at %s is not trusted: %s", e.Addr, errors.Unwrap(e.Err))
		hint = "use a host name from the certificate in --api; if the system does not trust its issuer, set SSL_CERT_FILE to the CA certificate"
	}
	return node.NewError(node.CodeAPINotRunning, e, detail, hint)
}

// addressError converts an error about the API's listen address.
func addressError(e *api.ListenError) *node.Error {
	code := node.CodeListenLost
	switch {
	case e.Err == nil:
		code = node.CodeBadUsage
	case e.InUse:
		code = node.CodePortInUse
	}
	return node.NewError(code, e, e.Error(), e.Hint)
}

// usageError returns an error for an invalid command line.
func usageError(format string, args ...any) error {
	return node.NewError(node.CodeBadUsage, nil, fmt.Sprintf(format, args...), "")
}
