package board

import (
	"fmt"

	"github.com/p2pnode/p2pnode/nonce"
)

// refusedError reports that a value was rejected, and why. Every error caused by a peer's input has this type.
type refusedError struct {
	Reason nonce.Reason
	Detail string
}

func (e *refusedError) Error() string { return e.Detail + " (" + string(e.Reason) + ")" }

func refuse(reason nonce.Reason, format string, args ...any) error {
	return &refusedError{Reason: reason, Detail: fmt.Sprintf(format, args...)}
}
