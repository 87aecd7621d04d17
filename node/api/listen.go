package api

import (
	"cmp"

	"github.com/p2pnode/p2pnode/node/internal/apiclient"
)

// ListenError reports that an address is invalid or that the API cannot listen on it.
type ListenError struct {
	Of     string // the setting that holds the address; empty for the API address
	Addr   string // the address as it was given
	Detail string
	Hint   string
	InUse  bool  // another process is listening on the address
	Err    error // the cause; nil if the address itself is invalid
}

func (e *ListenError) Error() string {
	return cmp.Or(e.Of, "API address") + " " + e.Addr + ": " + e.Detail
}

// Unwrap returns the cause.
func (e *ListenError) Unwrap() error { return e.Err }

// endpoint is a parsed API address.
type endpoint = apiclient.Endpoint

func parseListen(addr string) (endpoint, error) {
	e, err := apiclient.ParseEndpoint(addr)
	return e, clientError(err)
}
