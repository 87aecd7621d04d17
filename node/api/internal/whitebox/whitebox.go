// Package whitebox gives the tests of package api the few internals that they need. Those tests are in package api_test, because
// a single test file in package api, even an export_test.go, makes Go compile that large package twice. Package api sets the
// variables.
package whitebox

import (
	"io"
	"net"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/apiclient"
	"github.com/p2pnode/p2pnode/nonce"
)

// Server points into an api.Server. A test may replace its handlers and listeners before it serves.
type Server struct {
	Routes                                  *http.ServeMux
	Handler, ProbeHandler                   *http.Handler
	Listener, ProbeListener, ConsulListener *net.Listener

	Schemas func() huma.Registry
	// Clients counts the running requests that have a token, and the TCP connections that have not sent one.
	Clients func() (withToken, withoutToken int)
}

// The values of type any have the types of package api that the comments name.
var (
	ServerOf func(server any) Server          // *Server
	ConnOf   func(client any) *apiclient.Conn // *Client

	ChangeOf    func(replica.Event) any                        // Change
	SumByWorker func([]nonce.Contribution, []nonce.Worker) any // []JobWorker

	Encode          func(w io.Writer, response any) error
	Decode          func(text []byte, response any) error
	ReencodeCursor  func(text string) (string, error)
	OpenSocket      func(addr, path string, restrict func(fd uintptr) error) (net.Listener, error)
	ResponseSchemas func(document map[string]any) map[string]map[string]any
	Scopes          func() map[string]string // the scope that each route needs
)
