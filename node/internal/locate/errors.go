package locate

import (
	"errors"
)

// Slugs of package node, which imports this one.
const (
	codeBadConfig       = "bad-config"
	codeBadUsage        = "bad-usage"
	codeNotRunning      = "api-not-running"
	codeStoreUnreadable = "store-unreadable"
	codeUnknownTestnet  = "unknown-testnet"
)

type codedError struct {
	code, detail, hint string
	cause              error
}

func newError(code string, cause error, detail, hint string) error {
	return &codedError{code, detail, hint, cause}
}

func (e *codedError) Error() string { return e.detail }

// Convert rebuilds an error of this package with a constructor such as node.NewError. It returns others unchanged.
func Convert[E error](err error, build func(code string, cause error, detail, hint string) E) error {
	if e, ok := errors.AsType[*codedError](err); ok {
		return build(e.code, e.cause, e.detail, e.hint)
	}
	return err
}
